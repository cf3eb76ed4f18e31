#!/usr/bin/env python3
"""Lints each source file that is not in `exempt.txt`, and fails for one that no linter covers.

`exempt.txt` lists the source files of commit 46879fae, which are older than this check. It is a file
because a shallow clone lacks that commit. Never add to it.
"""

import re
import shutil
import subprocess
import sys
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
TOOLS = ROOT / "target/linters"

# The language of a file by its suffix or its name, and otherwise by the program in its first line.
LANGUAGES = {
    **dict.fromkeys([".py", ".pyi", "python"], "Python"),
    **dict.fromkeys([".sh", ".bash", "sh", "bash", "dash"], "shell"),
    **dict.fromkeys([".js", ".cjs", ".mjs", "node"], "JavaScript"),
    **dict.fromkeys([".c", ".h"], "C"),
    ".go": "Go",
    **dict.fromkeys([".rb", ".ru", "Gemfile", "Rakefile", "ruby"], "Ruby (use RuboCop)"),
}
# Cargo checks Rust. The other suffixes are those of data, configuration and prose.
NOT_LINTED = {
    *[".rs", ".sql", ".feature", ".md", ".txt", ".snap", ".diff", ".patch", ".gz", ".pdf", ".svg"],
    *[".json", ".jsonl", ".yaml", ".yml", ".toml", ".xml", ".csv", ".lock", ".mod", ".sum"],
    *[".env", ".cfg", ".ini", ".properties", ".Dockerfile"],
}


def find_language(path: Path) -> str | None:
    """Returns None for a file that needs no linter."""
    if language := LANGUAGES.get(path.suffix or path.name):
        return language
    if path.suffix in NOT_LINTED:
        return None
    with (ROOT / path).open(errors="replace") as file:
        first_line = file.readline()
    if shebang := re.match(r"#!\s*(?:\S*/env\s+(?:-S\s+)?)?(?:\S*/)?([A-Za-z]+)", first_line):
        return LANGUAGES.get(shebang[1], shebang[1])
    is_executable = (ROOT / path).stat().st_mode & 0o100
    return path.suffix or ("a program without `#!`" if is_executable else None)


def list_new_files() -> list[Path]:
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    names = set(subprocess.check_output(command, cwd=ROOT, text=True).split("\0"))
    names -= set((HERE / "exempt.txt").read_text().splitlines())
    files = [name for name in sorted(names) if (ROOT / name).is_file()]
    return [Path(name) for name in files if not (ROOT / name).is_symlink()]


def passes(*command: str | Path) -> bool:
    return subprocess.run(command, cwd=ROOT, check=False).returncode == 0


def lint_python(files: list[Path]) -> bool:
    programs = TOOLS / "venv/bin"
    if not (programs / "pip").exists():
        subprocess.check_call([sys.executable, "-m", "venv", programs.parent])
    requirements = HERE / "requirements.txt"
    subprocess.check_call([programs / "pip", "install", "--quiet", "--requirement", requirements])
    results = [passes(programs / "ruff", "check", "--quiet", "--no-cache", *files)]
    mypy = [f"--cache-dir={TOOLS / 'mypy'}", "--no-error-summary", "--disallow-untyped-defs"]
    # An imported file may be exempt, and a library may not be installed here.
    mypy += ["--follow-imports=silent", "--ignore-missing-imports"]
    for file in files:
        is_test = bool({"tests", "fixtures"} & set(file.parts)) or file.name.startswith("test_")
        # mypy refuses two modules of the same name in one call.
        if not is_test and not is_in_case(file):
            results.append(passes(programs / "mypy", *mypy, file))
    return all(results)


def is_in_case(file: Path) -> bool:
    """The runner of the cases, which is directly in their directory, is not a case."""
    return Path("harness/cases") in file.parent.parents


def lint_shell(files: list[Path]) -> bool:
    return passes("shellcheck", "--external-sources", *files)


def lint_javascript(files: list[Path]) -> bool:
    # The configuration must be beside the packages that it imports.
    for name in "package.json", "eslint.config.mjs":
        shutil.copy(HERE / name, TOOLS)
    install = ["npm", "install", "--loglevel=error", "--no-audit", "--no-fund", "--ignore-scripts"]
    subprocess.check_call(install, cwd=TOOLS, stdout=subprocess.DEVNULL)
    eslint = TOOLS / "node_modules/.bin/eslint"
    return passes(eslint, "--max-warnings=0", "--config", TOOLS / "eslint.config.mjs", *files)


def lint_c(files: list[Path]) -> bool:
    checks = "clang-diagnostic-*,clang-analyzer-*,bugprone-*"
    # These ask for the functions of C11's Annex K, and for other names than those of the C library.
    checks += ",-clang-analyzer-security.insecureAPI.*,-bugprone-reserved-identifier"
    # C converts every pointer to `void *`, so these report ordinary calls such as `memcpy`.
    checks += ",-bugprone-multi-level-implicit-pointer-conversion"
    checks += ",-bugprone-easily-swappable-parameters"
    # Debian 12's default version is too old for C23.
    program = shutil.which("clang-tidy-22") or "clang-tidy"
    options = ["--quiet", f"--checks={checks}", "--warnings-as-errors=*", "--header-filter=^$"]
    return passes(program, *options, *files, "--", "-std=gnu23", "-Wall", "-Wextra")


def lint_go(files: list[Path]) -> bool:
    modules = sorted({file.parent for file in files})
    results = [passes("go", "-C", module, "vet", ".") for module in modules]
    return all([passes("gofmt", "-d", *files), *results])


LINTERS: dict[str, Callable[[list[Path]], bool]] = {
    "Python": lint_python,
    "shell": lint_shell,
    "JavaScript": lint_javascript,
    "C": lint_c,
    "Go": lint_go,
}


def main() -> int:
    TOOLS.mkdir(parents=True, exist_ok=True)
    by_language: dict[str, list[Path]] = defaultdict(list)
    for file in list_new_files():
        if language := find_language(file):
            by_language[language].append(file)
    results = []
    for language, files in by_language.items():
        if lint := LINTERS.get(language):
            results.append(lint(files))
            continue
        results.append(False)
        for file in files:
            print(f"{file}: no linter covers {language}; add one to .ci/linters/run.py", flush=True)
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
