"""This script is the command line of the next version.

A put of a key under /mark/ proposes the new command, as a new feature would; a task with
seven slots is what only the next version can read. Its servers compare their ledgers every second.
"""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any

import msgspec

from grampus.api.short_path.handler import Handler, Unusual
from grampus.cli.main import main
from grampus.cluster.server_side.server import ClusterServer
from grampus.domain import required_version
from grampus.domain.workflow import Workflow
from grampus.ledger import versions
from grampus.ledger.apply_versions import NEW_COMMANDS
from grampus.ledger.commands import Command
from grampus.ledger.dispatch.table import HANDLERS
from grampus.ledger.keys import handlers as cluster_handlers
from grampus.ledger.keys.commands import Put
from grampus.ledger.keys.keyspace import Keyspace
from grampus.ledger.migrations.scripts import scripts
from grampus.server.maintenance import ledger_audit
from grampus.storage.sqlite.migrations import schema_version

NOW = versions.newest()
NEXT = NOW + 1


class Mark(Command, frozen=True, tag="mark"):
    at: int
    key: bytes


def mark(tx: Any, command: Mark) -> str:
    tx.db.execute("INSERT INTO mark (key, at) VALUES (?, ?)", (command.key, command.at))
    return "marked"


plain_apply_put = cluster_handlers.HANDLERS[Put]


def put(space: Keyspace, command: Put) -> object:
    answer = plain_apply_put(space, command)
    if schema_version(space.db) == NEXT:
        space.db.execute("UPDATE kv SET puts = puts + 1 WHERE key = ?", (command.key,))
    return answer


plain_put: Any = ClusterServer.put


async def marking_put(self: Any, key: bytes, *args: Any, **others: Any) -> Any:
    if key.startswith(b"/mark/"):
        command = Mark(self._clock.now(), key)
        await self._replica.propose([msgspec.msgpack.encode(command)])
    return await plain_put(self, key, *args, **others)


plain_start_put = Handler._start_put


def start_put(self: Any, value: bytes) -> None:
    """As a new feature would, it leaves its requests to the ordinary path."""
    if b"mark" in self._head.target:
        raise Unusual
    plain_start_put(self, value)


def has_seven_slots(workflow: Workflow) -> bool:
    return any(task.slots == 7 for task in workflow.tasks)


versions.NEWEST = NEXT
NEW_COMMANDS["mark"] = NEXT
HANDLERS[Mark] = mark
cluster_handlers.HANDLERS[Put] = put
scripts()[NEXT] = Path(__file__).with_name("schema_next.sql").read_text()
ClusterServer.put = marking_put  # type: ignore[method-assign]
Handler._start_put = start_put
required_version.NEW_FEATURES = (
    *required_version.NEW_FEATURES,
    required_version.Feature(NEXT, "Task.slots=7", "seven slots", has_seven_slots),
)
ledger_audit.INTERVAL_S = 1.0

if __name__ == "__main__":
    sys.exit(main())
