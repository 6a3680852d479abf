"""Decides on the leader which sessions expire, by the leader's ticks and by committed commands.

`step(now, inputs)` handles the inputs since the last step and returns instructions. Rules:
- The time of a session counts from the beginning of this leadership, not from before. Every
  session gets its full time again when there was no step for more than MAX_STEP_GAP_MS, because no
  keep-alive could be received then.
- A keep-alive is answered only after a barrier, a majority's answer, that began after its arrival:
  no other server can have led meanwhile. One barrier serves all waiting keep-alives. Those that
  arrive while it runs wait for the next one. With many sessions there is a pause between barriers.
- A session whose keep-alive is waiting does not expire. One whose end was proposed is never
  confirmed again, whether the proposal succeeds or not.
- A revoked session is never confirmed again either, but it keeps the time that it has: its holder
  may not get the refusal.

It is always safe to end a session too late, and never safe to end it too early.
"""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import Struct

from grampus.domain.cluster.pace import barrier_gap_s

#: After a longer time without a step, in ms, every session gets its full time again.
MAX_STEP_GAP_MS = 1_000
#: Maximum number of keep-alives that wait at a time; further ones get the reply `busy`.
MAX_KEEP_ALIVES = 20_000
#: A keep-alive waits for the pause between two barriers for at most its TTL divided by this.
PATIENCE_DIVISOR = 100


class LeadershipBegan(Struct, frozen=True):
    """This server leads. `sessions` are (id, TTL in ms) at a revision of the ledger."""

    revision: int
    sessions: tuple[tuple[int, int], ...]
    revoked: tuple[int, ...] = ()


class LeadershipEnded(Struct, frozen=True):
    """This server does not lead any more."""


class SessionAdded(Struct, frozen=True):
    """A session was begun by a committed command, whose revision is the id of the session."""

    session: int
    ttl: int


class SessionRemoved(Struct, frozen=True):
    """A session was ended by a committed command."""

    revision: int
    session: int


class Revoked(Struct, frozen=True):
    """A session was revoked by a committed command."""

    session: int


class KeepAliveReceived(Struct, frozen=True):
    """A client keeps its session alive. `ticket` gets one Reply."""

    ticket: int
    session: int


class BarrierEnded(Struct, frozen=True):
    """The read barrier of StartBarrier has passed or failed."""

    round: int
    passed: bool


class EndFailed(Struct, frozen=True):
    """The proposal to end a session may have failed, so it is repeated."""

    session: int


Input = (
    LeadershipBegan
    | LeadershipEnded
    | SessionAdded
    | SessionRemoved
    | Revoked
    | KeepAliveReceived
    | BarrierEnded
    | EndFailed
)


class StartBarrier(Struct, frozen=True):
    """Start a read barrier, to be answered by BarrierEnded."""

    round: int


class Reply(Struct, frozen=True):
    """Answers a keep-alive: `alive`, `over`, `revoked`, `unconfirmed`, `not-leader` or `busy`."""

    ticket: int
    answer: str


class Expire(Struct, frozen=True):
    """Propose the end of a session."""

    session: int


Instruction = StartBarrier | Reply | Expire


