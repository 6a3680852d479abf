"""Stores the table of endpoints, and selects the replica for a request.

A browser stays at one replica, because many programs keep its session in memory. The replica is
chosen by rendezvous hashing: when one comes or goes, only the browsers that belong to it move.
Programs get the replica with the fewest open requests. If replicas have a limit, a request takes a
*place* at one of them, or waits in the queue of the service.

During an update in steps, the next version gets a share of the browsers and of the requests of
programs. The version is selected before the replica. This module does no I/O.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Sequence
from itertools import count
from typing import Generic, TypeVar

from grampus.datasets.records.segments import Record
from grampus.domain.service import NO_VERSION
from grampus.gateway.core.recent_requests import NOT_KEPT, RecentRequests, room_for_each
from grampus.gateway.core.request_queue import RequestQueue
from grampus.gateway.core.request_target import INTERPRETER, Place
from grampus.gateway.core.silence import LeavingLimit
from grampus.gateway.core.tally import Counts, Tally
from grampus.ledger.services.queries.views import EndpointView

#: Time in s for which a replica that refused a connection is only used if there is no other one.
AVOIDED_FOR_S = 2.0
#: How long the counts of a version are kept after its last replica has gone, in s.
COUNTS_KEPT_S = 600.0
#: Fractional part of the golden ratio. Its multiples modulo 1 are spread evenly, and so is each
#: regular selection of them. So a client that alternates between two pages does not always get the
#: same version for one of them.
_GOLDEN = 0.6180339887498949

Connection = TypeVar("Connection")


class Replica(Generic[Connection]):
    """One attempt of a service that answers requests. The object stays the same when the table is
    replaced."""

    __slots__ = (
        "added", "avoided_until", "busy_until", "connecting", "has_announced", "heard", "idle",
        "is_cut_off", "is_gone", "is_model_server", "is_next", "is_silent", "leaving_limit",
        "limit", "needs_watch", "open", "queue", "recent", "taken", "tally", "tunnels", "used",
        "view",
    )  # fmt: skip

    def __init__(self, view: EndpointView) -> None:
        self.view = view
        #: True if it runs the next version of an update in steps.
        self.is_next = view.share is not None
        #: Counts its requests, together with those of all replicas of this version.
        self.tally = Tally()
        #: Header lines that are added to each request for it.
        self.added = b""
        #: True when the table does not have it any more. Open requests continue.
        self.is_gone = False
        #: Number of requests that were sent and are not answered yet.
        self.open = 0
        #: How many of these are WebSockets.
        self.tunnels = 0
        #: Its number of places, or 0 if it is unlimited, and how many are taken. A model server
        #: gets one request at a time until it has announced its concurrency.
        self.limit = view.concurrency or int(view.is_model_server)
        self.taken = 0
        self.has_announced = False
        #: Until this time in s, requests of other gateways probably fill its places.
        self.busy_until = 0.0
        #: Where the requests of its service wait. All replicas of a service share it.
        self.queue = RequestQueue(view.workflow)
        #: All replicas of a service share these too.
        self.recent = NOT_KEPT
        #: Number of requests that wait for a connection to it.
        self.connecting = 0
        #: When the last request was sent, and when the last answer began, in s.
        self.used = self.heard = 0.0
        #: True if it has open requests and does not respond. Only replicas of models are watched
        #: for that, because other services may not respond while they compute.
        self.is_silent = False
        #: True while the gateway cannot reach its machine. It gets no requests then.
        self.is_cut_off = False
        self.needs_watch = self.is_model_server = view.is_model_server
        self.leaving_limit = LeavingLimit()
        #: Idle connections, the most recently used one last.
        self.idle: list[Connection] = []
        #: Until this time in s the others are preferred, because it has refused a connection.
        self.avoided_until = 0.0

    def has_room(self) -> bool:
        return not self.limit or self.taken < self.limit

    def offer_room(self) -> None:
        """Gives its free places to waiting requests."""
        if self.queue.waiting:
            self.queue.wake(self.has_room)

    def on_announced(self, concurrency: int) -> None:
        """Adopts the concurrency that a model server has announced, unless the user has set one.
        0 means no limit only if it has never announced one, because a relay may have answered."""
        if concurrency:
            self.has_announced = True
        elif self.has_announced:
            return
        view = self.view
        if concurrency != self.limit and view.is_model_server and not view.concurrency:
            self.limit = concurrency
            self.offer_room()

    def set_view(self, view: EndpointView) -> None:
        if view.concurrency != self.view.concurrency:
            self.limit = view.concurrency or int(view.is_model_server)
        self.view, self.is_next = view, view.share is not None

    def is_doubtful(self, now: float) -> bool:
        """Returns True if other replicas should be tried first."""
        return (
            self.avoided_until > now or self.view.unreachable or self.is_silent or self.is_cut_off
        )


class Group(Generic[Connection]):
    """The replicas of a service, or one interpreter."""

    __slots__ = ("_orders", "_share", "_turns", "is_current", "replicas")

    def __init__(
        self, replicas: Sequence[Replica[Connection]], turns: Iterator[int] | None = None
    ) -> None:
        """`replicas` is not empty. `turns` numbers the requests of programs, by which the version
        is selected."""
        self.replicas = replicas
        #: False after the table was replaced.
        self.is_current = True
        shares = [each.view.share for each in replicas if each.view.share is not None]
        #: Percentage of requests for the next version; None if all replicas are equal.
        self._share = shares[0] if 0 < len(shares) < len(replicas) and shares[0] < 100 else None
        if shares and any(each.view.is_standby for each in replicas):
            self._share = 100
        self._turns = turns or count()
        #: Replicas in order of rank for each login, as a cache. A changed table makes new groups.
        self._orders: dict[str, Sequence[Replica[Connection]]] = {}

    @property
    def token_number(self) -> int:
        return self.replicas[0].view.token_number

    def choose(
        self, login: str, now: float, refused: Sequence[Replica[Connection]] = ()
    ) -> Replica[Connection] | None:
        """Returns the replica that gets a request, or None if all have refused it. `login` is that
        of a browser, or "" for a program."""
        if len(self.replicas) == 1:
            return None if refused and self.replicas[0] in refused else self.replicas[0]
        if login:
            left = [each for each in self._order(login) if each not in refused]
            return min(left, key=lambda each: each.is_doubtful(now), default=None)
        share = self._share
        gets_next = share is not None and next(self._turns) * _GOLDEN % 1 * 100 < share
        return min(
            (each for each in self.replicas if each not in refused),
            key=lambda each: (
                each.is_doubtful(now),
                share is not None and each.is_next is not gets_next,
                each.open,
                each.used,
            ),
            default=None,
        )

    def find_room(
        self, login: str, now: float, avoided: Sequence[Replica[Connection]], is_for_next: bool
    ) -> Replica[Connection] | None:
        """Returns a replica with a free place, or None if the request has to wait.

        It waits rather than go to a doubtful replica, or beyond the share of the next version. The
        live version may take any request, so that a slow next version holds up none."""
        if login:
            own = self.choose(login, now, avoided)
            return own if own is not None and own.has_room() else None
        usable = [each for each in self.replicas if each not in avoided]
        usable = [each for each in usable if not each.is_doubtful(now)] or usable
        has_share = self._share is not None
        if self._share == 100:  # A standby only gets what the others have failed on.
            usable = [each for each in usable if each.is_next] or usable
        elif has_share and not is_for_next:
            usable = [each for each in usable if not each.is_next] or usable
        return min(
            (each for each in usable if each.has_room()),
            key=lambda each: (
                each.busy_until > now,
                has_share and each.is_next is not is_for_next,
                each.taken,
                each.used,
            ),
            default=None,
        )

    def _order(self, login: str) -> Sequence[Replica[Connection]]:
        """Returns all replicas in order of rank for this browser. The first one gets its
        requests."""
        order = self._orders.get(login)
        if order is None:
            if len(self._orders) >= 1024:
                self._orders.clear()
            share = self._share
            gets_next = share is not None and int.from_bytes(_rank(login, "")) % 100 < share

            def rank(each: Replica[Connection]) -> tuple[bool, bytes]:
                is_other = share is not None and each.is_next is not gets_next
                return is_other, _rank(login, each.view.run)

            order = self._orders[login] = sorted(self.replicas, key=rank)
        return order


class EndpointTable(Generic[Connection]):
    def __init__(self) -> None:
        self._replicas: dict[tuple[str, int], Replica[Connection]] = {}
        #: Groups by (service, None) and by (service, version of its model); those of interpreters
        #: by their id.
        self._groups: dict[tuple[str, int | None], Group[Connection]] = {}
        self._interpreters: dict[str, Group[Connection]] = {}
        self._revisions: dict[tuple[str, int], Group[Connection]] = {}
        #: Counts by (service, version).
        self._tallies: dict[tuple[str, int], Tally] = {}
        self._turns = count()
        self.queues: dict[str, RequestQueue] = {}
        #: By service and the number of its token, which no later service of that name has.
        self._recent: dict[tuple[str, int], RecentRequests] = {}
        #: Replicas that have left the table, until their requests have ended.
        self._gone: list[Replica[Connection]] = []

    def replace(
        self, views: Iterable[EndpointView], now: float = 0, services: Iterable[str] = ()
    ) -> list[Replica[Connection]]:
        """Replaces the content of the table. Returns the replicas that are gone. `now` is in s.
        `services` also names those without a replica."""
        for earlier in (self._groups, self._revisions, self._interpreters):
            for group in earlier.values():
                group.is_current = False
        old, self._replicas = self._replicas, {}
        groups: dict[tuple[str, int | None], list[Replica[Connection]]] = {}
        interpreters: dict[str, list[Replica[Connection]]] = {}
        revisions: dict[tuple[str, int], list[Replica[Connection]]] = {}
        held: dict[tuple[str, int | None], list[Replica[Connection]]] = {}
        for view in views:
            key = (view.run, view.token)
            replica = old.pop(key, None) or Replica(view)
            replica.set_view(view)
            replica.tally = self._tally(view)
            self._replicas[key] = replica
            if view.workflow == INTERPRETER or view.workflow.startswith(f"{INTERPRETER}."):
                interpreters.setdefault(view.name.lower(), []).append(replica)
                continue
            revisions.setdefault((view.workflow, view.version), []).append(replica)
            if view.is_held:
                if view.model:
                    held.setdefault((view.workflow, view.model), []).append(replica)
                continue
            groups.setdefault((view.workflow, None), []).append(replica)
            if view.model and not view.is_standby:
                groups.setdefault((view.workflow, view.model), []).append(replica)
        self._groups = {name: Group(found, self._turns) for name, found in (held | groups).items()}
        self._revisions = {name: Group(found) for name, found in revisions.items()}
        self._interpreters = {name: Group(found) for name, found in interpreters.items()}
        for replica in old.values():
            replica.is_gone = True
        self._gone = [each for each in (*self._gone, *old.values()) if each.open or each.connecting]
        self._replace_queues([*services, *self.services])
        self._replace_recent()
        self._forget_counts(now)
        return list(old.values())

    def _replace_recent(self) -> None:
        """A service keeps its requests while it has no replica."""
        answering = {each.view.workflow for each in self}
        idle = [key for key in self._recent if key[0] in self.queues and key[0] not in answering]
        keys = {
            each: (each.view.workflow, each.view.token_number)
            for each in self
            if each.view.is_replayed
        }
        kept = {*idle, *keys.values()}
        room = room_for_each(len(kept))
        self._recent = {key: self._recent.get(key) or RecentRequests(room) for key in kept}
        for recent in self._recent.values():
            recent.shrink(room)
        for replica in self:
            replica.recent = self._recent[keys[replica]] if replica in keys else NOT_KEPT

    def recent_requests(self, service: str) -> list[Record]:
        found = (recent for (name, _), recent in self._recent.items() if name == service)
        return next(found, NOT_KEPT).read()

    def _replace_queues(self, services: Iterable[str]) -> None:
        before = self.queues
        self.queues = {name: queue for name, queue in before.items() if queue.waiting}
        for name in services:
            self.queues[name] = before[name] if name in before else RequestQueue(name)
        for replica in self:
            replica.queue = self.queues.get(replica.view.workflow, replica.queue)

    def count_websockets(self, run: str) -> int | None:
        """Returns how many WebSockets a replica that has left the table still has. Returns None if
        it has other requests too, or can get new ones."""
        if any(each.view.run == run for each in self):
            return None
        gone = [each for each in self._gone if each.view.run == run]
        if any(each.connecting or each.open > each.tunnels for each in gone):
            return None
        return sum(each.tunnels for each in gone)

    def count_anew(self) -> None:
        """Removes all counts. `replace` has to be called next, to give the replicas new ones."""
        self._tallies.clear()
        for queue in self.queues.values():
            queue.tally = Tally()

    def _tally(self, view: EndpointView) -> Tally:
        return self._tallies.setdefault((view.workflow, view.version), Tally())

    def _forget_counts(self, now: float) -> None:
        present = {(each.view.workflow, each.view.version) for each in (*self, *self._gone)}
        for key, tally in list(self._tallies.items()):
            if key in present:
                tally.gone_since = None
            elif tally.gone_since is None:
                tally.gone_since = now
            elif now - tally.gone_since > COUNTS_KEPT_S:
                del self._tallies[key]

    def counts(self) -> list[Counts]:
        """Returns the counts of the requests to each version, also before its first one: metrics
        have to begin at 0. Requests that have reached no replica count for `NO_VERSION`."""
        waiting = dict.fromkeys(self._tallies, 0)
        for replica in (*self, *self._gone):
            if (key := (replica.view.workflow, replica.view.version)) in waiting:
                waiting[key] += replica.open
        counts = [tally.read(*key, waiting[key]) for key, tally in self._tallies.items()]
        for name, queue in self.queues.items():
            if queue.waiting or queue.tally.requests:
                counts.append(queue.tally.read(name, NO_VERSION, len(queue.waiting)))
        return counts

    def __iter__(self) -> Iterator[Replica[Connection]]:
        return iter(self._replicas.values())

    @property
    def services(self) -> list[str]:
        """Names of the services that answer, sorted."""
        return sorted(name for name, model in self._groups if model is None)

    @property
    def models(self) -> list[tuple[str, int]]:
        """Names of the model services that answer, with each version of their models, sorted."""
        return sorted((name, model) for name, model in self._groups if model is not None)

    def service(self, name: str) -> Group[Connection] | None:
        return self._groups.get((name, None))

    def revision(self, service: str, revision: int) -> Group[Connection] | None:
        return self._revisions.get((service, revision))

    def any_revision(self, service: str) -> Group[Connection] | None:
        """Like `service`, but also finds one whose replicas are all held back."""
        found = (group for (name, _), group in self._revisions.items() if name == service)
        return self.service(service) or next(found, None)

    def find(self, place: Place) -> Group[Connection] | None:
        """Returns the endpoints at a place, or None if none answers."""
        if place.interpreter and (found := self._interpreters.get(place.interpreter)):
            return found
        return self._groups.get((place.service, place.model))


def _rank(login: str, run: str) -> bytes:
    return hashlib.blake2b(f"{login} {run}".encode(), digest_size=8).digest()
