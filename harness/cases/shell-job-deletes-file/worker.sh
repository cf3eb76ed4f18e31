# Needs no language runtime, so that it also runs in an empty container and as any user.
set -e
while :; do
    if job=$(redis-cli brpoplpush jobs busy 1) && [ -n "$job" ]; then
        rm uploads/mine
        mv uploads old
        echo deleted
        redis-cli lrem busy 1 "$job"
    fi
done
