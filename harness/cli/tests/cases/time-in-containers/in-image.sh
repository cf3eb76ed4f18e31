#!/usr/bin/env bash
# Runs a command while the worker's image exists. The worker does not run as root.
# With FOREIGN=1, the dynamic loader is /ld.so, as if the image had another C library.
set -euo pipefail
image=rehearsal/time-test:1
root=$(mktemp -d)
trap 'rm -rf "$root"; docker rmi "$image" > /dev/null' EXIT
chmod 755 "$root"
cp worker.py jobs.py "$root"
{
    ldd /usr/bin/python3 /usr/lib/python3.*/lib-dynload/*.so | grep -o '\s/[^ ]*' | tr -d ' \t' | sort -u
    printf '%s\n' /usr/bin/python3 /usr/lib/python3.*
} | xargs cp -RL --parents --target-directory "$root"
if [ -n "${FOREIGN-}" ]; then find "$root" -name 'ld-linux*' -exec mv {} "$root/ld.so" ';'; fi
tar -c -C "$root" . | docker import --change 'USER 1000' - "$image" > /dev/null
"$@"
