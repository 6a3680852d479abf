"""Keeps a server connected to one of its peers, over a control lane and a bulk lane.

Large messages use the bulk lane, so that heartbeats and votes never wait behind them. Raft messages
that cannot be sent immediately are dropped; Raft repeats them.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import random
from collections.abc import Callable, Sequence
from math import inf

from msgspec.structs import replace

from grampus.consensus.health.peer_vitals import INTERVAL_S, PeerVitals
from grampus.consensus.members import (
    FINAL_REFUSALS,
    ROLLED_BACK,
    NotMember,
    cause_of_refusal,
)
from grampus.consensus.peers.duplicate_detector import RUNS_TWICE
from grampus.consensus.peers.rollback_detector import RollbackDetector
from grampus.domain.cluster.member import Member
from grampus.errors import (
    GrampusError,
    NotLeader,
    Overloaded,
    ServerUnreachable,
)
from grampus.protocol import (
    BULK_FRAME,
    CONTROL_FRAME,
    HELLO_TIMEOUT,
    GetVitals,
    Goodbye,
    Hello,
    Message,
    RaftMessages,
    Stamp,
    StampUpdate,
    Stopping,
    Vitals,
    Welcome,
    accept_welcome,
)
from grampus.rpc.client import ResponsesOnly, connect
from grampus.rpc.connection import Connection
from grampus.rpc.tls import Tls
from grampus.rpc.wire.calls import ConnectionLost
from grampus.rpc.wire.codec import Codec

log = logging.getLogger("grampus.peers")

#: Maximum bytes of Raft messages that are sent together over the control lane. More use the bulk
#: lane.
MAX_CONTROL_BYTES = 64 * 1024
#: Maximum number of requests per lane at the same time. A server that is handling 256 requests of a
#: connection stops reading from it. It must never stop reading Raft messages, as the answers to
#: these requests may depend on them.
MAX_REQUESTS = 192
#: Maximum bytes of Raft messages in one frame.
MAX_FRAME_BYTES = BULK_FRAME - 64 * 1024
#: Maximum bytes of Raft messages that are sent to a peer at a time. Raft sends up to 256 MiB to a
#: peer that lacks so much, and a connection with more than 64 MiB of unsent data is closed.
MAX_BURST_BYTES = 48 * 1024 * 1024
#: Seconds between attempts to connect, which double from the first value to the second. A random
#: part of up to half is subtracted. The first pause is short, because the next attempt shows
#: whether the process of a leader has ended.
MIN_RECONNECT_S, MAX_RECONNECT_S = 0.01, 1.0
#: A lane is replaced after so many retransmissions in a row, which take 3 s on a local network.
MAX_RETRANSMISSIONS = 4
#: Seconds that a peer has to send its vitals, and to accept a connection for one report.
VITALS_TIMEOUT_S, REPORT_TIMEOUT_S = 5.0, 1.0

Peer = Connection[Message]


class PeerLink:
    """Keeps both lanes to one peer connected until it is closed."""

    def __init__(
        self,
        member: Member,
        hello: Callable[[str], Hello],
        group: asyncio.TaskGroup,
        tls: Tls | None,
        on_refused: Callable[[NotMember], None],
        on_reachable: Callable[[int, bool], None],
        rollback_detector: RollbackDetector | None = None,
        vitals: PeerVitals | None = None,
    ) -> None:
        self._vitals = vitals
        #: True if the peer supports the messages in `protocol.vitals`.
        self._has_vitals = False
        self._tls = tls
        self._rollback_detector = rollback_detector
        #: True if the peer supports `StampUpdate`.
        self._accepts_stamps = False
        self._on_refused = on_refused
        self._on_reachable = on_reachable
        self.member = member
        self.control: Peer | None = None
        self.bulk: Peer | None = None
        #: Why the last attempt to connect failed, or why the peer has refused a snapshot since it
        #: is connected; otherwise "".
        self.last_error = ""
        #: See `Peers.apply_version_of`.
        self.apply_version = 0
        self._hello = hello
        self._group = group
        self._codec: Codec[Message] = Codec(Message)
        #: Limits the requests on the control lane and on the bulk lane.
        self._request_slots = (asyncio.Semaphore(MAX_REQUESTS), asyncio.Semaphore(MAX_REQUESTS))
        #: True while requests may fill the bulk lane and no Raft messages wait behind them.
        self._may_queue_behind_requests = False
        #: Set when the peer connects to this server, which shows that it can be reached again.
        self._peer_connected = asyncio.Event()
        self._tasks: list[asyncio.Task[None]] = []
        for lane in ("control", "bulk"):
            keeping = self._keep_connected(lane)
            try:
                self._tasks.append(group.create_task(keeping))
            except RuntimeError:  # the group is closing, because this server stops
                keeping.close()

    def send(self, messages: Sequence[bytes], expects_commits: bool) -> bool:
        """See `PeerTransport.send`. If one message is large, all use the bulk lane, in order.

        Of more than `MAX_BURST_BYTES`, only the first ones are sent. Returns False then, too."""
        size = sum(map(len, messages))
        connection = self.control if size <= MAX_CONTROL_BYTES else self.bulk
        if connection is None or not self._is_usable(connection):
            return False
        if not connection.writable:
            if connection is not self.bulk or not self._may_queue_behind_requests:
                return False
            # Blobs can fill the lane for minutes. Without its turn, Raft could commit nothing.
            self._may_queue_behind_requests = False
        part: list[bytes] = []
        room = MAX_FRAME_BYTES if size > MAX_CONTROL_BYTES else MAX_CONTROL_BYTES
        left = MAX_BURST_BYTES
        for message in messages:
            left -= len(message)
            if part and left < 0:
                break
            if part and room < len(message):
                connection.send(RaftMessages(part, expects_commits))
                part, room = [], MAX_FRAME_BYTES
            part.append(message)
            room -= len(message) + 8
        connection.send(RaftMessages(part, expects_commits))
        # The event loop may wait for a sync next, and could not write the messages meanwhile.
        connection.flush()
        return left >= 0 or len(messages) == 1

    def probe(self, expects_commits: bool) -> float:
        """See `PeerTransport.probe`. It uses both lanes, because a peer that doesn't read stops
        acknowledging a lane once its buffer is full."""
        since_ack_s = inf
        for lane in (self.control, self.bulk):
            if lane is not None and not lane.closed:
                if lane.writable:
                    lane.send(RaftMessages([], expects_commits), at_once=True)
                since_ack_s = min(since_ack_s, lane.since_ack_s)
        return since_ack_s

    def send_disk_report(self, report_ms: int, expects_commits: bool) -> None:
        control = self.control
        if control is not None and not control.closed and control.writable:
            control.send(RaftMessages([], expects_commits, report_ms))

    async def send_disk_report_alone(self, report_ms: int, tasks: asyncio.TaskGroup) -> None:
        """Sends the report over a new connection, so it works on another thread's event loop."""
        hello = replace(self._hello("control"), stamp=None)
        with contextlib.suppress(GrampusError, TimeoutError):
            async with asyncio.timeout(REPORT_TIMEOUT_S):
                connection, _ = await self._connect(hello, Codec(Message), tasks)
                connection.send(RaftMessages([], False, report_ms))
                connection.close("the report is sent")
                await connection.wait_closed()

    def send_stopping(self, notice: Stopping) -> None:
        if self._has_vitals and self.control is not None and not self.control.closed:
            self.control.send(notice)
            self.control.flush()

    def send_stamp(self, stamp: Stamp) -> None:
        if self._accepts_stamps and self.control is not None and not self.control.closed:
            self.control.send(StampUpdate(stamp))

    async def request(self, message: Message, within: float, bulk: bool) -> Message:
        """See `Peers.request`. On the bulk lane, requests wait until most of the data before them
        is sent, because a connection with too much unsent data is closed."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + within
        slots = self._request_slots[bulk]
        try:
            async with asyncio.timeout_at(deadline):
                await slots.acquire()
        except TimeoutError:
            raise Overloaded(f"too much waits for server {self.member.name}") from None
        try:
            connection = self.bulk if bulk else self.control
            if connection is None or not self._is_usable(connection):
                raise NotLeader(f"server {self.member.name} is not connected")
            if bulk:
                await self._wait_until_writable(connection, deadline)
            return await connection.request(message, deadline - loop.time())
        finally:
            slots.release()

    def _is_usable(self, connection: Peer) -> bool:
        """Returns False if a lane is closed, and closes both if the peer's machine is silent.

        TCP doubles its pause after each retransmission. So an old connection would stay mute long
        after the peer is back, and a write that was sent into it would have an unknown outcome."""
        if not connection.closed and connection.retransmissions >= MAX_RETRANSMISSIONS:
            for lane in (self.control, self.bulk):
                if lane is not None:
                    lane.abort("its machine does not respond", warn=False)
        return not connection.closed

    async def _wait_until_writable(self, connection: Peer, deadline: float) -> None:
        try:
            async with asyncio.timeout_at(deadline):
                await connection.drain()
        except ConnectionLost:
            raise NotLeader(f"server {self.member.name} is not connected") from None
        except TimeoutError:
            raise Overloaded(f"too much waits for server {self.member.name}") from None
        self._may_queue_behind_requests = True

    def on_peer_connected(self) -> None:
        """Ends the pause before the next attempt to connect."""
        self._peer_connected.set()

    def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        for connection in (self.control, self.bulk):
            if connection is not None:
                connection.close("this connection is no longer needed")

    async def _keep_connected(self, lane: str) -> None:
        """Connects again whenever the connection is lost, until cancelled."""
        wait = MIN_RECONNECT_S
        while True:
            try:
                connection = await self._open(lane)
                setattr(self, lane, connection)
                wait, self.last_error = MIN_RECONNECT_S, ""
                if lane == "control":
                    self._on_reachable(self.member.id, True)
                    await self._poll_vitals(connection)
                reason = cause_of_refusal(await connection.wait_closed())
                log.info(
                    "the %s connection to server %s is lost: %s", lane, self.member.name, reason
                )
            except GrampusError as error:
                if isinstance(error, NotMember):
                    self._on_refused(error)
                if isinstance(error.__cause__, ConnectionRefusedError):
                    self._on_reachable(self.member.id, False)
                if (reason := cause_of_refusal(str(error))) != self.last_error:
                    self.last_error = reason
                    log.info("cannot connect to server %s: %s", self.member.name, reason)
            self._peer_connected.clear()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(wait * random.uniform(0.5, 1.0)):
                    await self._peer_connected.wait()
            wait = min(2 * wait, MAX_RECONNECT_S)

    async def _poll_vitals(self, connection: Peer) -> None:
        """Requests the peer's vitals until the connection is closed."""
        if self._vitals is None or not self._has_vitals:
            return
        while not connection.closed:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(INTERVAL_S):
                    await connection.wait_closed()
                    return
            asked = self._vitals.clock.ticks()
            with contextlib.suppress(GrampusError):
                answer = await connection.request(GetVitals(), VITALS_TIMEOUT_S)
                if isinstance(answer, Vitals):
                    self._vitals.on_vitals(self.member.id, answer, asked)

    async def _open(self, lane: str) -> Peer:
        vitals = self._vitals if lane == "control" else None
        asked = 0 if vitals is None else vitals.clock.ticks()
        connection, answer = await self._connect(self._hello(lane), self._codec, self._group)
        if isinstance(answer, Welcome):
            if answer.node != self.member.name:
                connection.close("another server was expected")
                raise ServerUnreachable(f"server {answer.node} has its address now")
            self._check_welcome(connection, answer, lane)
            if vitals is not None:
                self._has_vitals = answer.vitals is not None
                vitals.forget(self.member.id)
                if answer.vitals is not None:
                    vitals.on_vitals(self.member.id, answer.vitals, asked)
        return connection

    async def _connect(
        self, hello: Hello, codec: Codec[Message], tasks: asyncio.TaskGroup
    ) -> tuple[Peer, Message]:
        frame = CONTROL_FRAME if hello.lane == "control" else BULK_FRAME
        return await connect(
            self.member.host,
            self.member.node_port,
            codec,
            ResponsesOnly(),
            hello,
            lambda answer: _accept(answer, frame),
            HELLO_TIMEOUT,
            tasks=tasks,
            tls=self._tls,
        )

    def _check_welcome(self, connection: Peer, answer: Welcome, lane: str) -> None:
        """Checks that this folder contains everything that the peer has seen of this server. Called
        before other messages are sent.

        Raises NotMember if the folder was replaced by an earlier copy."""
        detector = self._rollback_detector
        if detector is not None and not detector.check_welcome(
            self.member.id, answer, self._hello(lane)
        ):
            connection.send(Goodbye(ROLLED_BACK))
            connection.flush()
            connection.close(ROLLED_BACK)
            raise NotMember(ROLLED_BACK)
        if lane == "control":
            self.apply_version = answer.apply
            self._accepts_stamps = detector is not None and answer.stamps
        if detector is not None and answer.stamps:
            connection.send(StampUpdate(detector.newest_stamp))


def _accept(answer: Message, frame: int) -> int:
    """Returns the frame limit for a Welcome. Raises NotMember if the refusal is final."""
    if isinstance(answer, Goodbye) and answer.reason in (*FINAL_REFUSALS, RUNS_TWICE):
        raise NotMember(answer.reason)
    return accept_welcome(frame, "it refuses this server")(answer)
