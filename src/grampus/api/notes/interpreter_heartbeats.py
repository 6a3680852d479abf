"""Adds the latest heartbeat to the keys of interpreters as they are read. Only the leader's memory
has it, so that heartbeats cost no entries in the log."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec
from msgspec.structs import replace

from grampus.api.backend import Backend
from grampus.domain.service import INTERPRETER_KEYS
from grampus.ledger.keys.values import KeyValue
from grampus.ledger.services.queries.interpreters import sessions_by_key


async def with_heartbeats(backend: Backend, items: Sequence[KeyValue]) -> Sequence[KeyValue]:
    """A key stays as it was stored if the leader or its worker doesn't respond."""
    if not any(each.key.startswith(INTERPRETER_KEYS) for each in items):
        return items
    sessions = await backend.reads.query(sessions_by_key)
    workers = await backend.connected_workers() or {}

    def with_heartbeat(item: KeyValue) -> KeyValue:
        worker = workers.get(sessions.get(item.key, -1))
        if worker is None or worker.heartbeat is None:
            return item
        fields = msgspec.json.decode(item.value) | {"heartbeat": worker.heartbeat}
        return replace(item, value=msgspec.json.encode(fields))

    return [with_heartbeat(each) for each in items]
