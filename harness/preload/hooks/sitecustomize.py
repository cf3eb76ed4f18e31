"""Remembers the frames that started each asyncio task and each job of a thread pool. c/stacks.c reads them."""
import contextvars
import importlib.machinery
import importlib.util
import os
import sys
import _thread

# A chain of tasks can be endless. Each frame takes two items.
MAX_ITEMS = 400
# The frames from here outward run the event loop, and have nothing to do with one call.
LOOP = ("asyncio/events.py", "asyncio/runners.py")

task = sys._rehearse_task = contextvars.ContextVar("origin")
job = sys._rehearse_job = _thread._local()


def origin():
    frame, items = sys._getframe(2), []
    while frame and not frame.f_code.co_filename.endswith(LOOP):
        items += frame, frame.f_lineno or 0
        frame = frame.f_back
    return (*items, *(getattr(job, "origin", None) or task.get(())))[:MAX_ITEMS]


def follow_tasks(loop):
    original = loop.create_task

    def create_task(*arguments, **keywords):
        token = task.set(origin())
        try:
            return original(*arguments, **keywords)
        finally:
            task.reset(token)

    loop.create_task = create_task


def follow_jobs(pool):
    original = pool.submit

    def submit(self, function, /, *arguments, **keywords):
        frames = origin()

        def run():
            job.origin = frames
            try:
                return function(*arguments, **keywords)
            finally:
                del job.origin

        return original(self, run)

    pool.submit = submit


PATCHES = {
    "asyncio.base_events": lambda module: follow_tasks(module.BaseEventLoop),
    "uvloop": lambda module: follow_tasks(module.Loop),
    "concurrent.futures.thread": lambda module: follow_jobs(module.ThreadPoolExecutor),
}


class Finder:
    """Patches a module when the program imports it. Importing it here would break gevent's own patches."""

    def find_spec(self, name, path, target=None):
        spec = importlib.machinery.PathFinder.find_spec(name, path) if name in PATCHES else None
        if spec and spec.loader:
            execute = spec.loader.exec_module
            spec.loader.exec_module = lambda module: (execute(module), PATCHES[name](module))
        return spec


sys.meta_path.insert(0, Finder())

# This file hides the program's own module of the same name.
sys.path[:] = [entry for entry in sys.path if entry != os.path.dirname(__file__)]
hidden = importlib.machinery.PathFinder.find_spec("sitecustomize")
if hidden and hidden.loader:
    hidden.loader.exec_module(importlib.util.module_from_spec(hidden))
