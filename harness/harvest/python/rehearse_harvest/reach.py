"""Notes the lines of the application that a job runs, so that the samples of a job can differ as much as possible."""
import contextlib
import sys

from .hooks import SETTINGS

# The package of each job that is running, with its lines so far.
running = []


def on_line(frame, event, _):
    if event == "line":
        for _, lines in running:
            lines.add((frame.f_code.co_filename, frame.f_lineno))
    return on_line


def on_call(frame, *_):
    path = frame.f_code.co_filename
    package = str(frame.f_globals.get("__name__")).partition(".")[0]
    is_in_project = path.startswith(SETTINGS["project"]) and "-packages/" not in path
    return on_line if is_in_project or any(package == own for own, _ in running) else None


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
