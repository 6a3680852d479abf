"""The dates of a version's files: each has the time of the deployment that last changed it.

A bundle has no times, so that equal files give an equal hash. A path starts with "/" here, and a
folder changes when it gains or loses an entry.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from hashlib import sha256

from msgspec import Struct, msgpack

_KEY_BYTES = 8


class FileChanges(Struct, frozen=True, array_like=True):
    """How one bundle differs from another. Both fields are the keys of paths, joined."""

    changed: bytes
    removed: bytes


class FileDates(Struct, frozen=True, array_like=True):
    """Times are in ms."""

    #: The date of all paths that aren't in `later`.
    first: int
    #: By the key of a path.
    later: dict[bytes, int] = {}

    def of(self, path: str) -> int:
        return self.later.get(_key_of(path), self.first)

    def after(self, changes: FileChanges | None, at: int) -> FileDates:
        """Returns the dates of the next version. If its changes are unknown, all files are new."""
        at = max(at, max(self.later.values(), default=self.first) + 1)  # A clock may go back.
        if changes is None:
            return FileDates(at)
        later = self.later | dict.fromkeys(_split(changes.changed), at)
        for key in _split(changes.removed):
            later.pop(key, None)
        return FileDates(self.first, dict(sorted(later.items())))

    def encode(self) -> bytes:
        return msgpack.encode(self)

    @staticmethod
    def decode(data: bytes) -> FileDates:
        return msgpack.decode(data, type=FileDates)


def compare_files(before: Mapping[str, object], after: Mapping[str, object]) -> FileChanges:
    """Each bundle has a value for the path of each file, which changes with that file."""
    old, new = {**before, **_list_folders(before)}, {**after, **_list_folders(after)}
    changed = (path for path in new if old.get(path) != new[path])
    return FileChanges(_join(changed), _join(old.keys() - new.keys()))


def _list_folders(files: Iterable[str]) -> dict[str, set[str]]:
    folders: dict[str, set[str]] = {}
    for path in files:
        folder, _, name = path.rpartition("/")
        while folder:
            folders.setdefault(folder, set()).add(name)
            folder, _, name = folder.rpartition("/")
    return folders


def _key_of(path: str) -> bytes:
    return sha256(path.encode(errors="replace")).digest()[:_KEY_BYTES]


def _join(paths: Iterable[str]) -> bytes:
    return b"".join(sorted(map(_key_of, paths)))


def _split(keys: bytes) -> Iterator[bytes]:
    return (keys[start : start + _KEY_BYTES] for start in range(0, len(keys), _KEY_BYTES))
