"""The messages between a worker and its warden: length-prefixed msgpack frames on a Unix socket.

The warden is the only parent of attempts. It starts and ends them as the worker requests, and
reports an attempt as ended only when its containment is empty. It knows nothing of workflows. Paths
are relative to the warden's `attempts` folder. Points in time are in wall ms and durations in ms,
unless a field says otherwise.

While an attempt runs, its stdout, stderr and output file are the reused files `slot<K>.out`, `.err`
and `.output` of its slot, and `slot<K>.spec` holds its spec. At the end the first three are renamed
to `<stem>.out`, `.err` and `.output` if something was written to them; else they stay with the
slot, and the attempt has no file of that kind. A small output becomes no file but part of `Ended`.
An attempt with secrets uses `slot<K>.private.out` and so on instead.

A worker and a warden of different releases may be connected, so tags and the order of fields must
not change.
"""

from __future__ import annotations

from signal import SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGSEGV, SIGTRAP
from typing import Literal

from msgspec import Struct

from grampus.domain.process_use import ProcessUse
from grampus.tasks.reuse.run.messages import Memory
from grampus.worker.process.isolation.walls import HiddenPaths, Walls


class WarmModule(Struct, frozen=True, array_like=True):
    """A Python module that a fork server may import before the attempt begins."""

    module: str
    #: Folder of the bundle, from which the module is imported.
    bundle: str


class WarmLibraries(Struct, frozen=True, array_like=True):
    """Libraries that a fork server may import before the attempt begins."""

    #: In order. Each is `module`, or `module:name` for `from module import name`.
    imports: tuple[str, ...]
    bundle: str
    #: True if more attempts will probably need them, so that the first one starts the fork server.
    is_shared: bool
    #: False if they are only worth a fork server for a module that can't have its own.
    is_slow: bool = True
    #: The variables of `Launch.env` that only the fork gets, and not its server.
    own_variables: tuple[str, ...] = ()
    #: All variables that differ from the server's by the time that the module imports a library.
    changed: tuple[str, ...] = ()
    #: False until a cold attempt has reported what the module does before its imports.
    is_checked: bool = True
    #: The interpreter; "" for the first word of `Launch.argv`.
    python: str = ""
    #: The settings of the cache's watcher; "" for a task without `cache`.
    watcher: str = ""
    #: Only for the process of a run: a digest of all that the import can see of `bundle`. Bundles
    #: with the same one share a fork server.
    layout: str = ""


class SharedProcess(Struct, frozen=True, array_like=True):
    """Lets an attempt run in the process of an earlier one, and keeps that for later ones."""

    #: Only attempts with the same key share a process.
    key: bytes
    #: The working directory that the worker has made. The shim renames it for a new process, and
    #: leaves it unused otherwise.
    folder: str
    #: Whether modules are imported from that folder.
    has_bundle: bool


class StepDataset(Struct, frozen=True, array_like=True):
    """The version of a dataset that a step gets."""

    name: str
    #: Relative to the step's folder.
    folder: str
    hash: str
    #: The number of the step that has written it, if that was on this worker and in this run.
    writer: int | None = None


class RunStep(Struct, frozen=True, array_like=True):
    """Lets an attempt share a process with other steps of its run."""

    #: Only steps with the same key share a process.
    key: bytes
    run: str
    label: str
    module: str
    #: Its own folder, and the fixed path at which its datasets put that, or "".
    folder: str
    path: str = ""
    datasets: tuple[StepDataset, ...] = ()
    is_retry: bool = False
    #: True if the process exits with this step.
    is_last: bool = False
    why_new: str = ""
    #: Set by the warden: where the folder is while the step runs, unless it has a `path`.
    aside: str = ""
    #: Only wardens of 0.8 read it, and it has to be True for them.
    unused: bool = True


class CleanOutput(Struct, frozen=True, array_like=True):
    """Lets the shim give short streams their final names if there is nothing to mask in them. That
    is the usual case, and the worker can then report the attempt without reading them."""

    #: Used for stdout and stderr in place of `Launch.stem`, if neither contains one of `forms`.
    stem: str
    forms: tuple[bytes, ...]

    def __repr__(self) -> str:
        return f"CleanOutput({self.stem})"


