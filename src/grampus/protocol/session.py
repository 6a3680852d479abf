"""Messages by which a worker registers, keeps its session alive, reports its load, and leaves.

An attempt belongs to a worker session, and a session belongs to one instance of a warden. Only the
leader has worker sessions; other servers answer with the address of the leader.
"""

from __future__ import annotations

from typing import Annotated, Literal

from msgspec import Meta, Struct

from grampus.domain.health.damage import MAX_NOTES, Damage
from grampus.domain.health.settings import MAX_MISPLACED
from grampus.domain.scalars.integers import Count
from grampus.domain.training.booking import MAX_WORKER_GPUS, MAX_WORKER_LABELS, Gpu
from grampus.protocol.attempts import ModelFiles
from grampus.protocol.packages import PinScope

#: Limit of `Register.results`.
MAX_RESULTS = 1_000
#: Limit of `Register.unreachable`.
MAX_UNREACHABLE = 32
#: Limit of `Register.power_cuts`.
MAX_POWER_CUTS = 20


class UnsyncedTime(Struct, frozen=True, array_like=True):
    """The last minutes of a boot that ended without a shutdown."""

    boot: Annotated[str, Meta(max_length=64)]
    #: Their beginning as wall time in ms, and how long ago that is, both on the worker's clock.
    since: Annotated[int, Meta(ge=-(2**53), le=2**53)]
    ago: Annotated[int, Meta(ge=-(2**53), le=2**53)]


class Register(Struct, frozen=True, array_like=True, tag="register"):
    """Requests a worker session. Answered by `Registered`, `RedirectToLeader`, or an error."""

    name: str
    #: Random id of the warden process. Attempts belong to it.
    instance: str
    machine: str
    boot: str
    group: str
    slots: Annotated[int, Meta(ge=1, le=10_000)]
    pid: int
    containment: str
    #: True if all containments of earlier wardens in this data folder were found empty.
    clean: bool
    #: Random id of the data folder.
    folder: str = ""
    #: True if attempts have leases: the warden enforces them, and the worker sends Pings.
    leased: bool = False
    #: Number of endpoints that the worker can run.
    endpoints: Annotated[int, Meta(ge=0, le=10_000)] = 0
    #: Memory in bytes and processors in thousandths that the worker may use.
    memory: Count = 0
    processors: Count = 0
    #: True if the worker cannot run interpreters of notes, because Jupyter is not installed there.
    lacks_jupyter: bool = False
    #: The unused fields keep the positions of the others.
    unused_1: bool = True
    #: The newest apply version whose definitions of tasks it can execute.
    definitions: Count = 0
    unused_2: bool = True
    #: Numbers of attempts that have succeeded, and whose reports are not acknowledged.
    results: Annotated[tuple[Count, ...], Meta(max_length=MAX_RESULTS)] = ()
    #: HOST:PORT of the servers that did not answer the worker's last try since its last
    #: registration. If the leader is among them, a follower reports that to the leader.
    unreachable: Annotated[tuple[str, ...], Meta(max_length=MAX_UNREACHABLE)] = ()
    unused_3: bool = True
    labels: Annotated[dict[str, str], Meta(max_length=MAX_WORKER_LABELS)] = {}
    #: The host at which other members of a gang reach its machine.
    address: Annotated[str, Meta(max_length=255)] = ""
    #: Random id of its checkpoint directory. Workers that share the directory have the same id.
    checkpoint_folder: Annotated[str, Meta(max_length=64)] = ""
    #: How it enforces limits: `cgroup v2`, `cgroup v1` or `watched`.
    limits: Annotated[str, Meta(max_length=64)] = ""
    #: True if it can run tasks with `image`.
    runs_images: bool = False
    #: Memory in bytes and processors in thousandths that tasks can book.
    task_memory: Count = 0
    task_processors: Count = 0
    #: See `domain.cluster.site`.
    site: Annotated[str, Meta(max_length=255)] = ""
    #: True has the effect of `Drain`, and False undoes it.
    draining: bool = False
    unused_4: bool = True
    unused_5: bool = True
    #: Files that tasks wrote in these times may be incomplete, so the leader warns their runs.
    power_cuts: Annotated[tuple[UnsyncedTime, ...], Meta(max_length=MAX_POWER_CUTS)] = ()
    unused_6: bool = True
    unused_7: bool = True
    #: Its level (`domain.access.isolation`), and what is missing, with the remedy.
    isolation: str = "none"
    isolation_gap: str = ""
    #: From its `Config.misplaced`.
    misplaced_settings: Annotated[tuple[str, ...], Meta(max_length=MAX_MISPLACED)] = ()
    #: The real path of its folder.
    path: Annotated[str, Meta(max_length=4_096)] = ""
    #: What this connection goes through, such as "server b"; "" if it is direct.
    route: Annotated[str, Meta(max_length=400)] = ""
    unused_8: bool = True
    #: Servers of 0.8 need it to be True.
    unused_9: bool = True
    #: Those of `unreachable` whose port has accepted the connection.
    overloaded: Annotated[tuple[str, ...], Meta(max_length=MAX_UNREACHABLE)] = ()


class Registered(Struct, frozen=True, array_like=True, tag="registered"):
    """Contains the id of the worker session."""

    session: int
    #: HOST:PORT where the known servers listen for nodes.
    servers: tuple[str, ...] = ()
    #: True if the servers keep copies of the output of attempts, which the worker sends in PutLogs.
    keeps_logs: bool = False
    #: The unused fields keep the positions of the others.
    unused_1: bool = True
    #: As in `Pong`.
    workers: Count = 0
    unused_2: bool = True
    unused_3: bool = True
    #: The URLs of the API of the servers that are alive, for attempts that are already running.
    api: tuple[str, ...] = ()


