"""Packs the `files` of an attempt into one uncompressed zip archive.

Links are not followed. The caller decides what follows from the files that are left out.
"""

from __future__ import annotations

import filecmp
import os
import posixpath
import stat
import zipfile
from collections.abc import Callable, Iterable, Iterator, Sequence
from fnmatch import fnmatchcase
from operator import itemgetter
from typing import IO, TYPE_CHECKING, Literal, NamedTuple

from grampus.domain.credential_files import find_credentials, is_hidden
from grampus.domain.run import BLOB_LIMIT, MAX_KEPT_FILES
from grampus.domain.scalars.size import describe_size
from grampus.domain.training.gang_files import UNMATCHED
from grampus.domain.training.outcome import MAX_LEFT_OUT
from grampus.domain.training.unlisted_files import CURE, MAX_UNLISTED_BYTES, OVER_LIMIT, UNLISTED
from grampus.system.portable import BINARY, IS_LINUX, NO_BLOCK, NO_FOLLOW

if TYPE_CHECKING:
    from grampus.tasks.masking.masks import Masks

MAX_FILES, MAX_BYTES = MAX_KEPT_FILES, BLOB_LIMIT
_MAX_NAME_LENGTH = 512
#: Maximum number of entries of folders that are looked at.
_MAX_ENTRIES = 500_000
#: Bytes that the archive needs for each file, besides its name and content, and for its end.
_FILE_OVERHEAD, _END_OVERHEAD = 160, 128
_PIECE_BYTES = 1024 * 1024
_NAMES_SHOWN = 5
_HAS_SECRET = "it contains the value of"
#: A part of a pattern that also matches hidden names. Users cannot write it.
_EVERYTHING = "/"


class Source(NamedTuple):
    """A folder, and the patterns that select files in it."""

    folder: str
    patterns: Sequence[str]
    #: Whether a pattern that matches nothing is worth a note.
    is_expected: bool = True
    #: True for the files of earlier attempts, which only fill the gaps in this one's.
    is_earlier: bool = False
    #: If so, only a pattern with a hidden name selects a credential file.
    withholds_credentials: bool = False


class Extra(NamedTuple):
    """A file that nobody has asked for. Leaving it out fails no task."""

    name: str
    path: str
    status: os.stat_result


class LeftOut(NamedTuple):
    name: str
    reason: str
    #: `lost`: its content would be gone. `skipped`: it has none, or an earlier attempt has it.
    #: `unmatched`: `name` is a pattern that matches nothing. `withheld`: it holds credentials.
    kind: Literal["lost", "skipped", "unmatched", "withheld"] = "lost"


def withhold(name: str) -> LeftOut:
    reason = "it usually holds credentials. To keep it anyway, name it in `files` or --files"
    return LeftOut(name, reason, "withheld")


class Packed(NamedTuple):
    #: The paths of the files in the archive.
    kept: list[str]
    left_out: list[LeftOut]
    #: The blobs with its large files, if the archive was split.
    parts: tuple[str, ...] = ()
    #: About how many bytes of the archive its unlisted files take, and their paths.
    unlisted: int = 0
    unlisted_paths: Sequence[str] = ()


def pack(
    sources: Iterable[Source],
    target: IO[bytes],
    masks: Masks | None = None,
    require_room: Callable[[int], None] = lambda size: None,
    extras: Iterable[Extra] = (),
    unlisted: Iterable[Extra] = (),
) -> Packed:
    """Writes the archive to `target`. `masks` has the secrets that no file may contain. It first
    calls `require_room` with the size of the files. Of `unlisted`, it takes those that nothing else
    selects. Raises OSError."""
    search = _Search()
    for source in sources:
        search.add(source)
    search.add_extras(extras)
    search.add_unlisted(unlisted)
    unlisted_sizes: dict[str, int] = {}
    kept, left_out, room = list[str](), search.left_out, MAX_BYTES - _END_OVERHEAD
    if search.files:
        require_room(min(sum(each[1] for each in search.files.values() if each[1] <= room), room))
    with zipfile.ZipFile(target, "w") as archive:
        # Small files go first, so that one checkpoint doesn't push out the report.
        for name, (is_earlier, size, path) in sorted(search.files.items(), key=itemgetter(1)):
            needed, own_name = _room_for(name, size), name.removeprefix(UNLISTED)
            if len(archive.filelist) >= MAX_FILES:
                reason = f"an attempt keeps at most {MAX_FILES:,} files"
            elif needed > room:
                reason = f"the files of an attempt may have {describe_size(MAX_BYTES)} in all"
            else:
                reason = _add(archive, name, path, size, masks)
            if not reason:
                kept.append(path)
                room -= needed
                if name != own_name:
                    unlisted_sizes[path] = needed
            elif name == own_name:
                left_out.append(LeftOut(name, reason, "skipped" if is_earlier else "lost"))
            elif reason.startswith(_HAS_SECRET):
                left_out.append(LeftOut(own_name, reason, "withheld"))
            else:
                left_out.append(LeftOut(own_name, f"{reason}. {CURE}"))
    # One pattern may name what another has withheld.
    left_out = [x for x in left_out if x.kind != "withheld" or x.name not in search.files]
    left_out = list(dict.fromkeys(left_out))
    return Packed(kept, left_out, (), sum(unlisted_sizes.values()), tuple(unlisted_sizes))


