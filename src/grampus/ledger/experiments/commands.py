"""Commands about experiments. Blobs must be stored before."""

from __future__ import annotations

from enum import IntEnum

from msgspec import Struct

from grampus.ledger.commands import Command
from grampus.ledger.models.commands import ModelCommand

#: The worker session of an attempt, and its number there.
AttemptKey = tuple[int, int]


class Stage(IntEnum):
    """How far the metrics of an ended attempt have come."""

    REPORTED = 0
    #: Its stream is in a blob, or is lost.
    KEPT = 1
    #: It is also a run in MLflow's database.
    LISTED = 2


class Change(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """An entry of the journal."""

    n: int
    #: Random. It tells entries with the same number apart, as after a restore.
    id: str
    size: int
    parts: tuple[str, ...]
    data: bytes


class _Command(Command, frozen=True):
    at: int


class ChangeExperiments(_Command, frozen=True, tag="change-experiments"):
    """Appends a change, together with its consequences. Answer: False, and nothing is done, if
    another change or another version of the model came first."""

    change: Change
    registry: ModelCommand | None = None
    #: The number that a new version of a model must get.
    version: int = 0
    deleted_folders: tuple[str, ...] = ()
    listed: tuple[AttemptKey, ...] = ()


class FoldExperiments(_Command, frozen=True, tag="fold-experiments"):
    """Replaces an entry and all before it with their result."""

    change: Change


class PutArtifact(_Command, frozen=True, tag="put-artifact"):
    file: str
    size: int
    parts: tuple[str, ...]


class DeleteArtifacts(_Command, frozen=True, tag="delete-artifacts"):
    """Deletes a file or a folder."""

    path: str


class KeepCurves(_Command, frozen=True, tag="keep-curves"):
    """Records the blob with each attempt's metrics stream; "" if the stream is lost."""

    streams: tuple[tuple[AttemptKey, str], ...]


class DropCurves(_Command, frozen=True, tag="drop-curves"):
    attempts: tuple[AttemptKey, ...]
