"""Finds an endpoint for a request and sends it there, or makes it wait, or answers it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any, cast

from msgspec.structs import replace

from grampus.gateway.connections.accounting import LOST, Accounting
from grampus.gateway.connections.carrier import Carrier, EndpointReplica
from grampus.gateway.connections.endpoint_connection import EndpointConnection
from grampus.gateway.connections.interfaces import Asker, Client
from grampus.gateway.connections.kept_body import (
    MAX_KEPT_BODY_BYTES,
    NO_BODY,
    SHORT_BODY_BYTES,
    KeptBody,
)
from grampus.gateway.connections.queue_entry import QueueEntry
from grampus.gateway.core.answer_head import REQUEST_ID
from grampus.gateway.core.answers import (
    Answer,
    encode,
    no_room,
    too_late,
    too_many_waiting,
    unavailable,
)
from grampus.gateway.core.concurrency import BUSY_FOR_S, Limit
from grampus.gateway.core.failures import Failures
from grampus.gateway.core.openai_paths import TOO_BUSY, TOO_LARGE, ByBody
from grampus.gateway.core.plan import Plan
from grampus.gateway.core.replica_selection import AVOIDED_FOR_S
from grampus.gateway.core.request import Request
from grampus.gateway.core.request_queue import MAX_WAIT_S

#: Interval in s at which a request that waits for a replica tries again.
LOOK_INTERVAL_S = 0.2
#: Servers close idle connections after some seconds. A request that cannot be repeated only uses a
#: connection that was idle for less than this, in s, so that it is not lost when the server closes
#: it.
FRESH_S = 1.0
#: If a connection or an answer takes this long, in s, the replica is probed.
PROBE_AFTER_S = 0.5


class Dispatch(Accounting):
    """The part of an `Exchange` that works while no endpoint has the request."""

    __slots__ = (
        "_awaits_body", "_body", "_deadline", "_entry", "_failures", "_is_body_long",
        "_is_continued", "_is_for_next", "_is_over", "_may_repeat", "_on_done", "_place", "_plan",
        "_replayable", "_sends", "_sent_at", "_timer", "_waits_until", "closes_client",
        "connection", "has_begun", "is_received", "may_be_sent_back",
    )  # fmt: skip

    def __init__(
        self,
        client: Client,
        carrier: Carrier,
        request: Request,
        on_done: Callable[[Any], None],
    ) -> None:
        """`on_done` gets the exchange when the answer was sent completely."""
        Accounting.__init__(self, client, carrier, request)
        self._on_done = on_done
        #: True when the whole request has arrived.
        self.is_received = not request.has_body
        #: True if the connection of the client is closed after the answer.
        self.closes_client = not request.headers.keeps_alive
        self.connection: EndpointConnection | None = None
        self._plan: Plan[EndpointConnection] | None = None
        #: None if the request can no longer be sent again.
        self._body: KeptBody | None = NO_BODY if self.is_received else KeptBody()
        #: The body, if it is going to be kept among the recent requests.
        self._replayable: KeptBody | None = None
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
            self._is_pinned = self._is_pinned or decision.is_pinned
            if decision.moved is not None:
                self.id = b""
            if decision.replicas[0].view.record is not None and not self._is_drawn:
                self._draw(decision.replicas[0].view, self._body)
            self._may_repeat = decision.repeats or self.request.may_repeat
            self._try_next()
        elif isinstance(decision, Answer):
            self._answer_or_wait(decision)
        elif isinstance(decision, ByBody):
            self._route_by_body(decision)
        else:
            self._leave_queue()
            self._carrier.start(self._answer_later(decision))

    def _route_by_body(self, decision: ByBody) -> None:
        if self._await_body():
            return
        assert self._body is not None
        if not self.is_received:
            size = max(self._body.size, self.request.length or 0)
            self.answer(TOO_LARGE if size > MAX_KEPT_BODY_BYTES else TOO_BUSY)
            return
        routed = decision.route(self._body.encode(is_chunked=False, is_complete=True))
        if isinstance(routed, Answer):
            self.answer(routed)
        else:
            self.request = routed
            self.begin()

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

    def _forget_body(self) -> None:
        body, self._body = self._body, None
        if body is not None and body.reserved:
            body.release(self._carrier)

    def _probe(self, replica: EndpointReplica) -> None:
        assert self._plan is not None
        self._carrier.probe(replica, self._plan.replicas)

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
            if self._entry is not None:
                self._entry.leave()
        # After a lost connection only a new one shows whether a replica is alive, because several
        # replicas may end at the same moment.
        while replica.idle and not (failures and failures.lost):
            connection = replica.idle.pop()
            if not connection.transport.is_closing():
                if (
                    self._may_repeat
                    or now - connection.idle_since < FRESH_S
                    or connection.is_callback
                ):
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
        if chosen.limit and not self.is_received and self._await_body():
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

    def _move(self, look: Callable[[], None]) -> None:
        """Frees its place. It gets to `look` for a new one before the waiting requests do."""
        place, self._place = self._place, None
        if place is not None:
            place.taken -= 1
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
        self.connection, connection.exchange = connection, cast("Asker", self)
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
        data = self._plan.make_head(request, replica, left, limit, self.id)
        if self._body is not NO_BODY:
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
        if connection.exchange is cast("Asker", self):
            connection.exchange = None
        connection.replica.open -= 1
        if self.sample is not None and self.has_begun:
            self._record(self.sample, connection.replica.view, self.is_received)
        elif self.sample is not None:
            self.sample.response = bytearray()  # The client got nothing of it.
        return connection

    def _leave(self, status: int) -> EndpointConnection:
        """Counts the request with this status, and detaches it."""
        self._count(status)
        return self._detach()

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
        sample, self.sample = self.sample, None
        self._end()
        request = self.request
        self.closes_client = self.closes_client or not self.is_received
        if self.id:
            line = REQUEST_ID.decode(), self.id.decode("latin-1")
            answer = replace(answer, headers=(*answer.headers, line))
        data = encode(
            answer, request.answer_form, has_body=request.method != b"HEAD",
            closes=self.closes_client, date=self._carrier.date,
        )  # fmt: skip
        self.client.write(data)
        if sample is not None:
            sample.response, sample.is_complete = bytearray(data.partition(b"\r\n\r\n")[2]), True
            self._record(sample, None, self.is_received)
        self._on_done(self)

    def _end(self) -> None:
        if self._carrier.access_log is not None and not self._is_over:
            self._log(None if self.connection is None else self.connection.replica.view)
        if (sample := self.sample) is not None:
            if not self.has_begun:
                sample.response = bytearray()
            view = self.connection.replica.view if self.connection and self.has_begun else None
            self._record(sample, view, self.is_received)
        self._is_over, self._awaits_body = True, False
        if self._entry is not None:
            self._entry.leave()
            self._entry = None
        if (place := self._place) is not None:
            self._place = None
            place.taken -= 1
            if place.queue.waiting:
                place.offer_room()
        if self._body is not None:
            self._forget_body()
        if self._timer is not None:
            self._timer.cancel()