def _room_for(name: str, size: int) -> int:
    return size + _FILE_OVERHEAD + 2 * len(os.fsencode(name))


class _Search:
    """Finds the files that patterns match. As in a shell, `*` and `**` skip names that begin with a
    dot, but a folder that matches is taken whole."""

    def __init__(self) -> None:
        #: `Source.is_earlier`, size and path, by name in the archive.
        self.files: dict[str, tuple[bool, int, str]] = {}
        self._is_earlier = False
        self._matched = set[str]()
        self.left_out: list[LeftOut] = []
        self._entries = 0

    def add(self, source: Source) -> None:
        """Add the files of earlier attempts first."""
        self._is_earlier = source.is_earlier
        for pattern in source.patterns:
            parts = tuple(part for part in pattern.split("/") if part not in ("", "."))
            withholds = source.withholds_credentials and not is_hidden(pattern)
            found = self._walk(source.folder, parts, withholds)
            if self._entries > _MAX_ENTRIES:
                reason = f"the search stopped after {_MAX_ENTRIES:,} files: narrow the pattern"
                self.left_out.append(LeftOut(pattern, reason))
            elif found:
                self._matched.add(pattern)
            elif source.is_expected and pattern not in self._matched:
                self.left_out.append(LeftOut(pattern, UNMATCHED, "unmatched"))

    def add_extras(self, extras: Iterable[Extra]) -> None:
        """Add them last. Like the files of earlier attempts, they only fill gaps."""
        self._is_earlier, before = True, len(self.left_out)
        taken = {path for _, _, path in self.files.values()}
        for each in extras:
            if each.name not in self.files and each.path not in taken:
                self._add_file(*each)
        self.left_out[before:] = [each._replace(kind="skipped") for each in self.left_out[before:]]

    def add_unlisted(self, unlisted: Iterable[Extra]) -> None:
        """Add them after all others. If they are too large together, it takes none of them."""
        taken = {path for _, _, path in self.files.values()}
        taken |= set(map(os.path.realpath, taken))
        judged = {each.name for each in self.left_out if each.kind == "lost"}
        wanted = []
        for each in unlisted:
            if each.path in taken or each.name in judged:
                continue
            if credentials := find_credentials(each.name):
                self.left_out.append(withhold(credentials))
            else:
                wanted.append(each)
        needed = sum(_room_for(UNLISTED + each.name, each.status.st_size) for each in wanted)
        if needed > MAX_UNLISTED_BYTES - _END_OVERHEAD:
            wanted.sort(key=lambda each: -each.status.st_size)
            self.left_out += [LeftOut(each.name, f"{OVER_LIMIT}. {CURE}") for each in wanted]
            return
        self._is_earlier, before = True, len(self.left_out)
        for each in wanted:
            self._add_file(UNLISTED + each.name, each.path, each.status)
        self.left_out[before:] = [
            LeftOut(each.name.removeprefix(UNLISTED), f"{each.reason}. {CURE}")
            for each in self.left_out[before:]
        ]

    def _walk(self, root: str, pattern: tuple[str, ...], withholds: bool) -> bool:
        """Adds the matches below `root`, and returns True if there are any."""
        found, todo = False, [("", pattern or ("**",))]
        while todo and self._entries <= _MAX_ENTRIES:
            folder, parts = todo.pop()
            part, rest = parts[0], parts[1:]
            if part == "**" and rest:
                todo.append((folder, rest))
            for name in self._names(root, folder, part):
                name = posixpath.join(folder, name)
                try:
                    status = os.lstat(os.path.join(root, name))
                except OSError:
                    continue
                if withholds and find_credentials(name):
                    self.left_out.append(withhold(name))
                    found = True
                elif stat.S_ISDIR(status.st_mode):
                    todo.append((name, parts if part == "**" else rest or (_EVERYTHING,)))
                elif not rest or (stat.S_ISLNK(status.st_mode) and part != "**"):
                    self._add_file(name, os.path.join(root, name), status)
                    found = True
        return found

    def _names(self, root: str, folder: str, part: str) -> list[str]:
        if part not in ("..", _EVERYTHING) and os.path.lexists(os.path.join(root, folder, part)):
            return [part]
        try:
            names = os.listdir(os.path.join(root, folder))
        except FileNotFoundError:
            return []
        except OSError as error:
            self.left_out.append(LeftOut(folder or ".", f"it can't be read: {error.strerror}"))
            return []
        self._entries += len(names)
        if part == _EVERYTHING:
            return sorted(names)
        shown = (name for name in names if part.startswith(".") or not name.startswith("."))
        return sorted(name for name in shown if fnmatchcase(name, part))

    def _add_file(self, name: str, path: str, status: os.stat_result) -> None:
        if stat.S_ISLNK(status.st_mode):
            self.left_out.append(
                LeftOut(name, "it is a link, and links are not followed", "skipped")
            )
        elif not stat.S_ISREG(status.st_mode):
            self.left_out.append(LeftOut(name, "it is not a regular file", "skipped"))
        elif len(name) > _MAX_NAME_LENGTH or "\\" in name or not name.isprintable():
            reason = "its name is too long, or has a backslash or an unprintable character"
            self.left_out.append(LeftOut(name, reason))
        elif name not in self.files or self.files[name][0]:
            self.files[name] = self._is_earlier, status.st_size, path
        elif self.files[name][2] != path and not filecmp.cmp(
            self.files[name][2], path, shallow=False
        ):
            self.left_out.append(LeftOut(name, "a file and an MLflow artifact both have this name"))