class LaunchSecrets(Struct, frozen=True, array_like=True):
    """Values of secrets for one attempt. Warden and shim keep them in memory only."""

    #: By the names that templates use: `secrets.crm_token`.
    values: dict[str, str]
    #: Paths of files that contain one value each, by the same names.
    files: dict[str, str] = {}
    #: The folder of these files, which the shim makes and removes; "" without files.
    folder: str = ""
    clean: CleanOutput | None = None
    #: Whether teams must not reach the files, even without mounts.
    is_hidden: bool = False

    def __repr__(self) -> str:
        return f"LaunchSecrets({', '.join(self.values)})"


class Limits(Struct, frozen=True, array_like=True):
    """What the processes of a booked attempt may use together. 0 means no limit."""

    #: In bytes, without the file cache.
    memory: int = 0
    #: In thousandths of a processor.
    cpu: int = 0
    #: The attempt is ended when it has written no output and no metric for this time.
    stall: int = 0
    #: What to do if the memory was not enough, for the error.
    advice: str = ""
    #: True if `stall` only applies after `WatchStall`.
    defers_stall: bool = False


class Launch(Struct, frozen=True, array_like=True, tag="launch"):
    """Starts attempt `n` when all earlier launches have started and enough slots are free.

    The worker sends more launches than can run, so that a free slot is used without delay.
    """

    n: int
    argv: list[str]
    #: The complete environment. The warden adds GRAMPUS_OUTPUT, the absolute path of the output
    #: file, and GRAMPUS_SPEC if there is a `spec`.
    env: dict[str, str]
    cwd: str
    #: Counts from the start of the process; None means no limit.
    timeout: int | None
    #: Time between TERM and KILL.
    grace: int
    #: `<run>/<task>.<attempt>`: the names of its files after the end begin with it.
    stem: str
    #: The attempt may run in a fork of a process that has imported this module, instead of `argv`.
    warm: WarmModule | None = None
    #: Number of the warden's slots that it occupies. An attempt with 0 is an endpoint: it starts at
    #: once, in a shim of its own beside the slots.
    slots: int = 1
    #: Content of the file that GRAMPUS_SPEC names; None if there is no such file.
    spec: bytes | None = None
    #: Lease in ms (`warden/lease_fence`). With None the attempt continues even if no server
    #: confirms the worker.
    lease: int | None = None
    #: As `warm`, but the module has to be imported by the interpreter that `argv` names: that of an
    #: environment of the task.
    warm_elsewhere: WarmModule | None = None
    #: A process with a `spec` gets the values through the descriptor that GRAMPUS_SECRETS names.
    #: Others have them in `env` already.
    secrets: LaunchSecrets | None = None
    reuse: SharedProcess | None = None
    #: Only for booked attempts, which get GRAMPUS_STOP. Sent only to wardens whose
    #: `Ready.limits` is set.
    limits: Limits | None = None
    #: True if its handler for TERM is known never to lead to a success (`process/interruption`).
    fails_on_term: bool = False
    #: Release 0.2.0 has `libraries` here. Its warden must not get them, because it checks less.
    unused: WarmLibraries | None = None
    #: Why a Python task has neither `warm` nor `warm_elsewhere`.
    cold_reason: str = ""
    #: For an attempt that finds no fork server with its module.
    libraries: WarmLibraries | None = None
    #: Folders, each with the absolute path at which a cold attempt sees it. Sent only to wardens
    #: whose `Ready.takes_mounts` is set.
    mounts: tuple[tuple[str, str], ...] = ()
    #: Whether its background processes get time to finish, because their files are committed.
    writes_dataset: bool = False
    #: Release 0.5.0 has `layers` here.
    unused_layers: None = None
    #: Those of its team. Sent only to wardens whose `Ready.isolation` is set.
    walls: Walls | None = None
    #: What `hide_data` hides from an attempt without a team.
    hidden: HiddenPaths | None = None
    #: Like `mounts`, at paths inside those. The attempt can't change these folders.
    read_only: tuple[tuple[str, str], ...] = ()
    step: RunStep | None = None

    def __repr__(self) -> str:
        return f"Launch({self.n}, {self.stem!r})"  # The environment may contain secrets.


