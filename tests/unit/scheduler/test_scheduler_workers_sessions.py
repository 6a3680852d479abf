"""Tests that a worker can run endpoints as soon as the ledger knows them, also if it registered
before that."""

from __future__ import annotations

import asyncio
from typing import Any

from grampus.ledger.ledger import Ledger
from grampus.protocol import Register

WORKER = Register(
    "w1", "i1", "m1", "b1", "default", 2, 1, "cgroup", True, "f1",
    endpoints=100, memory=8 << 30, processors=2000,
)  # fmt: skip


class Log:
    def __init__(self) -> None:
        self.ledger = Ledger(None)
        self.changed = asyncio.Event()

    async def propose(self, commands: list[bytes]) -> list[Any]:
        self.ledger.check_apply_version(commands)
        answers, _ = self.ledger.apply(self.ledger.applied_index + 1, 1, commands)
        self.changed.set()
        return answers

    def endpoints(self) -> list[Any]:
        return self.ledger.database.query("SELECT id, endpoints, memory, processors FROM session")


WORKER_OF_THE_SAME_FOLDER: tuple[Any, ...] = (
    "m1", "b1", "default", 2, 1, "cgroup", True, "f1",
)  # fmt: skip
