"""Saves a sample whenever a test reaches a job. `docs/reference/samples.md` has the format.

`libraries` reports jobs, `clients` reports requests, and `databases` reads the rows.
"""
import base64
import collections
import hashlib
import json
import os
import sys
import time

from . import clients, databases, hooks, libraries

# A larger file would be copied into every rehearsal.
MAX_FILE_SIZE = 16 << 20
# A loop over recipients must leave some of a job's samples to other tests.
MAX_WITH_EQUAL_ROWS = 2

# The test that is running.
current = None
# The number of samples so far, by job and by "message" or "request".
counts = collections.Counter()
installed = set()


class Test:
    def __init__(self, name):
        self.name = name
        self.samples = collections.defaultdict(list)
        self.attempts = collections.Counter()
        self.files = {}
        # The sample of the latest request. It is saved only if a job follows.
        self.request = None

    def wants(self, key):
        limit = hooks.SETTINGS["limit"]
        # One eager call passes three hooks. A loop must not read all rows in each of its rounds.
        return counts[key] + len(self.samples[key]) < limit and self.attempts[key] < 3 * limit

    def add(self, key, sample):
        """Many tests run a job without work or as a dry run, and then again with other rows or arguments."""
        self.attempts[key] += 1
        messages = [earlier.get("message") for earlier in self.samples[key] if earlier["tables"] == sample["tables"]]
        if sample.get("message") not in messages and len(messages) < MAX_WITH_EQUAL_ROWS:
            self.samples[key].append(sample)

    def state(self):
        # `time.time` is looked up now, because a test may have frozen it.
        return {"time": int(time.time()), "tables": databases.read(), "files": dict(self.files)}


def on_job(name, encode, is_enqueued):
    """Notes that the test has reached a job. `encode` returns its message."""
    if current is None:
        return
    if is_enqueued and current.request and current.wants((name, "request")):
        current.add((name, "request"), current.request)
        current.request = None
    if current.wants((name, "message")):
        with hooks.reporting(f"save a sample of `{name}`"):
            current.add((name, "message"), {"message": encode(), **current.state()})


def on_request(request):
    """Notes a request of the test, or `None` for one that only reads."""
    if current is not None:
        current.request = None
        if request and hooks.SETTINGS["server"]:
            current.request = {"request": {"process": hooks.SETTINGS["server"], **request}, **current.state()}


def media_addresses(settings):
    """Returns where the deployment may look for uploads. A test usually moves them to a temporary directory."""
    original = settings._wrapped
    while hasattr(original, "default_settings"):
        original = original.default_settings
    media = os.path.realpath(str(original.MEDIA_ROOT or "."))
    roots = {".": hooks.SETTINGS["project"], "~": os.path.realpath(os.path.expanduser("~"))}
    inside = [f"{name}{media[len(root):]}" for name, root in roots.items() if (media + "/").startswith(f"{root}/")]
    return (inside[:1] or ["./media"]) + ["scratch/media"] * hooks.SETTINGS["has_scratch"]


def observe_files():
    from django.conf import settings
    from django.core.files import storage

    def on_save(store, name):
        if current is not None and store.size(name) <= MAX_FILE_SIZE:
            with hooks.open_file(store.path(name), "rb") as file:
                content = file.read()
            for address in media_addresses(settings):
                current.files[f"{address}/{os.path.normpath(name)}"] = content

    hooks.observe(storage.FileSystemStorage, "_save", after=on_save)


ADAPTERS = {
    "django.core.files.storage": observe_files,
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
    adapters[library] = lambda: libraries.ADAPTERS[library](on_job)
    for module in adapters.keys() - installed:
        installed.add(module)
        with hooks.reporting(f"observe {module}"):
            adapters[module]()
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
    databases.connections.clear()
    if test is None or not has_passed:
        return
    for (job, source), samples in test.samples.items():
        for number, sample in enumerate(samples):
            with hooks.reporting(f"save a sample of `{job}`"):
                save((test.name, job, source, number), {"version": 1, "job": job, "origin": test.name, **sample})
                counts[job, source] += 1


def save(identity, sample):
    path = os.path.join(hooks.SETTINGS["directory"], hashlib.sha256(repr(identity).encode()).hexdigest())
    with hooks.open_file(path, "w", encoding="utf-8") as file:
        file.write(json.dumps(sample, default=encode_bytes))
    os.rename(path, f"{path}.json")
