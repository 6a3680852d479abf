"""Handles one request of a client: sends it to an endpoint, and repeats it if that is allowed.

A request that was sent is repeated only if it is a GET or HEAD, or if its service allows it, and
only while its answer has not begun. For all others it is unknown whether they had an effect.
`core/failures.py` has the rules.

Each request is counted when it ends, with the time since its arrival. One that is sent again also
counts as a failure of the replica that didn't answer it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

from msgspec.structs import replace

from grampus.gateway.connections.carrier import Carrier, EndpointReplica
from grampus.gateway.connections.endpoint_connection import EndpointConnection
from grampus.gateway.connections.interfaces import Client
from grampus.gateway.connections.kept_body import (
    LAST_CHUNK,
    MAX_KEPT_BODY_BYTES,
    NO_BODY,
    SHORT_BODY_BYTES,
    KeptBody,
    chunk,
)
from grampus.gateway.connections.queue_entry import QueueEntry
from grampus.gateway.core.answers import (
    Answer,
    encode,
    no_response,
    no_room,
    too_late,
    too_many_waiting,
    unavailable,
)
from grampus.gateway.core.concurrency import BUSY_FOR_S, Limit
from grampus.gateway.core.failures import Failures
from grampus.gateway.core.plan import Plan
from grampus.gateway.core.replica_selection import AVOIDED_FOR_S
from grampus.gateway.core.request import Request
from grampus.gateway.core.request_queue import MAX_WAIT_S
from grampus.gateway.core.silence import MIN_LEFT_S, MIN_OVERDUE_S, is_overdue
from grampus.gateway.core.tally import Tally

#: Interval in s at which a request that waits for a replica tries again.
LOOK_INTERVAL_S = 0.2
#: Limit of the bytes of a body that wait for a connection to the endpoint. If it is exceeded,
#: nothing more is read from the client.
MAX_WAITING_BYTES = 64 * 1024
#: Servers close idle connections after some seconds. A request that cannot be repeated only uses a
#: connection that was idle for less than this, in s, so that it is not lost when the server closes
#: it.
FRESH_S = 1.0
#: If a connection or an answer takes this long, in s, the replica is probed.
PROBE_AFTER_S = 0.5
#: Statuses by which the tally counts requests without an answer: the client has left, or the
#: replica was lost.
LEFT, LOST = 0, 502
#: The status with which a bug of Grampus is counted: as an error, but not as one of the version.
_NOT_FAILED = 400
#: A client that leaves after this time in s has given up, if it was waiting in the queue or for a
#: model. Other services may keep requests open on purpose, as in long polling.
GIVEN_UP_S = 10.0


class Exchange:
    __slots__ = (
        "_arrived", "_awaits_body", "_body", "_carrier", "_deadline", "_entry", "_failures",
        "_is_body_long", "_is_continued", "_is_for_next", "_is_over", "_may_repeat", "_on_done",
        "_place", "_plan", "_sends", "_sent_at", "_status", "_tally", "_timer", "_waits_until",
        "client", "closes_client", "connection", "has_begun", "is_own_fault", "is_received",
        "may_be_sent_back", "now", "request",
    )  # fmt: skip

    def __init__(
        self,
        client: Client,
        carrier: Carrier,
        request: Request,
        on_done: Callable[[Exchange], None],
    ) -> None:
        """`on_done` is called when the answer was sent completely."""
        self.client = client
        self._on_done = on_done
        self.request = request
        self.now = carrier.now
        self._arrived = self.now()
        self._status = 0
        #: Where the request counts when it ends; None if it isn't one to a service.
        self._tally: Tally | None = None
        #: True when the whole request has arrived.
        self.is_received = not request.has_body
        #: True if the connection of the client is closed after the answer.
        self.closes_client = not request.headers.keeps_alive
        self.connection: EndpointConnection | None = None
        self._carrier = carrier
        self._plan: Plan[EndpointConnection] | None = None
        #: None if the request can no longer be sent again.
        self._body: KeptBody | None = NO_BODY if self.is_received else KeptBody()
        self._sends = 0
        self._sent_at = 0.0
        self._may_repeat = False
        self._waits_until: float | None = None
        #: None until it has to wait in the queue of its service.
        self._entry: QueueEntry | None = None
        #: The replica at which it has one of a limited number of places.
        self._place: EndpointReplica | None = None
        #: Whether it belongs to the share of the next version; None until it needs a place.
        self._is_for_next: bool | None = None
        #: It takes no place before its body has arrived, unless that is too long to be kept.
        self._awaits_body = self._is_body_long = False
        #: True after `100 Continue` was sent.
        self._is_continued = False
        self.may_be_sent_back = False
        #: None while there was no failure.
        self._failures: Failures[EndpointConnection] | None = None
        #: True after a part of the answer was sent.
        self.has_begun = False
        #: True if the endpoint has answered that Grampus has failed, and its model hasn't.
        self.is_own_fault = False
        self._is_over = False
        #: Time of the event loop until which the client waits, in s, and the timer for it; 0 if the
        #: request has no deadline.
        self._deadline = 0.0
        self._timer: asyncio.TimerHandle | None = None
        if request.headers.deadline is not None:
            self._deadline = self.now() + request.headers.deadline / 1000

    def begin(self) -> None:
        """Asks the router how to handle the request, and does it. It is called again when an
        endpoint was lost, because the table of endpoints may have changed since."""
        if self._deadline and self._timer is None:
            self._timer = self._carrier.call_at(self._deadline, self._on_deadline)
        decision = self._carrier.plan(self.request, self.client)
        if isinstance(decision, Plan):
            self._plan = decision
            self._may_repeat = decision.repeats or self.request.may_repeat
            self._try_next()
        elif isinstance(decision, Answer):
            self._answer_or_wait(decision)
        else:
            self._leave_queue()
            self._carrier.start(self._answer_later(decision))

    def _answer_or_wait(self, answer: Answer) -> None:
        """Sends the answer, unless the cause is temporary. Then it tries again, until the time for
        waiting has passed."""
        if answer.queue is not None:
            self._tally = answer.queue.tally
        if answer.patience:
            self._wait_in_queue(answer)
            return
        if self._waits_until is None:
            self._waits_until = self.now() + self._carrier.patience
        if answer.is_passing and self.now() < self._waits_until:
            self._look_later()
        else:
            self.answer(answer)

    def _wait_in_queue(self, otherwise: Answer) -> None:
        assert otherwise.queue is not None
        if self._entry is None:
            self._entry = QueueEntry(self._carrier, self.client, self.begin)
        if self._entry.has_waited(otherwise.patience):
            self.answer(otherwise)
        elif not self._entry.enter(otherwise.queue, otherwise.patience):
            is_relay = self._plan is not None and self._plan.moved is not None
            self.answer(otherwise if is_relay else too_many_waiting(otherwise.queue.service))

    def _leave_queue(self) -> None:
        if self._entry is not None:
            self._entry.leave()

    def _look_later(self) -> None:
        self._leave_queue()
        self._carrier.start(self._look_again())

    async def _look_again(self) -> None:
        await asyncio.sleep(LOOK_INTERVAL_S)
        if not self._is_over:
            if self._failures is not None:
                self._failures.refused = ()
            self.begin()

    async def _answer_later(self, decision: Coroutine[Any, Any, Answer | None]) -> None:
        answer = await decision
        if self._is_over:
            return
        if answer is None:
            self.begin()
        else:
            self.answer(answer)

    # The client connection calls these.

    @property
    def is_allowed(self) -> Callable[[], bool] | None:
        return None if self._plan is None else self._plan.is_allowed

    def on_body(self, data: bytes) -> None:
        if self._is_over:
            return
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

    def _forget_body(self) -> None:
        body, self._body = self._body, None
        if body is not None and body.reserved:
            body.release(self._carrier)

    def on_body_end(self) -> None:
        self.is_received = True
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
        self._forget_body()
        if not self.is_received:
            # The rest of the body would have to be read before the next request.
            self.closes_client = True

    def may_be_sent_again(self) -> bool:
        return self._body is not None

    @property
    def _is_repeatable(self) -> bool:
        return self._may_repeat and self._body is not None

    def is_answered_better(self) -> bool:
        if self.connection is None or not self.connection.replica.is_next:
            return False
        assert self._plan is not None
        has_tried = self._failures is not None and self._failures.avoids_next
        return self._is_repeatable and not has_tried and self._plan.has_live(self.now())

    def on_answered(self) -> None:
        self._count(_NOT_FAILED if self.is_own_fault else self._status)
        connection = self.connection
        if connection is not None:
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

    def on_rejected(self) -> None:
        replica = self._leave(_NOT_FAILED if self.is_own_fault else LOST).replica
        self.is_own_fault = False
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
        if connection is not None and self._is_overdue(MIN_OVERDUE_S) and self.is_answered_better():
            self.on_rejected()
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

    def _probe(self, replica: EndpointReplica) -> None:
        assert self._plan is not None
        self._carrier.probe(replica, self._plan.replicas)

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

    # Finding an endpoint.

    @property
    def _failed(self) -> Failures[EndpointConnection]:
        if self._failures is None:
            self._failures = Failures()
        return self._failures

    def _try_next(self) -> None:
        plan, failures, now = self._plan, self._failures, self.now()
        assert plan is not None
        self._tally = plan.replicas[0].queue.tally
        replica = plan.choose(now) if failures is None else failures.choose(plan, now)
        if replica is None and plan.moved is not None:
            self.answer(plan.moved)
            return
        if replica is not None and replica.is_cut_off:
            self._failed.refused += tuple(each for each in plan.replicas if each.is_cut_off)
            self._try_next()
            return
        if replica is None and all(each.is_cut_off for each in plan.replicas):
            text = "This server cannot reach the machines of its replicas. Try another server."
            self.answer(unavailable("The service cannot be reached", text))
            return
        if replica is None:
            text = "None of its replicas accepts a connection. Try again in a moment."
            answer = unavailable("The service is not responding", text)
            self._answer_or_wait(replace(answer, is_passing=True))
            return
        if failures is not None and failures.must_wait(replica):
            self._look_later()
            return
        if replica.limit or self._entry is not None:
            replica = self._take_place(plan, replica, now)
            if replica is None:
                return
            self._leave_queue()
        # After a lost connection only a new one shows whether a replica is alive, because several
        # replicas may end at the same moment.
        while replica.idle and not (failures and failures.lost):
            connection = replica.idle.pop()
            if not connection.transport.is_closing():
                if self._may_repeat or now - connection.idle_since < FRESH_S:
                    self._send(connection, now)
                    return
                connection.transport.close()
        # The task starts later, and by then the replica may have left the table as an idle one.
        replica.connecting += 1
        self._carrier.start(self._connect(replica))

    def _take_place(
        self, plan: Plan[EndpointConnection], chosen: EndpointReplica, now: float
    ) -> EndpointReplica | None:
        """Returns the replica that gets the request: `chosen`, or another one with room. Returns
        None if the request waits, or was answered."""
        if not plan.needs_place(self.request, chosen):
            return chosen
        if chosen.limit and self._await_body():
            return None
        replica: EndpointReplica | None = chosen
        if self._is_for_next is None:
            self._is_for_next = chosen.is_next
        if self._entry is not None or chosen.busy_until > now or not chosen.has_room():
            avoided = () if self._failures is None else self._failures.avoided_beside(chosen, plan)
            replica = plan.find_room(now, avoided, self._is_for_next)
        if replica is None:
            self._wait_in_queue(plan.busy or no_room(chosen.queue))
        elif replica.limit:
            replica.taken += 1
            self._place = replica
        return replica

    def _await_body(self) -> bool:
        """Returns True if the body has to arrive first. Otherwise a slow upload would hold a place,
        and the gateway wouldn't notice that a waiting client has left."""
        is_long = self._is_body_long or (self.request.length or 0) > MAX_KEPT_BODY_BYTES
        if self.is_received or is_long:
            return False
        self._leave_queue()
        self._awaits_body = True
        self._ask_for_body()
        return True

    def _ask_for_body(self) -> None:
        if self.request.headers.expects and not (self.is_received or self._is_continued):
            self._is_continued = True
            self.client.write(b"HTTP/1.1 100 Continue\r\n\r\n")
        self.client.block(False)

    def _move(self, look: Callable[[], None] | None = None) -> None:
        """Frees its place. It gets to `look` for a new one before the waiting requests do."""
        place, self._place = self._place, None
        if place is not None:
            place.taken -= 1
        if look is not None:
            look()
        if place is not None:
            place.offer_room()

    async def _connect(self, replica: EndpointReplica) -> None:
        slow = self._carrier.call_at(self.now() + PROBE_AFTER_S, lambda: self._probe(replica))
        try:
            if self._failures is not None and self._failures.lost and replica.is_model_server:
                # Several replicas can end for the same reason, and they accept connections until
                # their process is gone.
                await self._carrier.check(replica)
            connection = await self._carrier.connect(replica)
        except OSError:
            replica.avoided_until = self.now() + AVOIDED_FOR_S
            self._probe(replica)
            if not self._is_over:
                self._refuse(replica)
            return
        finally:
            slow.cancel()
            replica.connecting -= 1
        if self._is_over:
            connection.transport.close()
        else:
            self._send(connection, self.now())

    def _refuse(self, replica: EndpointReplica) -> None:
        """Sends the request to another replica. `replica` has received nothing of it."""
        self._failed.refused += (replica,)
        if self._plan is not None and self._plan.moved is None and not self._plan.is_current:
            # The other replicas of this plan may be about to stop.
            self._move(self.begin)
        else:
            self._move(self._try_next)

    def _send(self, connection: EndpointConnection, now: float) -> None:
        assert self._plan is not None
        assert self._body is not None
        self.connection, connection.exchange = connection, self
        replica, request = connection.replica, self.request
        replica.open += 1
        self._tally = replica.tally
        replica.used = self._sent_at = now
        self._sends += 1
        if replica.needs_watch:
            self._carrier.watch(replica)
        left = max(int((self._deadline - now) * 1000), 0) if self._deadline else None
        limit = self._limit_at(replica, now) if self._place and replica.view.relay else None
        self.may_be_sent_back = limit is not None and self.is_received
        data = self._plan.make_head(request, replica, left, limit)
        if request.has_body:
            data += self._body.encode(request.headers.is_chunked, self.is_received)
            self._ask_for_body()
        connection.transport.write(data)
        if self.client.is_full:
            # The client has not read an earlier answer yet.
            connection.transport.pause_reading()
        if not self._may_repeat and not replica.view.relay:
            # With a relay the body is kept, because a relay may answer that nothing has reached the
            # service.
            self._forget_body()

    def _limit_at(self, replica: EndpointReplica, now: float) -> Limit:
        """Returns the limit for a relay. A request first tries the replicas that may be free, and
        then waits briefly at a busy one. A long one stays, because resending it costs too much."""
        assert self._body is not None
        if not self.is_received or self._body.size > SHORT_BODY_BYTES:
            return Limit(replica.limit, MAX_WAIT_S)
        return Limit(replica.limit, BUSY_FOR_S if replica.busy_until > now else 0)

    def _detach(self) -> EndpointConnection:
        """Detaches the request from its connection, and returns the connection."""
        connection, self.connection = self.connection, None
        assert connection is not None
        if connection.exchange is self:
            connection.exchange = None
        connection.replica.open -= 1
        return connection

    def _leave(self, status: int) -> EndpointConnection:
        """Counts the request with this status, and detaches it."""
        self._count(status)
        return self._detach()

    def _count(self, status: int) -> None:
        tally, self._tally = self._tally, None
        if tally is not None:
            tally.add(status, self.now() - self._arrived)

    def _on_deadline(self) -> None:
        if self.has_begun or self._is_over:
            return
        if self.connection is not None:
            self._leave(LOST).transport.abort()
        self.answer(too_late(self.request.headers.deadline or 0))

    def answer(self, answer: Answer) -> None:
        """Sends the client an answer of the gateway itself."""
        self._status = answer.status
        self._count(answer.status)
        self._end()
        request = self.request
        self.closes_client = self.closes_client or not self.is_received
        data = encode(
            answer, request.answer_form, has_body=request.method != b"HEAD",
            closes=self.closes_client, date=self._carrier.date,
        )  # fmt: skip
        self.client.write(data)
        self._on_done(self)

    def _end(self) -> None:
        access_log = self._carrier.access_log
        if access_log is not None and not self._is_over:
            view = None if self.connection is None else self.connection.replica.view
            took = self.now() - self._arrived
            sender = self.request.headers.sender or self.client.peer
            access_log.add(self.request, sender.address, self._status, took, view)
        self._is_over, self._awaits_body = True, False
        if self._entry is not None:
            self._entry.leave()
            self._entry = None
        if self._place is not None:
            self._move()
        if self._body is not None:
            self._forget_body()
        if self._timer is not None:
            self._timer.cancel()