def _add(archive: zipfile.ZipFile, name: str, path: str, size: int, masks: Masks | None) -> str:
    """Adds the first `size` bytes of a file. Returns why it is left out, or ""."""
    try:
        fd = os.open(path, os.O_RDONLY | NO_FOLLOW | NO_BLOCK | BINARY)
    except OSError as error:
        return f"it can't be read: {error.strerror}"
    try:
        # A reused process is still alive, and could have replaced a folder with a link.
        if name.startswith(UNLISTED) and IS_LINUX and os.readlink(f"/proc/self/fd/{fd}") != path:
            return "it was moved"
        if masks is not None:
            secret = masks.find_secret([name.encode()]) or masks.find_secret(_pieces(fd, size))
            if secret:
                return f"{_HAS_SECRET} {secret}"
        member = zipfile.ZipInfo(name)
        member.file_size = size  # Selects the 64-bit format for a large file.
        member.external_attr = (stat.S_IFREG | 0o644 | os.fstat(fd).st_mode & 0o111) << 16
        with archive.open(member, "w") as packed:
            packed.writelines(_pieces(fd, size))
    finally:
        os.close(fd)
    return ""


def _pieces(fd: int, size: int) -> Iterator[bytes]:
    at = os.lseek(fd, 0, os.SEEK_SET)
    while at < size and (piece := os.read(fd, min(_PIECE_BYTES, size - at))):
        yield piece
        at += len(piece)


def describe(left_out: Sequence[LeftOut], mask: Callable[[str], str] = str) -> str:
    """Returns a line for each reason, with the names of its files."""
    by_reason: dict[str, list[str]] = {}
    for each in left_out:
        by_reason.setdefault(each.reason, []).append(each.name)
    lines = (f"{name_files(names, mask)}: {reason}" for reason, names in by_reason.items())
    return "\n".join(lines)[:MAX_LEFT_OUT]


def name_files(names: Sequence[str], mask: Callable[[str], str] = str) -> str:
    """Returns the first names, and the number of the others."""
    shown = ", ".join(mask(name)[-100:] for name in names[:_NAMES_SHOWN])
    shown = "".join(each if each.isprintable() else "?" for each in shown)
    others = len(names) - _NAMES_SHOWN
    return f"{shown} and {others:,} more" if others > 0 else shown
