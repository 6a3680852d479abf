"""What a worker offers to tasks beside its slots, according to its settings."""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path

from msgspec import Struct

from grampus.config import Config
from grampus.domain.health.settings import MAX_MISPLACED
from grampus.domain.scalars.size import parse_size
from grampus.system.worker_settings import ALL, AUTO, NONE, PROCESSES
from grampus.worker.teams.paths import NodePaths
from grampus.worker.teams.trusted_work import TrustedWork

#: The machine keeps a tenth of its memory for itself, but no more than these bytes.
_MAX_RESERVE = 2 << 30


class Offer(Struct, frozen=True):
    #: The settings of these names.
    gpus: str = NONE
    gpu_in_use: str = PROCESSES
    cgroup: str = AUTO
    labels: dict[str, str] = {}
    checkpoint_dir: str | None = None
    address: str | None = None
    #: In bytes and in thousandths of a processor; 0 for what the machine has.
    memory: int = 0
    cpu: int = 0
    paths: NodePaths = NodePaths()
    trusted_work: TrustedWork | None = None
    misplaced_settings: tuple[str, ...] = ()

    @classmethod
    def of(cls, config: Config, secrets: Iterable[Path] = ()) -> Offer:
        return cls(
            gpus=config.gpus,
            gpu_in_use=config.gpu_in_use,
            cgroup=config.cgroup,
            checkpoint_dir=config.checkpoint_dir,
            address=config.address,
            paths=NodePaths.of(config, secrets),
            misplaced_settings=config.misplaced[:MAX_MISPLACED],
            labels=dict(label.partition("=")[::2] for label in config.labels),
            memory=0 if config.memory == ALL else parse_size(config.memory),
            cpu=0 if config.cpu == ALL else round(1000 * float(config.cpu)),
        )

    def task_memory(self, machine: int) -> int:
        """Returns the bytes that tasks can book on a machine with so many."""
        return self.memory or machine - min(machine // 10, _MAX_RESERVE)

    def task_processors(self, machine: float) -> int:
        """Returns the thousandths that tasks can book on a machine with so many processors."""
        return self.cpu or round(1000 * min(machine, len(os.sched_getaffinity(0))))
