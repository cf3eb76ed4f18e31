"""Observes calls without changing what a test sees."""
import contextlib
import contextvars
import functools
import json
import os
from unittest import mock

# What `test_run.rs` knows about the deployment.
SETTINGS = json.loads(os.environ.get("REHEARSE_HARVEST", "{}"))
# A test may replace the built-in one.
open_file = open
# For the ID of each mock that stands for a job: its observer, and the mock, which keeps the ID in use.
mocks = {}
# The stack that unwinds at the end of the innermost observed call.
endings = contextvars.ContextVar("endings")


@contextlib.contextmanager
def reporting(action):
    """Turns an error into a line of the harvest's output, because it must not fail the test."""
    try:
        yield
    except Exception as error:
        with open_file(os.path.join(SETTINGS["directory"], "problems"), "a", encoding="utf-8") as file:
            print(f"cannot {action}: {type(error).__name__}: {error}".splitlines()[0][:300], file=file)


def observe(owner, name, before=None, after=None):
    """Calls `before` with the arguments of a method, and `after` with its instance and result."""
    original = getattr(owner, name)

    @functools.wraps(original)
    def wrapper(self, /, *args, **kwargs):
        with contextlib.ExitStack() as ending:
            ending.callback(endings.reset, endings.set(ending))
            if before:
                with reporting(f"observe {owner.__name__}.{name}"):
                    before(self, *args, **kwargs)
            result = original(self, *args, **kwargs)
            if after:
                with reporting(f"observe {owner.__name__}.{name}"):
                    after(self, result)
            return result

    setattr(owner, name, wrapper)


def during_call(context):
    """Stays in `context` until the observed call that is in progress has ended."""
    return endings.get().enter_context(context)


def observe_mocks(observers_of):
    """Observes the mocks that replace a job or a queue, or one of their methods.

    `observers_of` returns an observer for each method name if it gets such an object, and otherwise `{}`.
    """

    def register(replacement, observer):
        if observer and isinstance(replacement, mock.Mock):
            mocks[id(replacement)] = observer, replacement

    def on_patch(patch, replacement):
        register(replacement, observers_of(patch.target).get(patch.attribute))
        if isinstance(replacement, mock.Mock):
            for name, observer in observers_of(patch.temp_original).items():
                register(replacement if name == "__call__" else getattr(replacement, name, None), observer)

    def on_call(replacement, /, *args, **kwargs):
        if id(replacement) in mocks:
            observer, _ = mocks[id(replacement)]
            observer(*args, **kwargs)

    observe(mock._patch, "__enter__", after=on_patch)
    observe(mock.CallableMixin, "_mock_call", before=on_call)
