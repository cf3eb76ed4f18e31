"""Stops an exploration after two tests, and checks that the next one goes on from there.

Usage: `stop.py SIGINT|SIGKILL|deadline|full-disk [edit]`. With `edit`, an input changes in between.
"""

import contextlib
import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

EXPLORE = [os.environ["REHEARSE"], "explore", "--fault", "kill,rejected"]
POINTS = Path("reports/latest/points.jsonl")
FILLER = Path("reports/filler")
TESTS_BEFORE_STOP = 2
EXIT_CODES = {"SIGINT": 130, "SIGKILL": -9, "deadline": 4, "full-disk": 3}


def expect(condition: object, problem: str) -> None:
    """Ends the script unless `condition` holds."""
    if not condition:
        sys.exit(problem)


def finished_tests() -> dict[str, tuple[object, bool]]:
    """Returns the duration of each test of the latest run, and whether it was reused."""
    lines = POINTS.read_text().split("\n")[:-1] if POINTS.exists() else []
    tests = {}
    for point in map(json.loads, lines):
        name = " ".join(str(point["test"].get(key)) for key in ("kind", "fault", "location"))
        tests[name] = (point["duration"], point.get("is_reused", False))
    return tests


def fill_disk() -> None:
    """Writes to the disk of the reports until it is full."""
    with contextlib.suppress(OSError), FILLER.open("wb", buffering=0) as filler:
        while True:
            filler.write(bytes(4096))


def run_and_stop(how: str) -> None:
    """Runs an exploration that cannot finish."""
    limit = ["--for", "200ms"] if how == "deadline" else []
    with subprocess.Popen([*EXPLORE, "--jobs", "1", *limit]) as run:
        while not limit and len(finished_tests()) < TESTS_BEFORE_STOP:
            expect(run.poll() is None, "the exploration has ended too early")
            time.sleep(0.005)
        if how == "full-disk":
            fill_disk()
        elif not limit:
            run.send_signal(signal.Signals[how])
    expect(run.returncode == EXIT_CODES[how], f"the exit code is {run.returncode}")
    FILLER.unlink(missing_ok=True)


def main(how: str, edit: str = "") -> None:
    """Compares the tests of the stopped run with those of the next two."""
    run_and_stop(how)
    first = finished_tests()
    expect(first, "no test has finished")
    stopped = subprocess.run([EXPLORE[0], "analyze", "reports/latest"], check=False)
    expect(stopped.returncode == EXIT_CODES["deadline"], "the journal is not incomplete")
    if edit:
        with Path("options.py").open("a") as options:
            options.write("UNUSED = 1\n")
    subprocess.run(EXPLORE, check=True)
    second = finished_tests()
    expect(len(second) > len(first), "the first run has left no test")
    if edit:
        expect(not any(is_reused for _, is_reused in second.values()), "a stale test was reused")
        return
    repeated = [name for name, (duration, _) in first.items() if second[name] != (duration, True)]
    expect(not repeated, f"these tests ran again: {repeated}")
    subprocess.run([EXPLORE[0], "analyze", "reports/latest"], check=True)
    subprocess.run(EXPLORE, check=True)
    reused = {name: (duration, True) for name, (duration, _) in second.items()}
    expect(finished_tests() == reused, "the finished run was not saved")


main(*sys.argv[1:])
