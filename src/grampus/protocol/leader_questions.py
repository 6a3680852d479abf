"""Requests that any server sends to the leader, because only the leader has the information or may
execute the request.
"""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta, Struct

from grampus.domain.cluster.member import Member

#: Limit of the workers in a `WorkersCutOff`, so that it fits into a frame.
MAX_CUT_OFF = 2_000


class ClusterRequest(Struct, frozen=True, array_like=True, tag="cluster-ask"):
    """Requests the members of the cluster, or a change of them. Answered by ClusterResponse."""

    #: `status`, `remove`, `replace`, `transfer` or `admit`.
    action: str
    name: str = ""
    #: The new member, for `admit`. For `replace`, the only member that may be meant.
    member: Member | None = None
    #: True if `remove` or `replace` may drop the last copies of stored files and logs.
    accepts_loss: bool = False


class ClusterResponse(Struct, frozen=True, array_like=True, tag="cluster-told"):
    """The state of the cluster after the request."""

    #: The cluster as JSON, in the format of `/api/v1/cluster`.
    body: bytes
    #: The encoded `Members`, for a server that was admitted.
    members: bytes = b""


class GetExplanation(Struct, frozen=True, array_like=True, tag="ask-explanation"):
    """Requests why a run or one of its tasks waits. Answered by ExplanationResponse."""

    run: str
    #: Name of the task; empty for the run as a whole.
    task: str


class ExplanationResponse(Struct, frozen=True, array_like=True, tag="explained"):
    """The answer to a GetExplanation."""

    #: `ledger.runs.reason_codes.Explanation` as msgpack; empty when there is no such run or task.
    explanation: bytes


class GetConnectedWorkers(Struct, frozen=True, array_like=True, tag="ask-presence"):
    """Requests the list of workers that are connected to the leader. Answered by
    ConnectedWorkersResponse."""

    #: Asks for `room` in place of the workers: a list of `domain.resources.room.Wish` as msgpack.
    wishes: bytes = b""


class ConnectedWorker(Struct, frozen=True, array_like=True):
    """The last reported load of a connected worker."""

    session: int
    cpu: int | None
    memory: int | None
    containment: str | None
    trouble: str
    #: Number of its attempts that do not end after KILL.
    stuck: int = 0
    #: When the leader last heard from it, in wall ms.
    heartbeat: int | None = None
    #: See `Register.definitions`.
    definitions: int = 0
    #: As in `Register`.
    isolation: str | None = None
    isolation_gap: str = ""
    route: str | None = None


class ConnectedWorkersResponse(Struct, frozen=True, array_like=True, tag="present"):
    """The answer to a GetConnectedWorkers."""

    workers: list[ConnectedWorker]
    #: `domain.resources.room.Room` as msgpack; empty if it was not asked for.
    room: bytes = b""


class GetClockStatus(Struct, frozen=True, array_like=True, tag="ask-clock"):
    """Requests why schedules are held back because of a doubtful clock. With `trust`, the leader
    trusts its clock from now on. Answered by ClockStatusResponse."""

    trust: bool = False


class ClockStatusResponse(Struct, frozen=True, array_like=True, tag="clock-told"):
    """The answer to a GetClockStatus."""

    #: Why the clock is, or was until this request, in doubt; "" if it is not.
    doubt: str


class WorkersCutOff(Struct, frozen=True, array_like=True, tag="cut-off"):
    """Reports workers that have just told a follower that they cannot reach the leader. Answered by
    TakeOver."""

    #: Raft id of the follower.
    server: int
    workers: Annotated[list[str], Meta(max_length=MAX_CUT_OFF)]
    #: True if the follower would lead instead.
    offers: bool
    #: True if the leader's port has accepted the connections of most of these workers.
    is_overloaded: bool = False


class TakeOver(Struct, frozen=True, array_like=True, tag="take-over"):
    """The answer to a WorkersCutOff."""

    #: The workers for whose sake the follower shall request the lead; empty if it shall not.
    workers: list[str]
