"""Defines the answers about services and their replicas."""

from __future__ import annotations

from datetime import datetime
from typing import Any

from msgspec import Struct


class Replica(Struct, frozen=True, kw_only=True):
    """One process of a service.

    `run`: id of the run that it belongs to. `Client.logs` and `Client.explain` take it.
    `state`: STARTING, READY, UNHEALTHY, MOVING or STOPPING.
    `worker`: "" while it waits for a worker.
    `attempt`: number of its newest attempt, which is higher after each crash.
    `since`: since when it has its state.
    `reason`: why it is not READY, or what is wrong although it is.
    `down_since`: since when it is missing, also over several crashes. None while it answers.
    `model`: what it serves, such as "delay@3", or "".
    """

    run: str
    version: int
    state: str
    worker: str
    attempt: int
    created: datetime
    since: datetime
    reason: str = ""
    down_since: datetime | None = None
    model: str = ""


class ServiceUpdate(Struct, frozen=True, kw_only=True):
    """An update in steps.

    `step`: number of the present step, from 1. `steps`: the percentage of requests in each.
    `share`: the percentage of requests that the new version gets now.
    `since`: when the step began. `paused`: whether no next step follows by itself.
    """

    step: int
    steps: tuple[int, ...]
    share: int
    since: datetime
    paused: bool


class VersionTraffic(Struct, frozen=True, kw_only=True):
    """Requests to the replicas of one version of a service.

    `refused`: answers from 400 to 499. `failed`: answers from 500 on, and lost ones.
    `repeated`: requests that were sent again elsewhere. `waiting`: those without an answer yet.
    `p50_ms`, `p95_ms`, `p99_ms`: quantiles of the latency, with a precision of 20 %; None without
        answers.
    `model`: what this version serves, such as "delay@3", or "".
    """

    version: int
    requests: int
    refused: int
    failed: int
    repeated: int
    waiting: int
    p50_ms: float | None = None
    p99_ms: float | None = None
    p95_ms: float | None = None
    model: str = ""


class ServiceTraffic(Struct, frozen=True, kw_only=True):
    """How requests to a service went, at all servers together.

    `versions`: those of the last `seconds`. `step`: those since the present step of an update
        began.
    """

    seconds: int
    versions: tuple[VersionTraffic, ...]
    step: tuple[VersionTraffic, ...] = ()


class RolledBack(Struct, frozen=True, kw_only=True):
    """A rollback that was made. `change`: such as "churn@2 → churn@1"."""

    change: str
    at: datetime
    author: str


class RollbackPlan(Struct, frozen=True, kw_only=True):
    """What a rollback would do.

    `change`: such as "churn@2 → churn@1". `alias`: the alias that would go back too, or "".
    `problem`: why it would be refused, or "".
    """

    change: str
    alias: str
    problem: str


class ServiceInfo(Struct, frozen=True, kw_only=True):
    """A service, as it was when the server answered.

    `version`: the newest version. `live`: the one whose replicas answer; 0 before the first one
        does.
    `replicas`: how many are wanted. `ready`: how many answer.
    `updating`: whether replicas of the newest version are still starting. `failing`: whether they
        crash, so that the version before stays.
    `restarts`: how often processes of the present replicas have ended and were started again.
    `note`: what a user should know, such as "revision 4: 1 of 2 ready", or "".
    `url`: the address of the service at the server that answered, or None. `url_problem`: why it
        cannot be reached there, or "". `url_pending`: whether replicas are ready, but the gateway
        at `url` is still starting.
    `members`: its replicas, newest first.
    `definition`: its newest definition; None in a list of services.
    `model`, `live_model`: what `version` and `live` answer with, such as "delay@3"; "" without a
        model.
    `update`: None without an update in steps. `rejected`: why `version` was rejected, so that
        `live` stays; or "".
    `alias`: the alias that it follows, such as "delay@prod", or "". `alias_rejected`: not empty
        while that names a version which this service has rejected or rolled back.
    `scaling`: if it follows its load, its bounds and why it has this many replicas; otherwise "".
    `rolled_back`: the rollback that made `version`, or None. `rollback`: what the next one would
        do; None in a list of services.
    `errors`: "" unless its callers get errors, such as "12 of 60 requests failed".
    `probation`: while `live` is on probation, the version that it would be rolled back to; else 0.
    `preflight`: what the checks of `version` have found; empty in a list of services.
    """

    name: str
    version: int
    live: int
    replicas: int
    ready: int
    stopped: bool
    updating: bool
    failing: bool
    restarts: int
    note: str
    applied_at: datetime
    workers: tuple[str, ...]
    url: str | None = None
    url_problem: str = ""
    members: tuple[Replica, ...] = ()
    definition: dict[str, Any] | None = None
    update: ServiceUpdate | None = None
    rejected: str = ""
    model: str = ""
    live_model: str = ""
    alias: str = ""
    alias_rejected: str = ""
    rolled_back: RolledBack | None = None
    rollback: RollbackPlan | None = None
    url_pending: bool = False
    errors: str = ""
    probation: int = 0
    scaling: str = ""
    preflight: tuple[str, ...] = ()
    actions: tuple[str, ...] = ()

    @property
    def is_complete(self) -> bool:
        """Whether the service is as wanted: it is stopped, or enough replicas of the newest version
        answer."""
        return self.stopped or (not self.updating and self.ready >= self.replicas)


class ServiceEvent(Struct, frozen=True, kw_only=True):
    """A line of the story of a service.

    `run`: the replica that it is about; None for the whole service.
    """

    revision: int
    at: datetime
    run: str | None
    text: str
