"""Saves a sample whenever a test reaches a job. `docs/reference/samples.md` has the format.

`libraries` reports jobs, `clients` reports requests, `databases` reads the rows, and `files` the files.
"""
import base64
import collections
import hashlib
import json
import os
import re
import sys
import time

from . import clients, databases, files, hooks, libraries, reach

# A loop over recipients must leave some of a job's samples to other tests.
MAX_WITH_EQUAL_ROWS = 2

# The test that is running.
current = None
# The number of samples so far, by job and by "message" or "request".
counts = collections.Counter()
# All that those samples have reached.
reached = collections.defaultdict(set)
installed = set()


class Test:
    def __init__(self, name):
        self.name = name
        self.samples = collections.defaultdict(list)
        self.attempts = collections.Counter()
        # The sample of the latest request, with its fallback. It is saved only if a job follows.
        self.request = None

    def wants(self, key):
        limit = hooks.SETTINGS["limit"]
        # One eager call passes three hooks. A loop must not read all rows in each of its rounds.
        return len(self.samples[key]) < limit and self.attempts[key] < 3 * limit

    def add(self, key, lines, sample, fallback=None):
        """Many tests run a job without work or as a dry run, and then again with other rows or arguments."""
        self.attempts[key] += 1
        messages = [earlier.get("message") for earlier, _, _ in self.samples[key] if earlier["tables"] == sample["tables"]]
        if sample.get("message") not in messages and len(messages) < MAX_WITH_EQUAL_ROWS:
            self.samples[key].append((sample, lines, fallback))

    def state(self):
        # `time.time` is looked up now, because a test may have frozen it.
        return {"time": int(time.time()), "tables": databases.read(), **files.read()}


def on_job(name, encode, is_enqueued):
    """Notes that the test has reached a job. `encode` returns its message."""
    if current is None:
        return
    lines = set()
    if is_enqueued and current.request and current.wants((name, "request")):
        current.add((name, "request"), lines, *current.request)
        current.request = None
    if current.wants((name, "message")):
        with hooks.reporting(f"save a sample of `{name}`"):
            producer = "application" if is_enqueued and not reach.is_called_by_test() else "test"
            current.add((name, "message"), lines, {"message": encode(), "enqueued_by": producer, **current.state()})
        hooks.during_call(reach.tracing(name, lines))


def on_request(request, fallback=None):
    """Notes a request of the test, or `None` for one that only reads. `fallback` is the same with a new login."""
    if current is not None:
        current.request = None
        if request and hooks.SETTINGS["server"]:
            request, fallback = ({"process": hooks.SETTINGS["server"], **form} if form else None for form in (request, fallback))
            current.request = {"request": request, **current.state()}, fallback


ADAPTERS = {
    "django.test.client": lambda: clients.observe_django(on_request),
    "werkzeug.test": lambda: clients.observe_werkzeug(on_request),
    "starlette.testclient": lambda: clients.observe_starlette(on_request),
    "sqlalchemy": databases.observe_sqlalchemy,
}


def begin(name):
    global current
    if not hooks.SETTINGS:
        return
    # An import of ours could run before the application has configured a framework, so we wait for its own.
    adapters = {module: install for module, install in ADAPTERS.items() if module in sys.modules}
    library = hooks.SETTINGS["library"]
    if library in libraries.ADAPTERS:
        adapters[library] = lambda: libraries.ADAPTERS[library](on_job)
    for module in adapters.keys() - installed:
        installed.add(module)
        with hooks.reporting(f"observe {module}"):
            adapters[module]()
    files.watch()
    files.set_in_test(True)
    current = Test(name)


def encode_bytes(content):
    try:
        return content.decode()
    except UnicodeDecodeError:
        return {"base64": base64.b64encode(content).decode()}


def end(has_passed):
    global current
    test = current
    current = None
    hooks.mocks.clear()
    files.set_in_test(False)
    databases.connections.clear()
    if test is None or not has_passed:
        return
    for (job, source), samples in test.samples.items():
        for number, (sample, lines, fallback) in enumerate(samples):
            met = {f"{path}:{line}" for path, line in lines} | describe(sample)
            if counts[job, source] >= hooks.SETTINGS["limit"] and met <= reached[job, source]:
                continue
            with hooks.reporting(f"save a sample of `{job}`"):
                sample = {"version": 1, "job": job, "origin": test.name, **sample}
                save((test.name, job, source, number), {"sample": sample, "reach": sorted(met), "fallback": fallback})
                counts[job, source] += 1
                reached[job, source] |= met


def describe(sample):
    """Returns what tells samples apart if their job is a mock, and runs no code."""
    facts = {f"table {name}" for name, table in sample["tables"].items() if table.get("rows")}
    if sample.get("enqueued_by") == "application":
        facts.add("enqueued by the application")
    if "request" in sample:
        facts.add(sample["request"]["method"] + re.sub(r"/[^/]*\d[^/]*|\?.*", "", sample["request"]["path"]))
    return facts


def save(identity, found):
    path = os.path.join(hooks.SETTINGS["directory"], hashlib.sha256(repr(identity).encode()).hexdigest())
    with hooks.open_file(path, "w", encoding="utf-8") as file:
        file.write(json.dumps(found, default=encode_bytes))
    os.rename(path, f"{path}.json")
