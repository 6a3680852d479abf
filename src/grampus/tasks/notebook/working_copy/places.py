"""Opens working copies. The folder of a copy contains:

files/     the notes; for a folder of the user, that folder has them instead
sync/      the journal, the locks, downloads, and files that were put aside
private/   what belongs to the copy but is never sent, such as environments
replaced/  only for a folder of the user: files that the sync has replaced or deleted
"""

from __future__ import annotations

import fcntl
import os
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

from grampus.clock import SystemClock
from grampus.domain.copy_status import KeptFile
from grampus.domain.note_path import folder_of
from grampus.tasks.notebook.working_copy import rules
from grampus.tasks.notebook.working_copy.copy import WorkingCopy, list_kept
from grampus.tasks.notebook.working_copy.disk import Disk
from grampus.tasks.notebook.working_copy.journal import Journal, release_lock, take_lock
from grampus.tasks.notebook.working_copy.replaced_files import ReplacedFiles
from grampus.tasks.notebook.working_copy.scan import OWN_FOLDER, scan_files
from grampus.tasks.notebook.working_copy.sender import CROWDED
from grampus.tasks.notebook.working_copy.sides import Sides
from grampus.tasks.notebook.working_copy.state import Update
from grampus.tasks.notebook.working_copy.store import NoteStore

PEOPLE, WORKFLOWS = "people", "workflows"
FILES, SYNC, PRIVATE = "files", "sync", "private"
REPLACED = "replaced"
#: File in SYNC that each user of a copy locks. Its modification time is that of the last use.
USE = "use"
#: Seconds for which a user waits while the copy is flushed, examined or removed.
_OPEN_WITHIN_S = 120.0
_NAME_FILE = "name"


class Upload(NamedTuple):
    """What the first sync of a folder would do. Paths are relative to the folder."""

    #: Paths and sizes of the files that become notes.
    files: list[tuple[str, int]]
    kept: list[KeptFile]


def folder_name(name: str) -> str:
    """Returns the name of the folder for a person or a workflow."""
    return quote(name, safe="").replace(".", "%2E", name.startswith(".")) or "%"


def person_copy(copies: Path, person: str, store: NoteStore) -> WorkingCopy:
    """Opens the copy that the interpreters and terminals of a person share. Raises OSError."""
    place = copies / PEOPLE / folder_name(person)
    return _open_shared(place, place / FILES, "", store, person)


def folder_copy(folder: Path, name: str, store: NoteStore, person: str = "user") -> WorkingCopy:
    """Opens a folder of the user as the copy of the notes below `name`. Raises OSError."""
    place = folder / OWN_FOLDER
    place.mkdir(0o700, exist_ok=True)
    if linked_name(folder) != name:
        (place / SYNC / "journal").unlink(missing_ok=True)
        link_folder(folder, name)
    copy = _open_shared(place, folder, name, store, person)
    replaced = ReplacedFiles(place / REPLACED)

    def keep(aside: str, path: str) -> None:
        file, inner = place / SYNC / aside.lstrip("/"), path.removeprefix(f"{name}/")
        replaced.keep(file, inner, copy.sides.clock.now() / 1000)

    copy.sides.on_drop = keep
    return copy


def link_folder(folder: Path, name: str) -> None:
    """Marks a folder as the copy of the notes below `name`, and hides the state from git. Raises
    OSError."""
    place = folder / OWN_FOLDER
    place.mkdir(0o700, exist_ok=True)
    (place / ".gitignore").write_text("*\n")
    (place / _NAME_FILE).write_text(name, "utf-8")


def linked_name(folder: Path) -> str | None:
    """Returns the name with which a folder was opened last, or None."""
    try:
        return (folder / OWN_FOLDER / _NAME_FILE).read_text("utf-8") or None
    except (OSError, ValueError):
        return None


def list_upload(folder: Path, limit: int | None = None) -> Upload:
    """Returns what `folder_copy` would send, without changing anything. If the folder has more than
    `limit` files, it returns those that it has found by then, unchecked. Raises OSError."""
    scan = scan_files(Disk(folder, ""), "", (), limit)
    if limit is not None and len(scan.files) > limit:
        return Upload([(path, stamp[1]) for path, stamp in scan.files.items()], [])
    crowded = rules.crowded_folders([*scan.files, *scan.folders - {""}], {}, "")
    kept = scan.kept
    for path, (_, size, _) in scan.files.items():
        if folder_of(path) in crowded:
            kept[path] = CROWDED
        elif reason := rules.why_never_sent(path, size):
            kept[path] = reason
    files = [(path, stamp[1]) for path, stamp in scan.files.items() if path not in kept]
    return Upload(sorted(files), list(list_kept(kept, crowded)))


def open_sides(place: Path, root: Path, top: str, store: NoteStore, person: str) -> Sides:
    """Returns the parts of the copy in the folder `place`. The caller has locked its file USE."""
    (place / PRIVATE).mkdir(0o700, exist_ok=True)
    os.utime(place / SYNC / USE)
    disk, journal = Disk(root, top, place / SYNC), Journal(place / SYNC)
    return Sides(disk, store, journal, SystemClock(), top, person, person, _boot_id())


def _open_shared(place: Path, root: Path, top: str, store: NoteStore, person: str) -> WorkingCopy:
    use = take_lock(place / SYNC / USE, fcntl.LOCK_SH, _OPEN_WITHIN_S)
    try:
        sides = open_sides(place, root, top, store, person)
        with sides.locked():
            sides.make_folders(top, set())
    except OSError:
        release_lock(use)
        raise

    def on_close() -> None:
        with suppress(OSError):
            os.utime(use)
            # This fails unless the copy has no other user.
            fcntl.flock(use, fcntl.LOCK_EX | fcntl.LOCK_NB)
            with sides.locked():
                sides.journal.flush_disk()
                sides.journal.record(Update(boot=""), flush=True)
        sides.journal.close()
        release_lock(use)

    return WorkingCopy(sides, root, place / PRIVATE, on_close)


def _boot_id() -> str:
    try:
        return Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    except OSError:
        return "unknown"
