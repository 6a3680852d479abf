"""Messages with the numbers of requests to services and their outcomes, as gateways count them.

Each gateway counts from its start. Its server sends the counts to the leader, which adds the counts
of all servers. The ledger does not contain them.
"""

from __future__ import annotations

from msgspec import Struct

from grampus.domain.scalars.integers import Count


class VersionTraffic(Struct, frozen=True, array_like=True):
    """The requests that replicas of one version of a service got, since the gateway started.
    Version 0 has those that reached no replica."""

    service: str
    version: int
    #: Requests that were answered, or whose answer was lost.
    requests: Count = 0
    #: Of these, answers from 400 to 499.
    refused: Count = 0
    #: Of these, answers from 500 on, and those without an answer.
    failed: Count = 0
    #: Requests that a replica did not answer, and that the gateway sent again.
    repeated: Count = 0
    #: Requests that have no answer yet.
    waiting: Count = 0
    #: Number of requests by the time from arrival to last byte, see `domain.cluster.latency`.
    latency: dict[int, int] = {}
    #: Sum of these durations in ms.
    latency_ms: Count = 0
    #: Batches that a model has computed, and requests in them; 0 for other services.
    batches: Count = 0
    batched: Count = 0
    #: Requests whose caller left before the answer began, and that don't count as failed.
    left: Count = 0
    #: A model's answers by `domain.answer_quality.Quality`. They leave out requests that name a
    #: version, and second opinions.
    good: Count = 0
    empty: Count = 0
    non_finite: Count = 0
    invalid: Count = 0
    #: How many of the last three kinds the live version has handled instead.
    missed: Count = 0
    #: Requests that name a version, except those in `refused` and `left`; and how many failed.
    pinned: Count = 0
    pinned_failed: Count = 0
    #: How many of `good` and `empty` have each member of `domain.answer_quality.Filled`.
    filled: dict[int, int] = {}
    #: The answers to callers who name a model's version, by `Quality` and as in `filled`. They can
    #: raise an alert, but never reject a version.
    named: dict[int, int] = {}
    named_filled: dict[int, int] = {}

    @property
    def predictions(self) -> int:
        return self.good + self.empty + self.non_finite + self.invalid


class ServiceLoad(Struct, frozen=True, array_like=True):
    """The load of a service at one gateway, in the last second."""

    service: str
    #: Mean number of open and waiting requests. It is 0 only if there was no request at all.
    concurrent: float
    #: Replicas that have open requests from this gateway, or may get new ones.
    runs: tuple[str, ...] = ()


class IdleReplica(Struct, frozen=True, array_like=True):
    """A retiring replica whose requests from one gateway have ended."""

    run: str
    #: Since when it is retiring, as the ledger has it.
    since: int
    websockets: Count = 0


class Traffic(Struct, frozen=True, array_like=True, tag="traffic"):
    """Reports all counts of a server's gateway to the leader, about once a second while they
    change. Answered by TrafficCounted."""

    #: Id of one start of a gateway. The counts of a new id begin at 0.
    gateway: str
    versions: list[VersionTraffic]
    #: One for each service that follows its load.
    loads: list[ServiceLoad] = []
    server: str = ""
    idle: list[IdleReplica] = []


class TrafficCounted(Struct, frozen=True, array_like=True, tag="traffic-counted"):
    """The answer to a Traffic."""


class GetRecentRequests(Struct, frozen=True, array_like=True, tag="ask-recent-requests"):
    """Asks a server for the requests that its gateway keeps for a preflight. Answered by
    RecentRequests."""

    service: str


class RecentRequests(Struct, frozen=True, array_like=True, tag="recent-requests"):
    #: A list of `datasets.records.segments.Record`, encoded; b"" if no gateway runs.
    records: bytes


class GetTraffic(Struct, frozen=True, array_like=True, tag="ask-traffic"):
    """Requests the numbers of requests to a service and their outcomes. Answered by
    ServiceTraffic."""

    service: str
    #: Also requests the history of this many ms; 0 for none.
    span: int = 0


class TrafficPoint(Struct, frozen=True, array_like=True):
    """The requests to all versions of a service in one interval."""

    #: The interval began this many ms before the answer, and was counted for `length` ms.
    age: int
    length: int
    #: As in `VersionTraffic`.
    requests: Count
    refused: Count
    failed: Count
    #: Quantiles of the latency in ms; None without answers.
    p50: float | None
    p95: float | None


class TrafficHistory(Struct, frozen=True, array_like=True):
    #: Length of an interval, and for how long the leader has been counting, in ms.
    interval: int
    age: int
    #: Oldest first.
    points: list[TrafficPoint]


class ServiceTraffic(Struct, frozen=True, array_like=True, tag="traffic-told"):
    """The answer to a GetTraffic: the sums over all gateways, by version."""

    #: `recent` covers this many ms before the answer.
    window: int = 0
    recent: list[VersionTraffic] = []
    #: Requests since the present step of an update began.
    step: list[VersionTraffic] = []
    history: TrafficHistory | None = None
