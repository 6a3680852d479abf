"""Bodies of the routes for interpreters, their kernels and the sessions of notes."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from grampus.api.schemas.base import Answer, Request, RunIdText, Time
from grampus.domain.resources.booking import MAX_NODES
from grampus.domain.training.engines import JAR_PATTERN, MAX_JAR_LENGTH, MAX_JARS, EngineName
from grampus.domain.workbench import InterpreterState
from grampus.domain.workflow import DEFAULT_GROUP

UUID_PATTERN = r"^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$"
KERNEL_PATTERN = r"^[A-Za-z0-9._-]{1,100}$"
#: Maximum length of the path of a note, in characters.
PATH_LIMIT = 400
Uuid = Annotated[
    str, Field(pattern=UUID_PATTERN, examples=["0d3b9a52-6c1f-4a43-9d57-2f0e6a1b8c11"])
]
KernelName = Annotated[str, Field(pattern=KERNEL_PATTERN, description="Name of a kernel.")]
Group = Annotated[str, Field(max_length=40, description="Group of workers.")]
ItemName = Annotated[str, Field(pattern=r"^[A-Za-z_][A-Za-z0-9_]{0,62}$")]
NotePath = Annotated[
    str,
    Field(max_length=PATH_LIMIT, examples=["reports/june.ipynb"], description="Path of a note."),
]


class InterpreterSetupFields(Request):
    """What a new interpreter knows from its start."""

    person: str = Field(
        "user",
        pattern=r"^\w[\w.@-]{0,99}$",
        description="Name of the user who starts it. Once there are users, it is the caller.",
    )
    worker: str = Field(
        "",
        max_length=200,
        description="The worker on which it starts if that worker is reachable and has room."
        " Default: the idlest one, unless some of the person's files exist only on one worker.",
    )
    secrets: list[ItemName] = Field(
        [], max_length=50, description="Secrets for its cells; see `GET /interpreters/secrets`."
    )
    connections: list[ItemName] = Field([], max_length=50, description="The same for connections.")
    memory: str = Field(
        "", max_length=40, description="Its memory limit, such as `16G`. Default: no limit."
    )
    gpu: float = Field(0, ge=0, le=64, description="Its number of GPUs, or a share such as 0.25.")
    engine: EngineName | None = Field(
        None, description="Gives it a cluster. Each node has `cpu`, `memory` and `gpu`."
    )
    nodes: int = Field(1, ge=1, le=MAX_NODES, description="The number of workers in its cluster.")
    cpu: float = Field(0, ge=0, le=4096, description="The CPUs of each node of its cluster.")
    jars: list[Annotated[str, Field(pattern=JAR_PATTERN, max_length=MAX_JAR_LENGTH)]] = Field(
        [], max_length=MAX_JARS, description="For Spark: Maven coordinates, paths or URLs of JARs."
    )


class InterpreterRequest(Request):
    id: Uuid | None = Field(
        None, description="ID of the kernel. The same request with the same ID starts it once."
    )
    kernel: KernelName = "python3"
    group: Group = DEFAULT_GROUP
    note: NotePath = ""
    idle: int | None = Field(
        None,
        ge=0,
        le=10**9,
        description="It ends when no cell has run for so many seconds; 0: never. Default: 8 hours.",
    )
    setup: InterpreterSetupFields | None = None


class InterpreterAnswer(Answer):
    id: Uuid
    run: RunIdText
    state: InterpreterState
    reason: str = Field(description="Why it is not READY, or empty.")
    kernel: str
    group: str
    note: str = Field(description="Path of the note that it was started for, or empty.")
    worker: str = Field(description="Empty before it has one.")
    created: Time
    folder: str = Field(
        "", description="The folder of `grampus workbench .` in which it works, or empty."
    )
    person: str = Field("user", description="The user to whom it belongs.")
    memory: int = Field(0, description="Its memory limit in bytes; 0 if it has none.")
    gpu: float = Field(0, description="Its number of GPUs, or its share of one.")


class InterpreterList(Answer):
    items: list[InterpreterAnswer]


class InterpreterActivity(Answer):
    busy: dict[str, bool] = Field(
        description="Whether a cell is running, by the ID of each interpreter that has answered."
    )


class WorkingCopyAnswer(Answer):
    """The folder on a worker in which the cells and terminals of a person work."""

    person: str
    worker: str
    only_here: int = Field(description="Number of its files that are not saved as notes.")
    reported: Time


class WorkingCopyList(Answer):
    items: list[WorkingCopyAnswer]


class KernelAnswer(Answer):
    """A kernel that workers of a group have."""

    name: str
    group: str
    display_name: str
    language: str
    workers: list[str]
    has_gpus: bool = Field(False, description="Whether one of these workers offers GPUs.")


class KernelList(Answer):
    items: list[KernelAnswer]


class NoteConnectionAnswer(Answer):
    name: str
    kind: str


class NoteSecretList(Answer):
    """The names of what is stored for `grampus.notes`, or for workflows of the caller."""

    secrets: list[str]
    connections: list[NoteConnectionAnswer]


class NoteSessionRequest(Request):
    path: Annotated[str, Field(min_length=1, max_length=PATH_LIMIT)]
    name: str = Field("", max_length=PATH_LIMIT)
    type: str = Field("notebook", max_length=40)
    kernel: KernelName = "python3"
    group: Group = DEFAULT_GROUP
    interpreter: Uuid | None = Field(
        None, description="An interpreter that runs already. Default: a new one."
    )
    setup: InterpreterSetupFields | None = None


class NoteSessionChange(Request):
    """Fields that are absent or null stay as they are."""

    path: str | None = Field(None, min_length=1, max_length=PATH_LIMIT)
    name: str | None = Field(None, max_length=PATH_LIMIT)
    type: str | None = Field(None, max_length=40)
    kernel: KernelName | None = Field(None, description="Starts a new interpreter.")
    group: Group | None = None
    interpreter: Uuid | None = Field(None, description="Uses another interpreter that runs.")
    setup: InterpreterSetupFields | None = Field(
        None, description="For the interpreter that `kernel` starts."
    )


class NoteSessionAnswer(Answer):
    id: Uuid
    aliases: list[str] = Field(
        description="IDs of sessions that were moved to the note while it had this one."
    )
    path: str
    name: str
    type: str
    interpreter: InterpreterAnswer


class NoteSessionList(Answer):
    items: list[NoteSessionAnswer]
