# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=sh
export DATABASE_URL=ecto://postgres:postgres@localhost/auction_dev
export PHX_SERVER=true PHX_HOST=localhost RELEASE_DISTRIBUTION=name
export PEERS="n1@127.0.0.1 n2@127.0.0.1 n3@127.0.0.1 n4@127.0.0.1"
SECRET_KEY_BASE=$(mix phx.gen.secret | tail -n 1)
export SECRET_KEY_BASE

# Runs a command of the release for a node, as in: on 1 daemon
on() {
  n=$1 && shift
  PORT=400$n RELEASE_NODE=n$n@127.0.0.1 RELEASE_TMP=$PWD/_build/n$n \
    _build/prod/rel/auction/bin/auction "$@"
}

await() { until curl -fs "localhost:400$1/ready"; do sleep 1; done; }
