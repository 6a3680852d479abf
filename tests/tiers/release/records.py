"""The result of each job, as a file in `build/release/FINGERPRINT`.

Results belong to jobs and not to shards, so the folders of several machines can be copied together.
"""

import os
from collections import defaultdict
from urllib.parse import quote

import msgspec

#: Each machine lists what pytest collects there, in a record whose name starts like this.
COLLECTION = "collection-"


class Case(msgspec.Struct):
    #: "passed", "failed", "skipped" or "not run".
    outcome: str = "not run"
    reason: str = ""
    markers: tuple[str, ...] = ()


class Record(msgspec.Struct):
    job: str
    #: The fingerprint of the checkout.
    tree: str
    cases: dict[str, Case] = {}
    #: The outcome of a command, or of a file that was skipped or has failed as a whole.
    whole: Case | None = None
    #: How long its process took, if it had one of its own.
    seconds: float = 0
    #: The commit on which it ran, and whether that had other files than `tree`.
    commit: str = ""
    is_taken_over: bool = False

    def outcomes(self):
        return self.cases | ({self.job: self.whole} if self.whole else {})

    def has_passed(self, excuses=()):
        return all(
            case.outcome == "passed" or is_excused(case, excuses)
            for case in self.outcomes().values()
        )


def is_excused(case, excuses):
    return case.outcome == "skipped" and any(
        words.lower() in case.reason.lower() for words in excuses
    )


def file_of(test):
    return test.partition("::")[0]


class Records:
    def __init__(self, root, tree, commit=""):
        """`commit` is for the new records."""
        self.commit = commit
        self.folder, self.tree = root / "build/release" / tree, tree
        self.folder.mkdir(parents=True, exist_ok=True)

    def _path(self, job):
        return self.folder / f"{quote(job, safe='')}.json"

    def _read(self, path):
        """A job whose record is damaged, or comes from other code, counts as not run."""
        try:
            record = msgspec.json.decode(path.read_bytes(), type=Record)
        except (FileNotFoundError, msgspec.DecodeError):
            return None
        return record if record.tree == self.tree else None

    def get(self, job):
        return self._read(self._path(job))

    def put(self, record):
        record.commit = record.commit or self.commit
        temporary = self.folder / f"{os.getpid()}.tmp"
        temporary.write_bytes(msgspec.json.encode(record))
        temporary.replace(self._path(record.job))

    def delete(self, job):
        self._path(job).unlink(missing_ok=True)

    def collections(self):
        return list(filter(None, map(self._read, sorted(self.folder.glob(f"{COLLECTION}*.json")))))

    def collected(self):
        """Returns the cases that pytest has collected on any machine."""
        return {test: case for each in self.collections() for test, case in each.cases.items()}

    def markers_by_file(self):
        markers = defaultdict(set)
        for test, case in self.collected().items():
            markers[file_of(test)].update(case.markers)
        return dict(markers)
