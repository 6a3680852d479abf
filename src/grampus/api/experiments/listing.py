"""Lists the experiments from a snapshot of MLflow's copy, so that logging doesn't wait for it."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import msgspec

from grampus.api.experiments.journal import REBUILDING, WAIT_S, Journal
from grampus.domain.access.caller import Caller
from grampus.domain.access.roles import Role
from grampus.errors import Overloaded
from grampus.experiments.messages import ReadMarks
from grampus.experiments.views.listing import Page, summarize, visible_experiments
from grampus.storage.sqlite import Database, StorageFailed
from grampus.storage.sqlite.errors import Damaged


async def list_experiments(journal: Journal, caller: Caller) -> bytes:
    """Returns the summaries as JSON."""
    try:
        async with asyncio.timeout(WAIT_S):
            await journal.listing.acquire()
    except TimeoutError:
        raise Overloaded("too many lists of experiments are being read: try again") from None
    try:
        async with journal.turn():
            marks = msgspec.msgpack.decode((await journal.ask(ReadMarks())).body)
            snapshot = await asyncio.to_thread(_open_snapshot, journal.file)
        pages = journal.listed_pages.read(snapshot.query, marks)
        return await asyncio.to_thread(_read, snapshot, pages, caller)
    except Damaged as error:
        if error.path != str(journal.file):
            raise
        async with journal.turn():
            await journal.process.discard_copy()
        raise Overloaded(REBUILDING) from None
    except StorageFailed as error:
        raise Overloaded(f"this server can't read its copy of the experiments: {error}") from None
    finally:
        journal.listing.release()


def _open_snapshot(file: Path) -> Database:
    snapshot = Database.open(file, readonly=True, cache_kib=32768)
    snapshot.execute("BEGIN")
    snapshot.execute("SELECT 1 FROM experiments LIMIT 1")  # It begins with a read.
    return snapshot


def _read(snapshot: Database, pages: Iterator[Page], caller: Caller) -> bytes:
    with closing(snapshot):
        visible = visible_experiments(snapshot.query, lambda name: caller.may(Role.VIEWER, name))
        return msgspec.json.encode(summarize(pages, visible))