class End(Struct, frozen=True, array_like=True, tag="end"):
    """Ends attempt `n`: TERM to all its processes, KILL after its grace. Ignored if `n` is
    unknown. Of several requests the one with the earliest TERM counts."""

    n: int
    #: Time between the creation of the file GRAMPUS_STOP and TERM.
    notice: int = 0


class EndRun(Struct, frozen=True, array_like=True, tag="end-run"):
    """Ends the processes that wait for further steps of a run."""

    run: str


class WatchStall(Struct, frozen=True, array_like=True, tag="watch-stall"):
    """Applies the deferred `Limits.stall` of attempt `n` from now on. Ignored if `n` does not run.
    A repeated request changes nothing."""

    n: int


class Recall(Struct, frozen=True, array_like=True, tag="recall"):
    """Returns launch `n` to the worker if it still waits for a slot: the warden answers `Ended`
    with the cause `unable`. Else it is ignored."""

    n: int


class KeepAliveConfirmed(Struct, frozen=True, array_like=True, tag="confirmed"):
    """A server has confirmed the keep-alive that the worker sent at `sent`, in ms of
    CLOCK_BOOTTIME. All leases count from that time. Attempts that were already fenced are ended all
    the same."""

    sent: int


class ExtendLeases(Struct, frozen=True, array_like=True, tag="extend"):
    """Gives running attempts longer leases, which the leader has committed. Attempts that were
    already fenced are ended all the same."""

    #: Number and lease in ms of each attempt.
    leases: list[tuple[int, int]]


class Shutdown(Struct, frozen=True, array_like=True, tag="shutdown"):
    """Ends all attempts with a grace of at most `grace`, reports each, and exits. Waiting launches
    never start."""

    grace: int


class EndsRecorded(Struct, frozen=True, array_like=True, tag="taken"):
    """The worker has recorded the ends of these attempts, so the warden may forget them."""

    numbers: list[int]


class KnownAttempt(Struct, frozen=True, array_like=True):
    """An attempt that the warden has: it waits, runs, or has ended and the worker has not recorded
    that."""

    n: int
    #: None if it does not run.
    slot: int | None
    #: 0 if it was not started or has ended.
    started: int
    #: Its `Ended` follows.
    ended: bool
    #: `started` in ms since boot; 0 if unknown.
    ticks: int = 0
    #: As in `Started`.
    shim: int = 0


class Ready(Struct, frozen=True, array_like=True, tag="ready"):
    """The first message of the warden on a connection: its instance and its attempts.

    All `Ended` that no worker has recorded follow immediately.
    """

    instance: str
    #: `pid-namespace`, `cgroup` or `subreaper`
    containment: str
    #: Number of slots with which it was started.
    slots: int
    running: list[KnownAttempt]
    #: How many endpoints it runs beside its slots.
    endpoints: int = 0
    #: The unused fields keep the positions of the others.
    unused_1: bool = True
    #: As in `protocol.Register`. The worker reports no higher number than the warden, because forks
    #: of the warden execute Python tasks.
    definitions: int = 0
    unused_2: bool = True
    #: How it limits attempts: `cgroup v2`, `cgroup v1` or `watched`; "" if it cannot.
    limits: str = ""
    #: The setting `cgroup` with which it was started.
    cgroup: str = ""
    #: Whether it knows `Launch.mounts`, and its shims have mounts of their own.
    takes_mounts: bool = False
    #: The copy of Grampus from which it runs; "" if it runs from the installation.
    release: str = ""
    unused_3: bool = False
    #: How it isolates teams (`isolation.walls`), or else why it can't.
    isolation: str = ""
    why_no_isolation: str = ""
    unused_4: bool = True


class KeptSecrets(Struct, frozen=True, array_like=True, tag="secrets"):
    """The values of secrets that attempt `n` got. Sent after `Ready` for all attempts with secrets
    that run, wait, or have ended and the worker has not recorded that: it masks their output."""

    n: int
    values: dict[str, str]

    def __repr__(self) -> str:
        return f"KeptSecrets({self.n}, {', '.join(self.values)})"


