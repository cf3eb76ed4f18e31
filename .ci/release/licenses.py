#!/usr/bin/env python3
"""Prints the licenses of the crates that are compiled into `rehearse`."""

import json
import subprocess
from pathlib import Path


def cargo(*arguments):
    return subprocess.check_output(["cargo", *arguments, "--locked"], text=True)


tree = cargo("tree", "--package=rehearsal-cli", "--edges=normal,no-proc-macro", "--prefix=none")
linked = {tuple(line.split()[:2]) for line in tree.splitlines()}
metadata = json.loads(cargo("metadata", "--format-version=1", "--filter-platform=host-tuple"))

print("`rehearse` contains the following crates.\n")
owners = {}
for package in metadata["packages"]:
    if not package["source"] or (package["name"], "v" + package["version"]) not in linked:
        continue
    name = f"{package['name']} {package['version']}"
    print(f"{name}: {package['license']}")
    # Crates that bundle C code keep its license in a subdirectory.
    for file in sorted(Path(package["manifest_path"]).parent.rglob("*")):
        is_license = file.name.upper().startswith(("LICENSE", "LICENCE", "COPYING", "NOTICE"))
        if is_license and file.is_file():
            owners.setdefault(file.read_text(errors="replace").strip(), {})[name] = None

for text, names in owners.items():
    print(f"\n{'=' * 80}\n{', '.join(names)}\n\n{text}")
