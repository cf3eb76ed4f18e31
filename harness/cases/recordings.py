"""Saves the recordings that a case's explorations and rollouts leave, and compares them with the saved ones."""
import gzip, hashlib, json, re, socket, subprocess

EXPLORATION = "recording.json.gz"
ROLLOUT = "rollout.json.gz"
# The marks of a test that has reached its crash point and has a verdict.
CONCLUSIVE = re.compile("✓ survived|✗ .*")


def saved(directory, label):
    """Returns the files of one variant of the case in `directory`, in the order of their runs."""
    return sorted(directory.glob(f"recordings/{label}.*.json.gz"))


def is_merge(run):
    """Returns whether `rehearse merge` has written the directory `run`."""
    return any((run / name).exists() for name in ("options.json", ROLLOUT)) and not (run / "shard.json").exists()


def decompress(content):
    """Returns the text of a journal, unless it is cut off."""
    try:
        return gzip.decompress(content).decode()
    except EOFError:
        return None


class Collector:
    """Takes the recordings out of a copy of a case, before a later command can delete them."""

    def __init__(self, directory, places, is_third_party):
        """`places` has a portable name for each path of this machine."""
        self.directory, self.is_third_party = directory, is_third_party
        self.places = sorted(((str(path), name) for path, name in places.items()), key=lambda place: -len(place[0]))
        self.seen = set()
        self.texts = []
        self.endings = []
        self.reports = []

    def collect(self):
        paths = [*self.directory.rglob(EXPLORATION), *self.directory.rglob(ROLLOUT)]
        for path in sorted(paths, key=lambda path: path.stat().st_mtime_ns):
            content = path.read_bytes()
            # The gate repeats a few tests there, which is no exploration of its own.
            # Neither is a merge, or a journal that a full disk has cut off.
            is_own_run = path.parent.name.partition("-")[0] != "repeat" and not is_merge(path.parent)
            # A rollout that has ended with an error has no report to compare.
            is_own_run &= path.name != ROLLOUT or path.with_name("report.txt").exists()
            if content not in self.seen and is_own_run and (text := decompress(content)):
                self.seen.add(content)
                self.texts.append(self.make_portable(text))
                self.endings.append(ROLLOUT if path.name == ROLLOUT else "json.gz")
                report = path.with_name("report.txt")
                self.reports.append(self.make_portable(report.read_text()) if report.exists() else None)

    def make_portable(self, text):
        for path, name in self.places:
            text = re.sub(re.escape(path) + r"\b", name, text)
        return text.replace(f"@{socket.gethostname()}", "@host")

    def write(self, directory, label):
        """Replaces the files of a variant in `directory`, and returns them."""
        for path in saved(directory, label):
            path.unlink()
        for number, (text, ending) in enumerate(zip(self.texts, self.endings), 1):
            path = directory / f"recordings/{label}.{number:02}.{ending}"
            path.parent.mkdir(exist_ok=True)
            if self.is_third_party:
                records = (json.loads(line, object_hook=without_foreign_text) for line in text.split("\n") if line)
                text = "".join(json.dumps(record, separators=(",", ":")) + "\n" for record in records)
            path.write_bytes(gzip.compress(text.encode(), mtime=0))
        return saved(directory, label)


def without_foreign_text(members):
    """Removes source code and the text of templates from one object of a recording."""
    if "leaves" in members:
        members["leaves"] = {path: scramble(value) for path, value in members["leaves"].items()}
    elif "excerpt" in members:
        # This is a line of code, or the lines of a history with their values.
        members["excerpt"] = type(members["excerpt"])()
    elif members.keys() == {"process", "lines"}:
        # In a stack trace, only Python's lines of code have no line number.
        members["lines"] = [line for line in members["lines"] if not line.startswith("    ") or re.search(r":\d", line)]
    return members


def scramble(value):
    """Replaces the words of a sentence. Equal words stay equal, and IDs, numbers and dates stay as they are."""
    if not isinstance(value, str) or len(value.split()) < 4:
        return value
    letters = lambda word: "".join(chr(ord("g") + byte % 20) for byte in hashlib.shake_128(word.encode()).digest(len(word)))
    return re.sub(r"(?<![\w-])(?![a-f]+\b)[^\W\d_]{4,}(?![\w-])", lambda word: letters(word[0]), value)


def marks(report):
    """Returns the mark of each test in the tables of a report, by its process, crash point and fault."""
    found, header = {}, None
    for line in report.splitlines():
        if line.startswith("┌"):
            header = None
        elif line.startswith("│"):
            cells = [cell.strip() for cell in line.strip("│").split("┆")]
            if header:
                found |= {f"{fault}: {header[0]} {cells[0]}": mark for fault, mark in zip(header[1:], cells[1:])}
            header = header or cells
    return found


def replay(rehearse, path):
    """Returns the marks that a recording gives."""
    # No manifest is in the root directory, so the recorded one applies.
    result = subprocess.run([rehearse, "analyze", "--verbose", path], cwd="/", capture_output=True, text=True)
    return marks(result.stdout)


def compare(live, recorded):
    """Describes the tests that have a verdict in both sets of marks, but not the same one."""
    both = (test for test in live.keys() & recorded.keys() if CONCLUSIVE.fullmatch(live[test]) and CONCLUSIVE.fullmatch(recorded[test]))
    return [f"{test}: {live[test]}, but the recording gives {recorded[test]}" for test in sorted(both) if live[test] != recorded[test]]


def check(rehearse, collector, paths):
    """Describes how the explorations of a live run differ from the recordings at `paths`."""
    if len(paths) != len(collector.reports):
        return [f"the case has made {len(collector.reports)} recordings, but {len(paths)} are saved"]
    problems = []
    for report, path in zip(collector.reports, paths):
        live, recorded = marks(report or ""), replay(rehearse, path)
        if live and not live.keys() & recorded.keys():
            problems.append(f"{path.name} has none of the tests of the live run")
        problems += [f"{path.name}: {difference}" for difference in compare(live, recorded)]
    return problems
