"""Where a task keeps its checkpoints, below the checkpoint directory of its workers."""

from __future__ import annotations

from typing import NamedTuple

#: Set for a task whose checkpoints began as a copy.
RESUMED_VARIABLE = "_GRAMPUS_RESUMED"


class CheckpointPaths(NamedTuple):
    """Each path has the form `RUN/TASK-TOKEN`."""

    own: str
    #: In a rerun, `own` begins as a copy of this folder.
    origin: str = ""

    @classmethod
    def parse(cls, text: str) -> CheckpointPaths:
        own, _, origin = text.partition(" ")
        return cls(own, origin)

    def text(self) -> str:
        return f"{self.own} {self.origin}".rstrip()


def owner_of(path: str) -> tuple[str, str]:
    """Returns the run, and the task or element."""
    run, _, name = path.partition("/")
    return run, name.rpartition("-")[0]
