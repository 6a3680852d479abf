"""Defines an apply version after the newest one, for simulated upgrades.

It adds a column, a table and a command, and changes a handler.

It is registered only inside `known()`, so that other tests in the same process do not use it.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import patch

import msgspec

from grampus.ledger import versions
from grampus.ledger.apply_versions import NEW_COMMANDS
from grampus.ledger.commands import Command
from grampus.ledger.dispatch.table import HANDLERS
from grampus.ledger.keys import handlers as cluster_handlers
from grampus.ledger.keys.commands import Put
from grampus.ledger.keys.keyspace import Keyspace
from grampus.ledger.migrations.scripts import scripts
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.storage.sqlite.migrations import schema_version

#: The newest apply version of the product, and the simulated one after it.
NEWEST = versions.newest()
NEXT = NEWEST + 1
_NEWEST_PUT = cluster_handlers.HANDLERS[Put]


class Mark(Command, frozen=True, tag="mark"):
    """A command that only the next version supports. Its result is "marked"."""

    at: int
    key: bytes


def encode_mark(mark: Mark) -> bytes:
    return msgspec.msgpack.encode(mark)


def _mark(tx: RunTransaction, command: Mark) -> str:
    tx.db.execute("INSERT OR REPLACE INTO mark (key, at) VALUES (?, ?)", (command.key, command.at))
    return "marked"


def _put(space: Keyspace, command: Put) -> object:
    answer = _NEWEST_PUT(space, command)
    if schema_version(space.db) == NEXT:
        space.db.execute("UPDATE kv SET puts = puts + 1 WHERE key = ?", (command.key,))
    return answer


@contextlib.contextmanager
def known() -> Iterator[None]:
    """Registers the next version while the context is active."""
    with (
        patch.object(versions, "NEWEST", NEXT),
        patch.dict(NEW_COMMANDS, mark=NEXT),
        patch.dict(HANDLERS, {Mark: _mark}),
        patch.dict(cluster_handlers.HANDLERS, {Put: _put}),
        patch.dict(scripts(), {NEXT: Path(__file__).with_name("schema_next.sql").read_text()}),
    ):
        yield
