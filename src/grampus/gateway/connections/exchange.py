"""Follows one request and its answer, and repeats the request if that is allowed.

A request that was sent is repeated only if it is a GET or HEAD, or if its service allows it, and
only while its answer has not begun. For all others it is unknown whether they had an effect.
`core/failures.py` has the rules.

An exchange is a single object, because there is one for every request. Its base classes find an
endpoint (`dispatch.py`) and count the outcome (`accounting.py`).
"""

from __future__ import annotations

from collections.abc import Callable

from grampus.domain.datasets.records import MAX_BODY_BYTES
from grampus.gateway.connections.accounting import LEFT, LOST
from grampus.gateway.connections.dispatch import PROBE_AFTER_S, Dispatch
from grampus.gateway.connections.kept_body import (
    LAST_CHUNK,
    chunk,
)
from grampus.gateway.core.answer_head import NO_MARKS
from grampus.gateway.core.answers import (
    no_response,
)
from grampus.gateway.core.concurrency import BUSY_FOR_S
from grampus.gateway.core.silence import MIN_LEFT_S, MIN_OVERDUE_S, is_overdue

#: Limit of the bytes of a body that wait for a connection to the endpoint. If it is exceeded,
#: nothing more is read from the client.
MAX_WAITING_BYTES = 64 * 1024
#: A client that leaves after this time in s has given up, if it was waiting in the queue or for a
#: model. Other services may keep requests open on purpose, as in long polling.
GIVEN_UP_S = 10.0


