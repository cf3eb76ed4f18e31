#!/usr/bin/env bash
# Runs a command while the worker's image exists. The worker does not run as root.
# With FOREIGN=1, the usual dynamic loader fails, as that of an old glibc does for the clock library.
# Programs then need /ld.so.
set -euo pipefail
image=rehearsal/time-test:1
root=$(mktemp -d)
trap 'rm -rf "$root"; docker rmi "$image" > /dev/null' EXIT
chmod 755 "$root"
cp worker.py jobs.py "$root"
{
    ldd /usr/bin/python3 /usr/lib/python3.*/lib-dynload/*.so | grep -o '\s/[^ ]*' | tr -d ' \t' | sort -u
    printf '%s\n' /usr/bin/python3 /usr/lib/python3.*
    # The clock library of a release is linked for an older glibc, and needs these parts of it.
    printf '%s\n' /lib/*-linux-gnu/libdl.so.2 /lib/*-linux-gnu/libpthread.so.0
} | xargs cp -RL --parents --target-directory "$root"
if [ -n "${FOREIGN-}" ]; then
    cp /usr/bin/false "$root"
    find "$root" -name 'ld-linux*' | while read -r loader; do
        cp "$loader" "$root/ld.so"
        echo '#!/ld.so /false' > "$loader"
    done
fi
tar -c -C "$root" . | docker import --change 'USER 1000' - "$image" > /dev/null
"$@"
