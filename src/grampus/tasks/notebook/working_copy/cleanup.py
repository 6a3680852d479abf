"""Lists and removes the working copies of a worker."""

from __future__ import annotations

import fcntl
import os
import shutil
from contextlib import suppress
from pathlib import Path
from urllib.parse import unquote

from msgspec import Struct

from grampus.errors import Refused
from grampus.tasks.notebook.working_copy import rules
from grampus.tasks.notebook.working_copy.disk import ASIDE, Disk
from grampus.tasks.notebook.working_copy.journal import Journal, release_lock, take_lock
from grampus.tasks.notebook.working_copy.places import FILES, PEOPLE, SYNC, USE, WORKFLOWS
from grampus.tasks.notebook.working_copy.scan import printable, scan_files

#: A copy that has nothing of its own is removed when it has not been used for this long, in ms.
UNUSED_MS = 30 * 86_400_000
#: Folder for copies that are being removed.
_TRASH = "trash"


class CopyInfo(Struct, frozen=True):
    path: Path
    #: "people/NAME" or "workflows/NAME".
    owner: str
    #: Time of the last use, in ms since 1970.
    used: int
    #: Bytes on the disk.
    size: int
    is_in_use: bool
    #: What would be lost with the copy: files that are no notes, and `.git`.
    only_here: list[str]


def list_copies(copies: Path) -> list[CopyInfo]:
    """Returns the copies in the folder `copies` of a worker."""
    return [
        CopyInfo(place, owner, _used(place), _size(place), _is_in_use(place), _only_here(place))
        for owner, place in _places(copies)
    ]


def list_unused(copies: Path) -> list[tuple[Path, int]]:
    """Returns the copies that nobody has open, each with the time of its last use."""
    found = []
    for _, place in _places(copies):
        with suppress(OSError):
            if not _is_in_use(place):
                found.append((place, _used(place)))
    return found


def replaceable_size(place: Path) -> int:
    """Returns the size of a copy, or 0 if the worker couldn't restore all of it. That includes an
    environment that a person has made by hand."""
    with suppress(OSError):
        has_environment = _is_personal(place) and any((place / FILES).rglob("pyvenv.cfg"))
        if not has_environment and not _only_here(place):
            return _size(place)
    return 0


def remove_copy(place: Path, *, only_if_unneeded: bool = False) -> bool:
    """Removes a copy. Returns False if it is kept because it has something of its own. Raises
    Refused while it is in use, and OSError."""
    try:
        use = take_lock(place / SYNC / USE, fcntl.LOCK_EX, 0)
    except TimeoutError:
        raise Refused(f"the working copy {place} is in use: stop its kernels first") from None
    try:
        if only_if_unneeded and _only_here(place):
            return False
        trash = place.parents[1 if _is_personal(place) else 2] / _TRASH
        trash.mkdir(exist_ok=True)
        # If half of the files were gone and the journal still there, their notes would be deleted.
        removed = place.rename(trash / os.urandom(8).hex())
    finally:
        release_lock(use)
    remove_tree(removed)
    if not _is_personal(place):
        with suppress(OSError):
            place.parent.rmdir()
    return True


def remove_unused(copies: Path, now: int) -> list[str]:
    """Removes the copies that have been unused for UNUSED_MS and have nothing of their own. Returns
    their owners."""
    for left in copies.glob(f"{_TRASH}/*"):
        remove_tree(left)
    removed = []
    for owner, place in _places(copies):
        with suppress(Refused, OSError):
            if now - _used(place) > UNUSED_MS and remove_copy(place, only_if_unneeded=True):
                removed.append(owner)
    return removed


def remove_tree(path: Path) -> None:
    """Removes a file or a tree as far as possible, including folders that are read-only."""
    with suppress(OSError):
        path.unlink()
        return
    shutil.rmtree(path, ignore_errors=True)
    with suppress(OSError):
        path.chmod(0o700)
    for parent, names, _ in os.walk(path):
        for inner in (Path(parent, name) for name in names):
            with suppress(OSError):
                if not inner.is_symlink():
                    inner.chmod(0o700)
    shutil.rmtree(path, ignore_errors=True)


def _places(copies: Path) -> list[tuple[str, Path]]:
    found = [(f"{PEOPLE}/{each.name}", each) for each in copies.glob(f"{PEOPLE}/*")]
    found += [(f"{WORKFLOWS}/{p.parent.name}", p) for p in copies.glob(f"{WORKFLOWS}/*/*")]
    return sorted((unquote(owner), place) for owner, place in found if place.is_dir())


def _is_personal(place: Path) -> bool:
    is_of_workflow = place.parents[1].name == WORKFLOWS and place.name.isdecimal()
    return place.parent.name == PEOPLE and not is_of_workflow


def _used(place: Path) -> int:
    use = place / SYNC / USE
    return (use if use.exists() else place).stat().st_mtime_ns // 1_000_000


def _size(place: Path) -> int:
    size = 0
    for parent, _, names in os.walk(place):
        for name in names:
            with suppress(OSError):
                size += os.lstat(f"{parent}/{name}").st_blocks * 512
    return size


def _is_in_use(place: Path) -> bool:
    try:
        release_lock(take_lock(place / SYNC / USE, fcntl.LOCK_EX, 0))
    except TimeoutError:
        return True
    return False


def _only_here(place: Path) -> list[str]:
    if not _is_personal(place):
        return []
    disk, journal = Disk(place / FILES, "", place / SYNC), Journal(place / SYNC)
    disk.has_writers = False
    try:
        with journal.locked():
            state = journal.state
    finally:
        journal.close()

    def differs(path: str, hashes: tuple[str, ...]) -> bool:
        try:
            return disk.read(path).hash not in hashes
        except OSError:
            return True

    scan = scan_files(disk, "", state.notes)
    found = [*scan.kept, *scan.private]
    for path, stamp in scan.files.items():
        base = state.base.get(path)
        if (base is None or base.stamp != stamp) and differs(
            path, rules.harmless_hashes(state, path)
        ):
            found.append(path)
    for name in disk.list(ASIDE):
        aside = state.aside.get(name)
        if aside is None or differs(f"{ASIDE}/{name}", aside.harmless):
            found.append(name if aside is None else aside.path)
    return sorted(map(printable, found))
