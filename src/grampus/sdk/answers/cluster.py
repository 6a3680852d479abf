"""Defines the answers about workers, servers, comparisons of ledgers, and join tokens."""

from __future__ import annotations

from datetime import datetime

from msgspec import Struct

from grampus.sdk.answers.resources import WorkerResources


class Worker(Struct, frozen=True, kw_only=True):
    """A worker of the cluster.

    `session`: id of its present worker session.
    `group`: the group of workers that it belongs to: tasks name one in their option `group`.
    `busy`: slots that are occupied by attempts.
    `state`: `LIVE`, or `ENDED` when its session is over.
    `since`: when its session began.
    `connected`: whether it is connected to the leader.
    `silent_since`: since when it is unreachable; None while it is reachable.
    `draining`: whether it gets no new attempts.
    `endpoints`: number of replicas of services and of interpreters that it runs, outside of slots.
    `cpu`: CPU load of its machine, in percent.
    `memory`: free memory of its machine, in bytes.
    `containment`: how it holds the processes of an attempt together: by a PID namespace, a cgroup
        or a subreaper. None while it is not connected.
    `isolation`: how well it can isolate teams. `isolation_gap`: what is missing, and the remedy.
    `isolation_on`: whether the cluster uses that level.
    `connection`: how it reaches the leader: "direct", or a text such as "through server b".
    `trouble`: why it cannot start attempts at present, or "".
    `stuck`: number of its attempts that cannot be killed and therefore keep their slots.
    `resources`: its GPUs, labels and bookings; None if they are not known.
    """

    session: int
    name: str
    group: str
    slots: int
    busy: int
    state: str
    since: datetime
    connected: bool = False
    silent_since: datetime | None = None
    draining: bool = False
    cpu: int | None = None
    memory: int | None = None
    containment: str | None = None
    trouble: str = ""
    stuck: int = 0
    endpoints: int = 0
    resources: WorkerResources | None = None
    isolation: str | None = None
    isolation_gap: str = ""
    isolation_on: bool | None = None
    connection: str | None = None


class IsolationInfo(Struct, frozen=True, kw_only=True):
    """Whether workers isolate teams.

    `mode`: `on`, `required` or `off`.
    `teams`: the patterns that have an author.
    `trusted`: the workflows without a team, each with the one that it would join, or "".
    `earlier`: those with an unfinished run that began without isolation.
    """

    mode: str
    teams: list[str]
    trusted: dict[str, str]
    earlier: list[str]


class ClusterMember(Struct, frozen=True, kw_only=True):
    """A server of the cluster.

    `role`: `voter`, `learner`, or `lost` until a new server has replaced it.
    `state`: `leads`, `follows`, `behind`, `silent`, `waits` or `unknown`.
    `behind`: number of log entries that it lacks; None when unknown.
    `complaint`: what is wrong with it, or "".
    `apply_version`: the newest apply version that it supports; 0 when it does not answer.
    `cpu`: CPU load of its machine in percent, over the last minute; None when unknown.
    `memory`: free memory of its machine in bytes; None when unknown.
    `lacks`: number of stored files that it still has to copy from other servers.
    `disk`: state of its disk, in ms. 0: it is fast enough. Below 2000: writes repeatedly take so
        long. From 2000 on: a write has been hanging for so long.
    `free_disk`: free disk space in bytes; None when unknown.
    `sync_ms`: median duration of recent syncs of its log; None when unknown.
    `clock_offset`: how many ms its clock is ahead of the majority's; None when unknown.
    `complete`: whether it has checked that it lacks no stored file that another server has.
    `copies_logs`: whether it has yet to hand over the only copies of some task logs.
    """

    name: str
    id: str
    address: str
    role: str
    state: str
    behind: int | None = None
    complaint: str = ""
    apply_version: int = 0
    cpu: int | None = None
    memory: int | None = None
    lacks: int = 0
    disk: int = 0
    free_disk: int | None = None
    sync_ms: float | None = None
    clock_offset: int | None = None
    complete: bool = True
    copies_logs: bool = False


