"""Reads the keys that say where the files of cells are: the working copies on workers, and the
folders that `grampus workbench .` syncs. Any user may write these keys."""

from __future__ import annotations

from contextlib import suppress

import msgspec

from grampus.cluster.server_side.server import ClusterServer
from grampus.domain.copy_status import COPY_KEYS, CopyReport
from grampus.domain.workbench import LinkedFolder, folder_keys

#: Maximum number of keys of each kind that are read.
MAX_KEYS = 1000
#: The year 9999, in ms. Later times cannot be written as text.
_LATEST = 253_370_764_800_000


async def list_copies(keys: ClusterServer, person: str = "") -> list[CopyReport]:
    found = []
    prefix = COPY_KEYS + (f"{person}/".encode() if person else b"")
    for item in (await keys.range(prefix, MAX_KEYS)).items:
        with suppress(msgspec.MsgspecError):
            found.append(msgspec.json.decode(item.value, type=CopyReport))
    return [each for each in found if 0 <= each.at < _LATEST]


async def linked_folder(keys: ClusterServer, note: str, person: str) -> LinkedFolder | None:
    """Returns the innermost folder that this person syncs and that has this note, or None."""
    prefix = folder_keys(person)
    key = prefix + note.encode()
    for item in reversed((await keys.range(prefix, MAX_KEYS)).items):
        if key.startswith(item.key + b"/"):
            with suppress(msgspec.MsgspecError):
                return msgspec.json.decode(item.value, type=LinkedFolder)
    return None
