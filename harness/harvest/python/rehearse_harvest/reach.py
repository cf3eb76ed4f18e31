"""Notes the lines of the application that a job runs, so that the samples of a job can differ as much as possible."""
import contextlib
import re
import sys

from .hooks import SETTINGS

# The packages between the code that enqueues a job and our hook.
PLUMBING = {__package__, "celery", "contextlib", "django_rq", "dramatiq", "mock", "rq", "unittest"}
TEST_FILE = re.compile(r"/(tests?/|test_[^/]*$|([^/]*_)?tests?\.py$|conftest\.py$)")

# The package of each job that is running, with its lines so far.
running = []


def package_of(frame):
    return str(frame.f_globals.get("__name__")).partition(".")[0]


def is_in_project(path):
    return path.startswith(SETTINGS["project"]) and "-packages/" not in path


def is_called_by_test():
    """Returns whether the nearest caller outside the job library is in a test file of the project."""
    frame = sys._getframe()
    while frame.f_back and package_of(frame) in PLUMBING:
        frame = frame.f_back
    path = frame.f_code.co_filename
    return is_in_project(path) and bool(TEST_FILE.search(path[len(SETTINGS["project"].rstrip("/")):]))


def on_line(frame, event, _):
    if event == "line":
        for _, lines in running:
            lines.add((frame.f_code.co_filename, frame.f_lineno))
    return on_line


def on_call(frame, *_):
    package = package_of(frame)
    return on_line if is_in_project(frame.f_code.co_filename) or any(package == own for own, _ in running) else None


@contextlib.contextmanager
def tracing(job, lines):
    """Adds to `lines`, unless a debugger or a coverage tool has the thread's only trace function."""
    entry = job.partition(".")[0], lines
    is_first = sys.gettrace() is None
    running.append(entry)
    if is_first:
        sys.settrace(on_call)
    try:
        yield
    finally:
        running[:] = [other for other in running if other is not entry]
        if is_first:
            sys.settrace(None)
