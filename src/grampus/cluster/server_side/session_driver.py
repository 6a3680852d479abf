"""Drives `SessionExpiry`: runs read barriers, proposes the end of sessions, and answers clients.

The core makes all decisions. The driver steps it at least every quarter of a second, detects
whether this server leads, and reads the sessions from the ledger when a leadership begins.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence

from grampus.clock import Clock
from grampus.cluster.server_side.session_expiry import (
    MAX_STEP_GAP_MS,
    BarrierEnded,
    EndFailed,
    Expire,
    Input,
    KeepAliveReceived,
    LeadershipBegan,
    LeadershipEnded,
    Reply,
    Revoked,
    SessionAdded,
    SessionExpiry,
    SessionRemoved,
    StartBarrier,
)
from grampus.consensus.interfaces import Replica
from grampus.domain.cluster.session_deadline import revoked_text
from grampus.errors import GrampusError, NoQuorum, NotLeader, Overloaded, SessionUnknown
from grampus.ledger.keys.commands import EndSession, encode_command
from grampus.ledger.keys.reader_pool import KeyReaders
from grampus.ledger.keys.values import SessionBegan, SessionOver, SessionRevoked

log = logging.getLogger("grampus.cluster")

#: Longest time between two steps, in seconds.
MAX_STEP_INTERVAL_S = MAX_STEP_GAP_MS / 4 / 1000
#: Timeouts in seconds: of a read barrier, and of the answer to a keep-alive.
BARRIER_TIMEOUT_S = 1.0
ANSWER_TIMEOUT_S = 2.5
#: Shortest time between two steps, in seconds, while the keep-alive of an expired session is being
#: confirmed.
MIN_STEP_INTERVAL_S = 0.01
#: Maximum number of sessions that are ended by one proposal.
MAX_ENDS_PER_PROPOSAL = 500


class SessionDriver:
    """Keeps the sessions of a cluster. `on_commit` is a listener of the replica; `run` needs an
    open replica.
    """

    def __init__(self, replica: Replica, reads: KeyReaders, clock: Clock) -> None:
        self._replica = replica
        self._reads = reads
        self._clock = clock
        self._core = SessionExpiry()
        self._inbox: list[Input] = []
        self._wake = asyncio.Event()
        #: Raft term of the leadership that the core knows; None while it does not lead.
        self._term: int | None = None
        self._replies: dict[int, asyncio.Future[str]] = {}
        self._ticket = 0

    def on_commit(self, index: int, events: Sequence[object]) -> None:
        """Passes begun, revoked and ended sessions to the core."""
        for event in events:
            if isinstance(event, SessionBegan):
                self._inbox.append(SessionAdded(event.session, event.ttl))
            elif isinstance(event, SessionOver):
                self._inbox.append(SessionRemoved(event.revision, event.session))
            elif isinstance(event, SessionRevoked):
                self._inbox.append(Revoked(event.session))

    async def keep_alive(self, session: int) -> None:
        """Prolongs a session. Raises SessionUnknown when it is over, NotLeader, and NoQuorum when
        no majority confirms it.
        """
        self._ticket += 1
        ticket = self._ticket
        future: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        self._replies[ticket] = future
        self._add_input(KeepAliveReceived(ticket, session))
        try:
            async with asyncio.timeout(ANSWER_TIMEOUT_S):
                answer = await future
        except TimeoutError:
            answer = "unconfirmed"
        finally:
            del self._replies[ticket]
        match answer:
            case "alive":
                return
            case "over":
                raise SessionUnknown(
                    f"session {session} is over: its keys and locks are gone; begin a new one"
                )
            case "revoked":
                raise SessionUnknown(revoked_text(session))
            case "not-leader":
                raise NotLeader("this server does not lead, so it keeps no session: ask the leader")
            case "busy":
                raise Overloaded("too many keep-alives wait")
            case _:
                raise NoQuorum(f"nobody confirms in time that session {session} lives: try again")

    async def run(self) -> None:
        """Runs until it is cancelled."""
        async with asyncio.TaskGroup() as group:
            while True:
                await self._update_leadership()
                inputs, self._inbox = self._inbox, []
                self._wake.clear()
                ends: list[int] = []
                for instruction in self._core.step(self._clock.ticks(), inputs):
                    match instruction:
                        case StartBarrier(round):
                            group.create_task(self._barrier(round))
                        case Reply(ticket, answer):
                            self._reply(ticket, answer)
                        case Expire(session):
                            ends.append(session)
                for start in range(0, len(ends), MAX_ENDS_PER_PROPOSAL):
                    group.create_task(self._expire(ends[start : start + MAX_ENDS_PER_PROPOSAL]))
                await self._sleep()

    async def _update_leadership(self) -> None:
        """Informs the core when this server begins or ceases to lead."""
        leads, term = self._replica.is_leader, self._replica.term
        if self._term is not None and not (leads and term == self._term):
            self._term = None
            # This must precede the result of a barrier. Another server may have led meanwhile, and
            # ended sessions by entries that this one hasn't applied yet.
            self._inbox.insert(0, LeadershipEnded())
            return
        if not leads or term == self._term:
            return
        try:
            async with asyncio.timeout(BARRIER_TIMEOUT_S):
                # After it the ledger contains everything that earlier leaders have committed.
                await self._replica.read_barrier()
        except (GrampusError, TimeoutError) as error:
            log.info("sessions cannot be kept yet: %s", str(error) or "no response")
            return
        revision, sessions = await self._reads.sessions()
        self._term = term
        ttls = tuple((each.id, each.ttl) for each in sessions)
        revoked = tuple(each.id for each in sessions if each.revoked)
        # This must precede the events that arrived meanwhile. The core skips those that are
        # included.
        self._inbox.insert(0, LeadershipBegan(revision, ttls, revoked))

    async def _barrier(self, round: int) -> None:
        """Asks a majority whether this server leads, and reports that to the core. It needn't wait
        for `apply`: the core knows which sessions have expired, because it ends them itself."""
        passed = True
        try:
            async with asyncio.timeout(BARRIER_TIMEOUT_S):
                await self._replica.confirm_leadership()
        except (GrampusError, TimeoutError):
            passed = False
        self._add_input(BarrierEnded(round, passed))

    async def _expire(self, sessions: list[int]) -> None:
        """Proposes the end of sessions. If that fails, the core is informed and proposes it
        again.
        """
        now = self._clock.now()
        ends = [encode_command(EndSession(now, session, "silent")) for session in sessions]
        try:
            # Must not be forwarded to another leader, which has given all sessions their full time
            # again.
            await self._replica.propose_as_leader(ends)
        except GrampusError as error:
            log.info("%d expired sessions were not ended yet: %s", len(sessions), error)
            await asyncio.sleep(MAX_STEP_INTERVAL_S)
            self._inbox.extend(EndFailed(session) for session in sessions)
        else:
            log.info("sessions %s have expired", sessions)

    def _reply(self, ticket: int, answer: str) -> None:
        future = self._replies.get(ticket)
        if future is not None and not future.done():
            future.set_result(answer)

    def _add_input(self, input: Input) -> None:
        self._inbox.append(input)
        self._wake.set()

    async def _sleep(self) -> None:
        """Waits for an input or for the next deadline, at most MAX_STEP_INTERVAL_S."""
        wake_at, delay = self._core.wake_at, MAX_STEP_INTERVAL_S
        if wake_at is not None:
            delay = min(delay, max(MIN_STEP_INTERVAL_S, (wake_at - self._clock.ticks()) / 1000))
        try:
            async with asyncio.timeout(delay):
                await self._wake.wait()
        except TimeoutError:
            pass
