"""Builds an image from this interpreter, its packages and one script, without a registry.

Usage: image.py IMAGE SCRIPT
"""
import os
import re
import subprocess
import sys
import sysconfig
import tarfile
from pathlib import Path

UNUSED = re.compile(r"/(test|site-packages|idlelib|ensurepip|pip|setuptools|config-[^/]*)(/|$)|\.opt-\d\.pyc$")
image, script = sys.argv[1:]
python = os.path.realpath(sys.executable)
stdlib, packages = Path(os.__file__).resolve().parent, Path(sysconfig.get_path("platlib"))

files = {python, "/bin/sh", "/etc/ld.so.cache"}
for root in (stdlib, packages):
    for directory, children, names in os.walk(root):
        used = lambda name: not UNUSED.search(f"{directory}/{name}".removeprefix(str(root)))
        children[:] = filter(used, children)
        files.update(f"{directory}/{name}" for name in filter(used, names))
binaries = [python, "/bin/sh", *(file for file in files if file.endswith(".so"))]
linked = subprocess.run(["ldd", *binaries], capture_output=True, text=True).stdout
files.update(map(os.path.normpath, re.findall(r"(/\S+) \(0x", linked)))

settings = [f"ENV PATH={os.path.dirname(python)}:/bin PYTHONPATH={packages}", "WORKDIR /app"]
changes = [f"--change={setting}" for setting in settings]
with subprocess.Popen(["docker", "import", *changes, "-", image], stdin=subprocess.PIPE) as docker:
    with tarfile.open(fileobj=docker.stdin, mode="w|", dereference=True) as archive:
        for file in sorted(filter(os.path.isfile, files)):
            archive.add(file)
        link = tarfile.TarInfo("bin/python3")
        link.type, link.linkname = tarfile.SYMTYPE, python
        archive.addfile(link)
        archive.add(script, f"app/{os.path.basename(script)}")
sys.exit(docker.returncode)
