#!/bin/sh
# The child of `consul lock` and `rostra lock`. Prints when it starts, and when it gets SIGTERM or its parent exits: work.sh KIND
kind=$1
record() { echo "$(date +%s.%N) $kind $1"; }

tail --pid="$PPID" --follow /dev/null &
trap 'trap "" TERM; record stops; kill $! 2>/dev/null' EXIT
trap exit TERM
record holds
wait