class RedirectToLeader(Struct, frozen=True, array_like=True, tag="elsewhere"):
    """The answer to Register from a server that does not lead."""

    #: HOST:PORT where the leader listens for nodes; empty when it is not known.
    leader: str


class Ping(Struct, frozen=True, array_like=True, tag="ping"):
    """A heartbeat. A worker whose attempts have leases sends one every one to three seconds."""

    session: int
    #: How many ms its clock was ahead of the last `Pong.now`; 0 if they agree.
    skew: Annotated[int, Meta(ge=-(2**53), le=2**53)] = 0


class Pong(Struct, frozen=True, array_like=True, tag="pong"):
    """Confirms a Ping. It is sent after a majority has confirmed, after the arrival of the Ping,
    that this server leads. The leases of all attempts of the worker restart at the moment when the
    worker sent that Ping."""

    #: Number of workers that are connected to the leader. Workers set their pace by it
    #: (`domain.cluster.pace`).
    workers: Count = 0
    #: The leader's wall time in ms.
    now: int = 0
    #: As in `Registered`, because servers are replaced while a registration lasts.
    servers: tuple[str, ...] = ()


class OpenBulk(Struct, frozen=True, array_like=True, tag="open-bulk"):
    """Requests that the worker opens its bulk connection."""


#: State of an environment, as a worker reports it. After a failure, tasks that need the environment
#: fail immediately for some seconds.
EnvironmentState = Literal["making", "ready", "failed"]


class Load(Struct, frozen=True, array_like=True, tag="load"):
    """Reports the load of the worker: CPU in percent of the machine, free memory in bytes."""

    session: int
    cpu: int
    memory: int
    #: Why the worker can start nothing, or "".
    trouble: str = ""
    #: Numbers of attempts that did not end after KILL. They still use their slots.
    stuck: tuple[int, ...] = ()
    #: Environments by `domain.definition.requirements.environment_key`, and models by
    #: `model_key`.
    environments: dict[str, EnvironmentState] = {}
    #: What attempts that have not started yet wait for, by the number of the attempt: an
    #: environment, or the files of a model. Also why the output of an ended one is not stored.
    preparing: dict[int, str] = {}
    #: The GPUs that it offers.
    gpus: Annotated[tuple[Gpu, ...], Meta(max_length=MAX_WORKER_GPUS)] = ()
    #: Number of GPUs that its machine has, if it was started without `--gpus`.
    unoffered_gpus: Count = 0
    #: The damaged files that it has lately found.
    damage: Annotated[tuple[Damage, ...], Meta(max_length=MAX_NOTES)] = ()
    #: What is wrong with looking up the names of servers, or "".
    look_ups: Annotated[str, Meta(max_length=300)] = ""
    #: Which other members a member of a gang can't connect to, by the number of its attempt.
    unreached: dict[int, str] = {}
    #: If its disk is nearly full, the number of bytes that it can't keep free. Otherwise 0.
    short_of: int = 0
    #: How many commands in its tasks each account has: see `StartCommand`.
    commands: dict[str, Count] = {}
    #: With `short_of`: its largest folders, in words.
    largest: Annotated[str, Meta(max_length=300)] = ""


class MakeEnvironment(Struct, frozen=True, array_like=True, tag="environment"):
    """Requests that a worker makes an environment and fetches a model, because tasks wait for them.
    The worker reports in `Load` when they are ready. Only sent to workers whose `Load` has
    environments."""

    #: As in `domain.workflow.Task`.
    requires: tuple[str, ...]
    #: Hash of the bundle with the files that `requires` names, or None.
    bundle: str | None = None
    #: Name under which the worker reports it; "" if that follows from `requires`.
    name: str = ""
    #: The model that the tasks apply.
    model: ModelFiles | None = None
    #: The image in which the tasks run, or "".
    image: str = ""
    #: As in `Invocation`.
    pins: PinScope | None = None
    team: str = ""
    bucket: str = ""


class Drain(Struct, frozen=True, array_like=True, tag="drain"):
    """Drains the session of a worker that is about to stop. Answered by `Draining`."""

    session: int


class Draining(Struct, frozen=True, array_like=True, tag="draining"):
    """Confirms that no more attempts start in the session."""

    #: Number of its live attempts, including those whose `Assign` is still under way.
    attempts: Count


class Leave(Struct, frozen=True, array_like=True, tag="leave"):
    """Ends the session of a worker that stops and has no attempts left. Answered by `Left`."""

    session: int
    #: Numbers of the attempts whose output an ephemeral worker could not upload.
    unsent_logs: Annotated[tuple[Count, ...], Meta(max_length=MAX_RESULTS)] = ()


class Left(Struct, frozen=True, array_like=True, tag="left"):
    """Confirms that the session has ended."""


#: `Hello.lane` of the connection for these messages.
PASSAGES = "passages"
#: The `OpenPassage.target` that stands for the API of the server that is asked.
OWN_API = "api"


class OpenPassage(Struct, frozen=True, array_like=True, tag="open-passage"):
    """Answered by `PassageGrant` once the server has reached the target."""

    #: One of `Registered.servers`, or OWN_API.
    target: Annotated[str, Meta(max_length=300)]
    #: It is for a gateway. Those leave room for the connections on which leases depend.
    is_callback: bool = False


class PassageGrant(Struct, frozen=True, array_like=True, tag="passage-grant"):
    """The next connection to the node port that begins with the ticket leads to the target."""

    #: Empty if the target is that node port itself.
    ticket: bytes
