# shellcheck shell=bash
# Installs maturin and Zig, and puts them on the PATH. Source this file in the repository's root.

# The oldest version of glibc that a release runs on.
export GLIBC=2.28

tools=$PWD/target/release-tools
[ -x "$tools/bin/pip" ] || python3 -m venv "$tools"
"$tools/bin/pip" install --quiet --requirement .ci/release/requirements.txt
PATH=$tools/bin:$PATH
