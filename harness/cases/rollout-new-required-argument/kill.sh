#!/bin/bash
# Kills a rollout of two kinds of message once the second has begun, which leaves the first finished.
set -eu
"$REHEARSE" rollout --from ../old --jobs 1 &
rollout=$!
until compgen -G 'reports/latest/*-second-*' > /dev/null; do
    kill -0 "$rollout"
    sleep 0.02
done
kill -KILL "$rollout"
wait "$rollout" || true
