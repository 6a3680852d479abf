"""Selects the replica for a request, and makes the head that is sent to it.

The router reuses a plan for some seconds if a client sends the same headers again, so that most of
the work is done once. This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Generic

from grampus.gateway.core.answers import Answer
from grampus.gateway.core.concurrency import Limit, write_limit
from grampus.gateway.core.mount import Mount
from grampus.gateway.core.replica_selection import Connection, Group, Replica
from grampus.gateway.core.request import Request


class Plan(Generic[Connection]):
    __slots__ = (
        "_find_lines",
        "_group",
        "_lines",
        "_login",
        "_mount",
        "busy",
        "is_allowed",
        "is_pinned",
        "moved",
        "repeats",
        "replicas",
        "target",
    )  # fmt: skip

    def __init__(
        self,
        group: Group[Connection],
        login: str,
        find_lines: Callable[[Replica[Connection]], bytes],
        mount: Mount | None = None,
        moved: Answer | None = None,
    ) -> None:
        """`login` is that of the browser, or "". `find_lines` returns all lines of the head but the
        first one. `mount` is None at a relay, which changes no paths. `moved` is for relays only:
        an answer that tells the gateway that nothing has reached the attempt."""
        self._group = group
        self.replicas: Sequence[Replica[Connection]] = group.replicas
        self._login = login
        self._find_lines = find_lines
        self._lines: dict[Replica[Connection], bytes] = {}
        self._mount = mount
        self.moved = moved
        #: For relays only: the answer if the attempt has no room; None if it needs no place there.
        self.busy: Answer | None = None
        #: Returns False when the visitor has lost the right to an answer that is still open.
        self.is_allowed: Callable[[], bool] | None = None
        #: Replaces the target of the request, unless it is empty.
        self.target = b""
        #: True if the request names a revision, or a version of the model.
        self.is_pinned = False
        #: True if the service also allows repeats of requests that change something.
        self.repeats = group.replicas[0].view.repeat

    @property
    def is_current(self) -> bool:
        """True until the table of endpoints has changed."""
        return self._group.is_current

    @property
    def of_next_version(self) -> Sequence[Replica[Connection]]:
        """Replicas of the next version of an update in steps."""
        return [each for each in self._group.replicas if each.is_next]

    def has_live(self, now: float) -> bool:
        """Returns True if a replica of the live version can answer, during an update in steps."""
        return any(not (each.is_next or each.is_doubtful(now)) for each in self._group.replicas)

    @property
    def live_usual(self) -> float | None:
        """The p99 of the live version's response time in s; None if it is unknown. All replicas of
        a version have the same counts."""
        live = next((each for each in self._group.replicas if not each.is_next), None)
        return None if live is None else live.tally.usual

    def choose(
        self, now: float, refused: Sequence[Replica[Connection]] = ()
    ) -> Replica[Connection] | None:
        """Returns the replica that gets the request, or None if all have refused it."""
        return self._group.choose(self._login, now, refused)

    def needs_place(self, request: Request, replica: Replica[Connection]) -> bool:
        """Returns True if the request counts towards the limit of a replica. A WebSocket never
        does, and a model server answers a GET without computing."""
        if self.moved is not None:
            return self.busy is not None
        is_quick = request.method != b"POST" and replica.is_model_server and request.may_repeat
        return not (request.headers.upgrade or is_quick)

    def find_room(
        self, now: float, avoided: Sequence[Replica[Connection]], is_for_next: bool
    ) -> Replica[Connection] | None:
        """See `Group.find_room`. A model server keeps no sessions, so any replica suits a
        browser."""
        login = "" if self._group.replicas[0].is_model_server else self._login
        return self._group.find_room(login, now, avoided, is_for_next)

    def adapt(
        self, headers: list[tuple[bytes, bytes]], replica: Replica[Connection]
    ) -> list[tuple[bytes, bytes]]:
        """Returns the headers of this replica's answer, with the paths that the client needs."""
        return headers if self._mount is None else self._mount.adapt(headers, replica.view)

    def make_head(
        self,
        request: Request,
        replica: Replica[Connection],
        deadline: int | None = None,
        limit: Limit | None = None,
        id: bytes = b"",
    ) -> bytes:
        """Returns the head of the request for this replica. `deadline` is how long the client still
        waits, in ms. `limit` is for its relay."""
        lines = self._lines.get(replica)
        if lines is None:
            lines = self._lines[replica] = self._find_lines(replica)
        target = self.target or request.target
        if replica.view.strip_path and self._mount is not None:
            target = target[len(self._mount.prefix) :]
        if deadline is not None:
            lines = b"Grampus-Deadline: %d\r\n%b" % (deadline, lines)
        # A model server has no use for the ID, and is quicker if all heads are the same.
        if id and not (replica.is_model_server or request.headers.request_id):
            lines = b"X-Request-Id: %b\r\n%b" % (id, lines)
        if limit is not None:
            lines = write_limit(limit) + lines
        if request.length is None:
            return b"%b %b HTTP/1.1\r\n%b" % (request.method, target, lines)
        return b"%b %b HTTP/1.1\r\nContent-Length: %d\r\n%b" % (
            request.method, target, request.length, lines,
        )  # fmt: skip