class Exchange(Dispatch):
    __slots__ = ()

    # The client connection calls these.

    @property
    def is_allowed(self) -> Callable[[], bool] | None:
        return None if self._plan is None else self._plan.is_allowed

    def on_body(self, data: bytes) -> None:
        if self._is_over:
            return
        if (sample := self.sample) is not None:
            sample.add_to_request(data)
        body = self._body
        if body is not None:
            body.add(data)
        if self.connection is not None:
            self.connection.transport.write(
                chunk(data) if self.request.headers.is_chunked else data
            )
            if body is not None and not body.reserve(self._carrier, len(data)):
                self._forget_body()
            return
        assert body is not None
        if not self._awaits_body:
            if body.size > MAX_WAITING_BYTES:
                self.client.block(True)
        elif not body.reserve(self._carrier, len(data)):
            self._awaits_body, self._is_body_long = False, True
            self.client.block(True)
            self.begin()

    def on_body_end(self) -> None:
        self.is_received = True
        if self.sample is not None and not self.has_begun:
            self._adopt_id(self.sample)
        if self.connection is not None and self.request.headers.is_chunked:
            self.connection.transport.write(LAST_CHUNK)
        if self._awaits_body:
            self._awaits_body = False
            self.begin()

    def on_client_lost(self) -> None:
        self._count(self._status if self.has_begun else LOST if self._has_given_up() else LEFT)
        self._status = self._status or 499
        self._end()
        if self.connection is not None:
            self._detach().transport.abort()

    def _has_given_up(self) -> bool:
        """Returns True if the client has left because the service took too long. The next version
        may be so slow that no client waits for its answers."""
        if self._is_overdue(MIN_LEFT_S):
            return True
        may_be_held = self.connection is not None and not self.connection.replica.view.model
        return self.is_received and not may_be_held and self.now() - self._arrived > GIVEN_UP_S

    # The connection to the endpoint calls these.

    def adapt(self, headers: list[tuple[bytes, bytes]]) -> list[tuple[bytes, bytes]]:
        assert self._plan is not None
        assert self.connection is not None
        return self._plan.adapt(headers, self.connection.replica)

    def on_answer_begins(self, status: int) -> None:
        assert self.connection is not None
        replica, now = self.connection.replica, self.now()
        replica.tally.add_beginning(now - self._sent_at)
        replica.heard = now
        self._status = status
        self.has_begun = True
        if now >= replica.recent.next_at and status == 200 and self.is_received:
            is_short = self._body is not None and self._body.size <= MAX_BODY_BYTES
            self._replayable = self._body if is_short else None
        self._forget_body()
        if not self.is_received:
            # The rest of the body would have to be read before the next request.
            self.closes_client = True

    def may_be_sent_again(self) -> bool:
        return self._body is not None

    @property
    def _is_repeatable(self) -> bool:
        return self._may_repeat and self._body is not None

    def is_answered_better(self, status: int) -> bool:
        if self.connection is None or not self.connection.replica.is_next:
            return False
        view = self.connection.replica.view
        if status < 500 and not (view.compares_answers and self._rate(status, view)):
            return False
        assert self._plan is not None
        has_tried = self._failures is not None and self._failures.avoids_next
        return self._is_repeatable and not has_tried and self._plan.has_live(self.now())

    def on_answered(self) -> None:
        if self.sample is not None:
            self.sample.is_complete = True
        connection = self.connection
        if connection is not None:
            self._count_answer(self._status, connection.replica.view)
            if self._replayable is not None:
                now, body = self.now(), self._replayable.encode(False, False)
                connection.replica.recent.add(now, self.request, body, now - self._sent_at)
            connection.replica.open -= 1
            if self.client.is_full:
                connection.transport.resume_reading()
        self._end()
        self.connection = None
        self._on_done(self)

    def on_refused(self) -> None:
        self._refuse(self._detach().replica)

    def on_busy(self) -> None:
        self._detach().replica.busy_until = self.now() + BUSY_FOR_S
        self._sends -= 1
        self._move(self.begin)

    def on_rejected(self, status: int) -> None:
        replica = self._detach().replica
        self._count_answer(status, replica.view)
        self.marks = NO_MARKS
        replica.tally.repeated += 1
        self._failed.avoids_next = True
        self._move(self.begin)

    def on_lost(self, reason: str) -> None:
        if self.connection is None:
            return
        replica = self._leave(LOST).replica
        # If the process of the replica has ended, its idle connections are lost too.
        for other in replica.idle:
            other.transport.close()
        replica.idle.clear()
        if self.has_begun:
            self._end()
            if self.request.headers.is_old:
                # For HTTP/1.0 a normal close marks the end of the answer, so a lost answer needs a
                # reset.
                self.client.abort()
            else:
                self.client.transport.close()
        elif self._plan is not None and self._plan.moved is not None:
            # This is a relay. The gateway decides whether the request is repeated.
            self._end()
            self.client.abort()
        elif self._failed.on_lost(replica) and self._is_repeatable:
            replica.tally.repeated += 1
            self._move(self.begin)
        else:
            self.answer(no_response(reason, self._sends if self._is_repeatable else None))

    def on_look(self) -> None:
        """Sends the request to the live version if the next one does not answer it."""
        connection = self.connection
        if connection and self._is_overdue(MIN_OVERDUE_S) and self.is_answered_better(LOST):
            self.on_rejected(LOST)
            connection.transport.abort()

    def _is_overdue(self, least: float) -> bool:
        """Returns True if the next version of an update has had the request for too long. `least`
        is in s."""
        waited = self.now() - self._sent_at
        if waited < least or self.connection is None or not self.connection.replica.is_next:
            return False
        return self._plan is not None and is_overdue(waited, self._plan.live_usual, least)

    def on_silent(self) -> None:
        failures = self._failures
        has_failed = failures is not None and (failures.lost or failures.avoids_next)
        if not self._is_repeatable or has_failed or self.connection is None:
            return
        assert self._plan is not None
        replica, now = self.connection.replica, self.now()
        other = self._plan.choose(now, (replica,))
        tally = replica.tally
        if other is None or other.is_doubtful(now):
            return
        if replica.leaving_limit.take(replica.open, now) or (
            tally.repeat_limit.take(tally.requests, now)
        ):
            connection = self.connection
            self.on_lost("it stood still")
            connection.transport.abort()

    def check_route(self) -> None:
        if self.connection is not None and not self.has_begun:
            since = max(self._sent_at, self.connection.replica.heard)
            if self.now() - since > PROBE_AFTER_S:
                self._probe(self.connection.replica)

    def on_cut_off(self, *, gives_up: bool) -> None:
        connection = self.connection
        if connection is None:
            return
        if self._is_repeatable:
            # The request is not the cause, so this does not count as one of its losses.
            replica = self._leave(LOST).replica
            replica.tally.repeated += 1
            connection.transport.abort()
            self._refuse(replica)
        elif gives_up:
            self.on_lost("its machine could not be reached")
            connection.transport.abort()

    def on_upgraded(self, answer: bytes, more: bytes) -> None:
        connection, self.connection = self.connection, None
        assert connection is not None
        self._count(self._status)
        self._end()
        replica, client = connection.replica, self.client
        client.write(answer + more)
        replica.tunnels += 1

        def on_end() -> None:
            replica.open -= 1
            replica.tunnels -= 1

        sent = client.leave()
        self._carrier.add_tunnel(client, connection, on_end).is_allowed = self.is_allowed
        if sent:
            connection.transport.write(sent)
