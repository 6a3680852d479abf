"""Decides whether the servers have room for more notes.

Rule: programs stop before people do, so that a person can still save when a program has filled the
notes or a disk. Deleted notes make way before a save is refused.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from errno import EDQUOT, ENOSPC

from grampus.api.backend import Backend
from grampus.api.problems import unwrap_answer
from grampus.domain.scalars.size import format_size
from grampus.errors import Refused
from grampus.ledger.notes.commands import FreeNoteSpace
from grampus.ledger.notes.sync_queries import notes_size, removable_size


def limit_for_programs(backend: Backend) -> int:
    """Returns up to how many bytes programs may fill the notes."""
    return backend.notes_limit * 9 // 10


def describe_full(backend: Backend, by_program: bool) -> str:
    share = "the nine tenths that programs may use of" if by_program else "all of"
    return (
        f"the notes and their versions would take more than {share} `notes_limit`"
        f" ({format_size(backend.notes_limit)}): delete large notes, or raise that setting on the"
        " servers"
    )


async def make_room(backend: Backend, size: int, *, by_program: bool) -> bool:
    """Returns True if the notes can grow by `size` bytes. Removes deleted notes if that takes it
    and helps."""
    allowed = (limit_for_programs(backend) if by_program else backend.notes_limit) - size
    excess = await backend.reads.query(notes_size) - allowed
    if excess <= 0:
        return True
    if await backend.reads.query(removable_size, not by_program) < excess:
        return False
    command = FreeNoteSpace(backend.clock.now(), allowed, not by_program)
    return bool(unwrap_answer(await backend.propose(command)))


async def require_spare(backend: Backend, size: int) -> None:
    """Raises Refused if `size` more bytes would reach into the reserve of a server's disk."""
    server, spare = await backend.blobs.least_spare_bytes()
    if spare < size:
        where = f"the server {server}" if server else "a server"
        raise Refused(f"the disk of {where} is almost full: free some space there")


async def require_room(backend: Backend, size: int, *, by_program: bool) -> None:
    """Raises Refused unless `size` more bytes may be uploaded."""
    if by_program:
        await require_spare(backend, size)
    if not await make_room(backend, size, by_program=by_program):
        raise Refused(describe_full(backend, by_program))


@contextmanager
def full_disk_refused() -> Iterator[None]:
    """Raises Refused in place of the error of a full disk."""
    try:
        yield
    except OSError as error:
        if error.errno not in (ENOSPC, EDQUOT):
            raise
        raise Refused("the disk of the server is full, so nothing was saved") from error