class HealthCondition(Struct, frozen=True, kw_only=True):
    """Something that is wrong with the cluster.

    `kind`: what kind of problem it is, such as `server_down`.
    `subject`: the server, worker, group or schedule; empty for the whole cluster.
    `severity`: `error` or `warning`.
    `since`: when it began.
    `cause`, `remedy`: what was observed, and what to do about it.
    """

    kind: str
    subject: str
    severity: str
    since: datetime
    cause: str
    remedy: str


class ClusterInfo(Struct, frozen=True, kw_only=True):
    """The cluster, as the server that answers sees it.

    `cluster`: id of the cluster.
    `history`: id of its present history. Each recovery begins a new one.
    `server`: name of the server that answers.
    `leader`: name of the leader; None when there is none.
    `led`: for how many ms there has been this leader, or none.
    `term`: Raft's term.
    `commit`, `applied`: index of the newest committed entry of the log, and of the newest one that
        is applied.
    `can_lose`: how many further voters may fail while a majority stays complete. -1: there is no
        majority. None: unknown.
    `advice`: what to do, in sentences for people.
    `advice_kinds`: the items of `advice` that repeat a condition, each with its `kind`.
    `apply_version`: the apply version by which entries are applied at present.
    `held_back`: names of the servers that do not support the next apply version, while others do.
    `conditions`: what is wrong with the cluster, as from `health()`.
    `last_backup`: when the newest automatic backup was taken, or None.
    `scarce_files`, `lost_files`: number of stored files with too few copies, and with none. None:
        unknown.
    """

    cluster: str
    history: str
    server: str
    leader: str | None
    led: int
    term: int
    commit: int
    applied: int
    members: list[ClusterMember]
    can_lose: int | None
    advice: list[str]
    advice_kinds: dict[str, str] = {}
    apply_version: int = 0
    held_back: list[str] = []
    conditions: list[HealthCondition] = []
    last_backup: datetime | None = None
    scarce_files: int | None = None
    lost_files: int | None = None


class MissingFiles(Struct, frozen=True, kw_only=True):
    """Stored files that are missing.

    `owners`: what they belong to, such as `dataset sales`.
    """

    count: int = 0
    owners: list[str] = []


class FileCheck(Struct, frozen=True, kw_only=True):
    """The stored files that no server can supply.

    `lost`: every server has said that it lacks these.
    `unreachable`: only a server that doesn't respond may have these.
    """

    lost: MissingFiles
    unreachable: MissingFiles


class LedgerSum(Struct, frozen=True, kw_only=True):
    """The checksum of one server in a comparison of ledgers.

    `name`: name of the server.
    `state`: `same` as that of a majority, `differs`, `waits` (not reported yet), or `unclear`: no
        majority has the same.
    """

    name: str
    state: str
    sum: str = ""


class LedgerCheck(Struct, frozen=True, kw_only=True):
    """A comparison of the servers' ledgers at entry `index` of the log.

    `agreed`: the checksum of the majority, if there is one.
    """

    index: int
    agreed: str | None = None
    servers: list[LedgerSum]

    @property
    def complete(self) -> bool:
        """True when all servers have reported their checksum."""
        return all(each.state != "waits" for each in self.servers)


class JoinToken(Struct, frozen=True, kw_only=True):
    """A new token with which a node can join the cluster.

    `token`: the secret. It cannot be requested again.
    `role`: `server` or `worker`.
    """

    token: str
    role: str
    expires: datetime

    def __repr__(self) -> str:
        return f"JoinToken(role={self.role!r})"


class TokenLine(Struct, frozen=True, kw_only=True):
    """A join token without its secret.

    `role`: `server` or `worker`.
    `name`: name of the only node that may use it, or "" for any.
    `used`: when a node joined with it, or None.
    `used_by`: name of that node, or "".
    `reusable`: whether any number of workers can join with it.
    """

    id: str
    role: str
    name: str
    created: datetime
    expires: datetime
    used: datetime | None
    used_by: str
    group: str = ""
    reusable: bool = False


class Reservation(Struct, frozen=True, kw_only=True):
    """A group of workers that only the workflows and services of a pattern use."""

    group: str
    pattern: str
    author: str
    created: datetime


class Reservations(Struct, frozen=True, kw_only=True):
    """The result of `reserve_groups`. `notices`: what is left to do."""

    items: tuple[Reservation, ...]
    notices: tuple[str, ...] = ()
