"""Defines an apply version after the newest one, for simulated upgrades.

It adds a column, a table and a command, and changes a handler.

It is registered only inside `known()`, so that other tests in the same process do not use it.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec
from msgspec import Struct

from grampus.ledger import versions
from grampus.ledger.keys import handlers as cluster_handlers
from grampus.ledger.keys.commands import Put
from grampus.ledger.keys.keyspace import Keyspace
from grampus.ledger.migrations.scripts import scripts
from grampus.ledger.runs.apply import handlers as runs_handlers

#: The newest apply version of the product, and the simulated one after it.
NEWEST = versions.newest()
NEXT = NEWEST + 1


class Mark(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag="mark"):
    """A command that only the next version supports. Its result is "marked"."""

    at: int
    key: bytes


def encode_mark(mark: Mark) -> bytes:
    return msgspec.msgpack.encode(mark)


def _mark(space: Keyspace, command: Mark) -> str:
    space.db.execute(
        "INSERT OR REPLACE INTO mark (key, at) VALUES (?, ?)", (command.key, command.at)
    )
    return "marked"


def _put(space: Keyspace, command: Put) -> object:
    answer = cluster_handlers.HANDLERS[NEWEST][Put](space, command)
    space.db.execute("UPDATE kv SET puts = puts + 1 WHERE key = ?", (command.key,))
    return answer


@contextlib.contextmanager
def known() -> Iterator[None]:
    """Registers the next version while the context is active."""
    tables: list[tuple[dict[int, Any], Any]] = [
        (cluster_handlers.HANDLERS, {**cluster_handlers.HANDLERS[NEWEST], Put: _put, Mark: _mark}),
        (runs_handlers.HANDLERS, runs_handlers.HANDLERS[NEWEST]),
        (scripts(), Path(__file__).with_name("schema_next.sql").read_text()),
    ]
    try:
        for table, of_next in tables:
            table[NEXT] = of_next
        yield
    finally:
        for table, _ in tables:
            table.pop(NEXT, None)
