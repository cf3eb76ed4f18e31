"""Runs a command with umask 0, and fails if another user could change one of its temporary files. Needs root.

The intruder is given every name, so a name that is hard to guess does not help.
"""
import glob, os, subprocess, sys, tempfile, time

INTRUDER = 54321

if os.geteuid() != 0:
    print("SKIPPED: only root can act as another user", file=sys.stderr)
    os.execvp(sys.argv[1], sys.argv[1:])


def paths_of_run(temporary):
    runs = [os.path.basename(record) for record in glob.glob(f"{temporary}/rehearsal-0/*")]
    in_memory = [path for run in runs for path in glob.glob(f"/dev/shm/rehearse-{run}-*")]
    for top in [temporary, "reports", *in_memory]:
        for directory, _, files in os.walk(top):
            yield directory
            yield from (os.path.join(directory, name) for name in files)


seen = set()
writable = set()
with tempfile.TemporaryDirectory() as temporary:
    os.chmod(temporary, 0o755)
    command = subprocess.Popen(sys.argv[1:], env={**os.environ, "TMPDIR": temporary}, umask=0)
    # `access` checks the real IDs, while the listing uses the effective ones.
    os.setgroups([])
    os.setregid(INTRUDER, 0)
    os.setreuid(INTRUDER, 0)
    while command.poll() is None:
        paths = list(paths_of_run(temporary))
        seen.update(map(os.path.basename, paths))
        writable.update(path for path in paths if os.access(path, os.W_OK))
        time.sleep(0.1)
assert "preload.so" in seen, "the run keeps its files elsewhere"
assert not writable, writable
sys.exit(command.returncode)
