%% SPDX-License-Identifier: Apache-2.0
%% The limits of an entity's fields.

-define(FIELDS_MAX, 32).
-define(NAME_BYTES_MAX, 63).
%% PostgreSQL indexes entries of up to 2,704 bytes, which leaves room for four fields and a key.
-define(TEXT_BYTES_MAX, 512).
%% The magnitude of a number is less than 10 to the power of 40, which covers 128 bits.
-define(NUMBER_LIMIT, 10000000000000000000000000000000000000000).
