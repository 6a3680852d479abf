"""What a server and its MLflow process say to each other: msgpack, each after its length."""

from __future__ import annotations

import struct

from msgspec import Struct

from grampus.domain.access.caller import Caller, CallerKind
from grampus.domain.access.roles import Role
from grampus.domain.model import ModelOrigin
from grampus.domain.task_setup import TaskSetup
from grampus.ledger.experiments.queries import Curves, Registry

LENGTH = struct.Struct("!Q")
#: The address of artifacts that the cluster stores, and the folder in which it shows its models.
ARTIFACTS, REGISTRY_FOLDER = "mlflow-artifacts:/", "registry"
#: Number and ID of the last entry of the journal that a database contains.
Position = tuple[int, str]
#: The positions of an empty database, and of one that has only a part of an entry.
EMPTY, TORN = (0, ""), (-1, "")


class Locate(Struct, tag=True):
    """Asks for the position. The body of the reply is the path of the database."""


class ReadMarks(Struct, tag=True):
    """Asks for the result of `page_marks.read_marks`, as msgpack."""


class Clear(Struct, tag=True):
    """Empties the database."""


class Apply(Struct, tag=True):
    changes: list[bytes]
    position: Position


class Dump(Struct, tag=True):
    """Asks for the next piece of the whole database, as a change. The last piece is empty. So is
    the first, if the journal has more than this MLflow's schema can hold."""

    is_first: bool


class Call(Struct, tag=True):
    """A request of MLflow's REST API."""

    caller: Caller
    method: str
    path: str
    query: str = ""
    body: bytes = b""
    #: A write that is repeated with the same key gets its first answer.
    key: str = ""
    registry: Registry | None = None


class AddCurves(Struct, tag=True):
    """Turns attempts into runs. Each comes with its metrics stream."""

    attempts: list[tuple[Curves, bytes]]


class Expire(Struct, tag=True):
    """Deletes some of the runs that were last changed before a time."""

    before: int
    registry: Registry


Message = Locate | ReadMarks | Clear | Apply | Dump | Call | AddCurves | Expire


class RegistryChange(Struct):
    """What a call asks of the cluster's registry."""

    #: The name of the request in MLflow, such as `CreateModelVersion`.
    request: str
    model: str
    version: int = 0
    alias: str = ""
    #: The address of a new version's files.
    source: str = ""
    #: The last values of the run that a new version comes from.
    metrics: dict[str, float] = {}
    #: The attempt that has logged the model, or else started that run, if any.
    origin: ModelOrigin | None = None


class VersionMetrics(Struct):
    model: str
    version: int
    metrics: dict[str, float]


class Reply(Struct):
    """An answer, which holds only once its `change` is in the journal."""

    status: int = 200
    body: bytes = b""
    change: bytes = b""
    registry: RegistryChange | None = None
    deleted_folders: tuple[str, ...] = ()
    position: Position = EMPTY
    #: The experiments and models that a call names, for the audit log.
    target: str = ""
    #: What the versions of a run that has ended may still lack.
    measured: list[VersionMetrics] = []


def writer_role(caller: Caller) -> Role:
    """Returns the role that the caller needs to change an experiment."""
    return Role.OPERATOR if caller.kind is CallerKind.TASK else Role.AUTHOR


class MakingTask(Struct):
    """For `model_folder`: the task that has made the model."""

    setup: TaskSetup
    #: The names of all files that it has kept.
    kept: list[str]
