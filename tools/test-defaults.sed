# SPDX-License-Identifier: Apache-2.0
#
# Edits holt.app for the tests, which name a store and save_init only if these matter to them.
s/{env, \[\]}/{env, [{entity_defaults, [{store, holt_store_map}, {save_init, false}]}]}/