class Started(Struct, frozen=True, array_like=True, tag="started"):
    """Attempt `n` was started at `at`."""

    n: int
    slot: int
    at: int
    #: `at` in ms since boot.
    ticks: int = 0
    #: The process above all processes of the attempt; 0 if unknown.
    shim: int = 0


#: `Ended.error` of the attempts that a warden ends because it has got a signal.
STOPPED_BY_SIGNAL = "the warden was stopped by a signal"


class Ended(Struct, frozen=True, array_like=True, tag="ended"):
    """Attempt `n` is over and its containment is empty. Sent to each new worker until one has
    recorded it."""

    n: int
    at: int
    #: `exit`: the process ended by itself. `timeout`, `end`: the warden ended it, or it ended after
    #: TERM. `fenced`: the same, because no server confirmed its worker in time. `lost`: its shim
    #: died. With the other two it was not started, and `error` has the reason: `spawn` if the
    #: launch message is wrong, `unable` if this machine could not start it in repeated attempts.
    #: `memory`, `stall`: it has broken one of its `Limits`, and `error` says how.
    cause: Literal["exit", "timeout", "end", "fenced", "spawn", "lost", "unable", "memory", "stall"]
    #: Exit code, -signal, or None if it was not started or is lost.
    exit: int | None
    error: str
    #: Number of bytes written, including those that the cap removed.
    stdout: int
    stderr: int
    #: Whether it has an output. The bytes are in `small`, or else in the file `<stem>.output`.
    output: bool
    small: bytes | None = None
    #: `at` in ms since boot, and the duration of the attempt in ms, None if it was not started.
    ticks: int = 0
    took: int | None = None
    #: Whether stdout and stderr have got the stem of `LaunchSecrets.clean`.
    is_clean: bool = False
    #: The most memory that it has used, in bytes, and its processor time. `peak` is None if it was
    #: not measured: the attempt had no `Limits`, and was over within a second.
    peak: int | None = None
    cpu: int = 0
    #: The time in ms until its Python function was called, or 0 if that was short; and why it had
    #: to import its module.
    startup: int = 0
    cold_reason: str = ""
    #: For the cause `lost`: why no shim works on this machine, or "" if others do.
    fault: str = ""
    #: Whether its process came from a fork server.
    is_fork: bool = False
    #: Some of the files below `Launch.cwd` that background processes were writing when they were
    #: killed after a success.
    unfinished: tuple[bytes, ...] = ()
    #: The name of such a process that was neither a server nor a helper, or "".
    killed_job: str = ""
    #: For a task with `reuse: run`: the record, and what its process holds if that waits.
    process: ProcessUse | None = None
    kept: Memory | None = None

    @property
    def has_crashed(self) -> bool:
        return self.exit in (-SIGSEGV, -SIGBUS, -SIGILL, -SIGFPE, -SIGTRAP, -SIGABRT)

    @property
    def is_all_clean(self) -> bool:
        """True if an attempt with secrets has left no file that has to be masked."""
        return self.is_clean and not self.output


#: The limit of `ProcessExit.output`.
MAX_EXIT_OUTPUT = 256 * 1024


class ProcessExit(Struct, frozen=True, array_like=True, tag="process-exit"):
    """The process of a run has ended after its last step `n` was reported."""

    warnings: tuple[str, ...]
    output: bytes = b""
    run: str = ""
    n: int = 0
    #: The worker masks these values.
    secrets: dict[str, str] = {}

    def __repr__(self) -> str:
        return f"ProcessExit({self.n})"


class Stuck(Struct, frozen=True, array_like=True, tag="stuck"):
    """Processes of attempt `n` still exist after KILL, so its slot stays occupied. Repeated every
    10 s."""

    n: int
    pids: list[int]


class Trouble(Struct, frozen=True, array_like=True, tag="trouble"):
    """This machine cannot start attempts now; the warden tries again. An empty `why` means that it
    can."""

    why: str


WardenRequest = (
    Launch
    | End
    | Recall
    | EndsRecorded
    | KeepAliveConfirmed
    | ExtendLeases
    | Shutdown
    | WatchStall
    | EndRun
)
WardenNotice = Ready | KeptSecrets | Started | Ended | Stuck | Trouble | ProcessExit
