# Usage: explore.sh SUFFIX MODE [noexec]. Explores with such a temporary directory.
set -eu
TMPDIR=$(mktemp -d --suffix "$1")
export TMPDIR
trap 'rm -rf "$TMPDIR"' EXIT
chmod "$2" "$TMPDIR"
launcher=()
if [ $# = 3 ]; then
    unshare --mount true || { echo "SKIPPED: cannot mount" >&2; exit; }
    launcher=(unshare --mount sh -c 'mount -t tmpfs -o noexec tmpfs "$TMPDIR" && exec "$@"' sh)
fi
"${launcher[@]}" "$REHEARSE" explore --fault rejected --verbose | tee out.txt
grep -q 'recovery: within 10 min' out.txt
while read -r directory; do test ! -e "$directory"; done < libraries.txt
