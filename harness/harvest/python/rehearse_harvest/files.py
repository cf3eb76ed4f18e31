"""Finds the files that a test has created. Any file that existed before is the developer's own, and is never read."""
import os
import sys

from .hooks import SETTINGS, open_file

# More would be copied into every rehearsal.
MAX_SIZE = 16 << 20
MAX_FILES = 500

# The files and directories that the current test has created.
own = set()
# Those that were created between two tests, as by the setup of a class.
shared = set()
created = shared
is_watching = False


def on_event(event, arguments):
    if event == "open":
        path, _, flags = arguments
        # A log is opened for appending.
        if not flags & os.O_CREAT or flags & os.O_APPEND:
            return
    elif event == "os.mkdir":
        path = arguments[0]
    elif event in ("os.rename", "os.link"):
        source, path = arguments[:2]
        if not isinstance(source, int) and not is_created(os.path.abspath(os.fsdecode(source))):
            return
    else:
        return
    if not isinstance(path, int) and not os.path.lexists(path):
        created.add(os.path.abspath(os.fsdecode(path)))


def is_created(path):
    while path not in own and path not in shared:
        if path == os.path.dirname(path):
            return False
        path = os.path.dirname(path)
    return True


def watch():
    """An audit hook sees `open`, `pathlib`, `shutil` and `tempfile` alike."""
    global is_watching
    if SETTINGS and not is_watching:
        is_watching = True
        sys.addaudithook(on_event)


def set_in_test(is_in_test):
    global created
    own.clear()
    created = own if is_in_test else shared
    shared.difference_update([path for path in shared if not os.path.lexists(path)])


def list_created():
    """A compiled library or another program may have filled a directory of the test, unseen by the hook."""
    paths = set(shared)
    for path in list(own):
        paths.add(path)
        paths.update(os.path.join(directory, name) for directory, inner, names in os.walk(path) for name in inner + names)
    for path in sorted(paths):
        parts = path.split(os.sep)
        is_cache = "__pycache__" in parts or any(part.startswith(".") and part.endswith("cache") for part in parts)
        if os.path.exists(path) and not os.path.islink(path) and not is_cache and not path.startswith(SETTINGS["directory"]):
            yield path


def address_of(path):
    roots = {".": SETTINGS["project"], "~": os.path.realpath(os.path.expanduser("~")), "/tmp": "/tmp"}
    path = os.path.realpath(path)
    return next((f"{name}{path[len(root):]}" for name, root in roots.items() if f"{path}/".startswith(f"{root}/")), None)


def moved_directories():
    """Returns each directory in Django's settings that a test may have moved, with where the deployment has it."""
    settings = getattr(sys.modules.get("django.conf"), "settings", None)
    if not settings or not settings.configured:
        return
    original = settings._wrapped
    names = {"MEDIA_ROOT"}
    while hasattr(original, "default_settings"):
        names.update(name for name in vars(original) if name.isupper())
        original = original.default_settings
    for name in names:
        now, usual = getattr(settings, name, None), getattr(original, name, None)
        if name == "MEDIA_ROOT":
            addresses = [address_of(str(usual or ".")) or "./media"] + ["scratch/media"] * SETTINGS["has_scratch"]
            yield os.path.abspath(str(now or ".")), addresses
        elif all(isinstance(value, (str, os.PathLike)) and os.path.isabs(value) for value in (now, usual)):
            yield os.path.abspath(now), [address_of(usual)]


def read():
    """Returns the `files` and the empty `directories` of a sample. A job may find each through a setting, or by its whole path."""
    moved = list(moved_directories())
    files = {}
    directories = set()
    room = MAX_SIZE
    for path in list_created():
        addresses = [f"{usual}{path[len(now):]}" for now, all in moved if f"{path}/".startswith(f"{now}/") for usual in all if usual]
        address = address_of(path)
        # Most tests have an empty temporary directory with a random name, which would make each sample look new.
        if address and not (os.path.isdir(path) and address.startswith("/tmp/")):
            addresses.append(address)
        if os.path.isdir(path):
            is_needed = len(directories) < MAX_FILES and not os.listdir(path)
            # The roots exist anyway.
            directories.update(address for address in addresses if is_needed and address.strip("/").count("/"))
        elif addresses and os.path.isfile(path) and os.path.getsize(path) <= room and len(files) < MAX_FILES:
            with open_file(path, "rb") as file:
                content = file.read()
            room -= len(content)
            files.update(dict.fromkeys(addresses, content))
    return {"files": files, "directories": sorted(directories)}