class SessionExpiry:
    """State of all sessions on one server. It is empty while the server does not lead."""

    def __init__(self) -> None:
        self.leading = False
        self._revision = 0
        self._ttl: dict[int, int] = {}
        self._deadline: dict[int, int] = {}
        #: Sessions whose end was proposed during this leadership.
        self._ending: dict[int, None] = {}
        self._revoked: set[int] = set()
        #: Keep-alives that wait for the next barrier, and those of the current one: (ticket,
        #: session).
        self._waiting: list[tuple[int, int]] = []
        self._served: list[tuple[int, int]] = []
        self._round = 0
        self._barrier_running = False
        #: No barrier starts before this time.
        self._next_barrier = 0
        self._last_step: int | None = None
        #: Lower bound of all deadlines. Keep-alives extend deadlines without changing it. It is
        #: computed again when it is reached.
        self._next_deadline: int | None = None

    @property
    def sessions(self) -> int:
        """The number of sessions."""
        return len(self._ttl)

    @property
    def wake_at(self) -> int | None:
        """No session expires and no barrier is due before this time, in ticks. Independently of
        it, a step is due every MAX_STEP_GAP_MS / 4.
        """
        if self._waiting and not self._barrier_running:
            return min(self._next_barrier, self._next_deadline or self._next_barrier)
        return self._next_deadline

    def step(self, now: int, inputs: Iterable[Input]) -> list[Instruction]:
        """Handles inputs at the time `now` (ticks, in ms) and returns instructions."""
        instructions: list[Instruction] = []
        if self._last_step is not None and now - self._last_step > MAX_STEP_GAP_MS:
            self._restart_deadlines(now)
        self._last_step = now
        for input in inputs:
            self._handle(now, input, instructions)
        self._begin_barrier(now, instructions)
        self._expire(now, instructions)
        return instructions

    def _handle(self, now: int, input: Input, instructions: list[Instruction]) -> None:
        match input:
            case LeadershipBegan(revision, sessions, revoked):
                self._reset(instructions)
                self.leading = True
                self._revision = revision
                self._ttl = dict(sessions)
                self._revoked = set(revoked)
                self._restart_deadlines(now)
            case LeadershipEnded():
                self._reset(instructions)
            case SessionAdded(session, ttl):
                if session > self._revision and self.leading:
                    self._ttl[session] = ttl
                    self._set_deadline(session, now + ttl)
            case SessionRemoved(revision, session):
                if revision > self._revision:
                    self._forget(session)
            case Revoked(session):
                if session in self._ttl:
                    self._revoked.add(session)
            case KeepAliveReceived(ticket, session):
                self._on_keep_alive(now, ticket, session, instructions)
            case BarrierEnded(round, passed):
                if round == self._round and self._barrier_running:
                    self._on_barrier_ended(now, passed, instructions)
            case EndFailed(session):
                # Its deadline has passed: the end is proposed again in this step or the next.
                if session in self._ending:
                    self._set_deadline(session, now)

    def _on_keep_alive(
        self, now: int, ticket: int, session: int, instructions: list[Instruction]
    ) -> None:
        if not self.leading:
            instructions.append(Reply(ticket, "not-leader"))
        elif session in self._revoked:
            instructions.append(Reply(ticket, "revoked"))
        elif len(self._waiting) + len(self._served) >= MAX_KEEP_ALIVES:
            instructions.append(Reply(ticket, "busy"))
        else:
            self._waiting.append((ticket, session))
            patience = self._ttl.get(session, 0) // PATIENCE_DIVISOR
            self._next_barrier = min(self._next_barrier, now + patience)

    def _on_barrier_ended(self, now: int, passed: bool, instructions: list[Instruction]) -> None:
        """Answers the keep-alives that the barrier served."""
        self._barrier_running = False
        served, self._served = self._served, []
        for ticket, session in served:
            if not passed:
                instructions.append(Reply(ticket, "unconfirmed"))
            elif session not in self._ttl or session in self._ending:
                instructions.append(Reply(ticket, "over"))
            elif session in self._revoked:
                instructions.append(Reply(ticket, "revoked"))
            else:
                self._deadline[session] = now + self._ttl[session]
                instructions.append(Reply(ticket, "alive"))

    def _begin_barrier(self, now: int, instructions: list[Instruction]) -> None:
        if self._waiting and not self._barrier_running and now >= self._next_barrier:
            self._next_barrier = now + int(1000 * barrier_gap_s(self.sessions))
            self._served, self._waiting = self._waiting, []
            self._barrier_running = True
            self._round += 1
            instructions.append(StartBarrier(self._round))

    def _expire(self, now: int, instructions: list[Instruction]) -> None:
        """Ends the sessions whose deadline has passed, unless a keep-alive of theirs is waiting."""
        if self._next_deadline is None or now < self._next_deadline:
            return
        expired = [session for session, deadline in self._deadline.items() if deadline <= now]
        waiting = {session for _, session in (*self._waiting, *self._served)}
        for session in expired:
            if session not in waiting or session in self._ending:
                del self._deadline[session]
                self._ending[session] = None
                instructions.append(Expire(session))
        self._next_deadline = min(self._deadline.values(), default=None)

    def _set_deadline(self, session: int, deadline: int) -> None:
        self._deadline[session] = deadline
        if self._next_deadline is None or deadline < self._next_deadline:
            self._next_deadline = deadline

    def _restart_deadlines(self, now: int) -> None:
        """Gives every session its full time again, except those whose end was proposed."""
        self._deadline = {
            session: now + ttl
            for session, ttl in self._ttl.items()
            if session not in self._ending or session in self._deadline
        }
        self._next_deadline = min(self._deadline.values(), default=None)

    def _forget(self, session: int) -> None:
        self._ttl.pop(session, None)
        self._deadline.pop(session, None)
        self._ending.pop(session, None)
        self._revoked.discard(session)

    def _reset(self, instructions: list[Instruction]) -> None:
        """Answers all keep-alives and removes all sessions, because a leadership begins or ends."""
        instructions.extend(
            Reply(ticket, "not-leader") for ticket, _ in (*self._served, *self._waiting)
        )
        self._served, self._waiting = [], []
        self._barrier_running = self.leading = False
        self._ttl, self._deadline, self._ending = {}, {}, {}
        self._next_deadline = None
