"""Expires the leases of attempts whose worker is unreachable, for the leader.

- Time counts while a session has no connection to this leader, from its last confirmed keep-alive.
- First the session is marked as unreachable in the ledger (`MarkWorkerSilent`). Only after that its
  attempts can be declared lost (`LoseAttempts`).
- Time before `awake_since` does not count: the server was stalled then and could not receive any
  message. A new leadership counts from its beginning. To end a lease too late is always safe, to
  end it too early never is.
- A command is proposed again only if the ledger gave no answer, or if the worker has registered
  since.
- An attempt with the lease KEEP never expires.
- A default lease grows (`GrantLeases`), but only from the event of that command on.

All times are times since boot in ms, unless stated otherwise. Each command names the registration
that was counted from. The ledger refuses it if the worker has registered again meanwhile
(`ledger/runs/apply/worker_sessions.py`).
"""

from __future__ import annotations

from dataclasses import dataclass, field

from grampus.domain.cluster.lease import DEFAULT_LEASE_MS, KEEP, grown_lease
from grampus.domain.cluster.pace import SMALL_CLUSTER
from grampus.ledger.runs.commands import MAX_LOST_ATTEMPTS, LoseAttempts, MarkWorkerSilent
from grampus.ledger.runs.story import span

#: Time without a confirmed keep-alive after which a worker is marked as unreachable, in ms.
UNREACHABLE_AFTER_MS = 10_000
#: How long to wait before a command without an answer is proposed again, in ms.
RETRY_INTERVAL_MS = 1_000


@dataclass(slots=True)
class SessionLeases:
    """The leases of one worker session."""

    worker: str
    #: Index of the log entry of its last registration.
    registered: int
    #: True if the ledger has marked the session as unreachable.
    marked_silent: bool
    #: None while the worker is connected.
    last_heartbeat: int | None
    #: Leases of its live attempts in ms, by number.
    leases: dict[int, int] = field(default_factory=dict)
    #: When the attempts began whose leases grow, by number.
    growing: dict[int, int] = field(default_factory=dict)
    #: True if MarkWorkerSilent is proposed and has no answer yet.
    silence_requested: bool = False
    #: Numbers of the attempts for which LoseAttempts is proposed.
    loss_requested: set[int] = field(default_factory=set)
    #: No command is proposed before this time.
    retry_at: int = 0


class Leases:
    def __init__(self, epoch: int) -> None:
        self._epoch = epoch
        self._sessions: dict[int, SessionLeases] = {}
        #: Those that are not connected. Usually there are none, and a step looks only at these.
        self._away: dict[int, SessionLeases] = {}
        #: Set while many are away and no command is due before this time. All are away when a
        #: leadership begins, and each one that returns causes a step.
        self._quiet_until: int | None = None

    def add_session(
        self, session: int, worker: str, registered: int, silenced: bool, now: int
    ) -> None:
        """Adds an open session whose worker is not connected yet. Time counts from `now`."""
        entry = SessionLeases(worker, registered, silenced, now)
        self._sessions[session] = self._away[session] = entry
        self._quiet_until = None

    def remove_session(self, session: int) -> None:
        self._sessions.pop(session, None)
        self._away.pop(session, None)

    def on_connected(self, session: int) -> None:
        if entry := self._away.pop(session, None):
            entry.last_heartbeat = None

    def on_disconnected(self, session: int, last_heartbeat: int) -> None:
        """Handles the loss of a connection. `last_heartbeat` is when its last keep-alive was
        confirmed."""
        if (entry := self._sessions.get(session)) and entry.last_heartbeat is None:
            entry.last_heartbeat, self._away[session] = last_heartbeat, entry
            self._quiet_until = None

    def on_registered(self, session: int, registered: int, now: int) -> None:
        """Handles a registration, at this server or another one: all leases start again."""
        if entry := self._sessions.get(session):
            entry.registered, entry.retry_at = registered, 0
            entry.marked_silent = entry.silence_requested = False
            entry.loss_requested.clear()
            if entry.last_heartbeat is not None:
                entry.last_heartbeat = now

    def on_marked_silent(self, session: int) -> None:
        """Handles the event that the ledger has marked the session as unreachable."""
        if entry := self._sessions.get(session):
            entry.marked_silent = True

    def add_attempt(self, session: int, n: int, lease: int) -> None:
        if lease != KEEP and (entry := self._sessions.get(session)):
            entry.leases[n] = lease

    def let_grow(self, session: int, n: int, began: int) -> None:
        """Lets the lease of an attempt that was added grow with the time since `began`."""
        if (entry := self._sessions.get(session)) and n in entry.leases:
            entry.growing[n] = began

    def wanted_grants(self, session: int, now: int) -> list[tuple[int, int, int]]:
        """Returns the items of a `GrantLeases` for the attempts that have outgrown their leases."""
        entry = self._sessions[session]
        return [
            (session, n, lease)
            for n, began in entry.growing.items()
            if (lease := grown_lease(entry.leases[n], now - began)) > entry.leases[n]
        ]

    def on_granted(self, session: int, n: int, lease: int) -> None:
        if (entry := self._sessions.get(session)) and n in entry.leases:
            entry.leases[n] = lease

    def granted(self, session: int) -> list[tuple[int, int]]:
        """Returns number and committed lease of the attempts whose leases have grown."""
        entry = self._sessions[session]
        return [(n, entry.leases[n]) for n in entry.growing if entry.leases[n] > DEFAULT_LEASE_MS]

    def lease(self, session: int, n: int) -> int:
        """Returns the lease of an attempt, or KEEP."""
        entry = self._sessions.get(session)
        return KEEP if entry is None else entry.leases.get(n, KEEP)

    def remove_attempt(self, session: int, n: int) -> None:
        if entry := self._sessions.get(session):
            entry.leases.pop(n, None)
            entry.growing.pop(n, None)
            entry.loss_requested.discard(n)

    def on_command_refused(
        self, command: MarkWorkerSilent | LoseAttempts, by_ledger: bool, now: int
    ) -> None:
        """Handles a refusal. If it came from the ledger (`by_ledger`), the state has changed and an
        event follows, so nothing is proposed again."""
        entry = self._sessions.get(command.session)
        if entry is None or entry.registered != command.registered or by_ledger:
            return
        entry.retry_at = now + RETRY_INTERVAL_MS
        if isinstance(command, MarkWorkerSilent):
            entry.silence_requested = False
        else:
            entry.loss_requested.difference_update(command.numbers)

    def lease_end(self, session: int, n: int) -> int | None:
        """Returns when the lease of an attempt ends if its worker stays unreachable; None while the
        worker is connected, and for a lease that never ends."""
        entry = self._sessions.get(session)
        if entry is None or entry.last_heartbeat is None or n not in entry.leases:
            return None
        return entry.last_heartbeat + entry.leases[n]

    def due_commands(
        self, now: int, awake_since: int, at: int
    ) -> tuple[MarkWorkerSilent | LoseAttempts, ...]:
        """Returns the commands that are due now. `at` is their time, as wall time in ms."""
        if self._quiet_until is not None and now < self._quiet_until:
            return ()
        commands: list[MarkWorkerSilent | LoseAttempts] = []
        for session, entry in self._away.items():
            assert entry.last_heartbeat is not None
            entry.last_heartbeat = max(entry.last_heartbeat, awake_since)
            unheard = now - entry.last_heartbeat
            if unheard < UNREACHABLE_AFTER_MS or now < entry.retry_at:
                continue
            if entry.marked_silent:
                commands += self._expired_leases(session, entry, unheard, at)
            elif not entry.silence_requested:
                entry.silence_requested = True
                commands.append(MarkWorkerSilent(at, self._epoch, session, entry.registered))
        self._quiet_until = None
        if len(self._away) > SMALL_CLUSTER:
            end = min(each.last_heartbeat or 0 for each in self._away.values())
            end += UNREACHABLE_AFTER_MS
            self._quiet_until = end if now < end else None
        return tuple(commands)

    def _expired_leases(
        self, session: int, entry: SessionLeases, unheard: int, at: int
    ) -> list[LoseAttempts]:
        """Returns LoseAttempts commands for attempts whose leases are over, grouped by the length
        of the lease."""
        over: dict[int, list[int]] = {}
        for n, lease in sorted(entry.leases.items()):
            if lease <= unheard and n not in entry.loss_requested:
                over.setdefault(lease, []).append(n)
        commands = []
        for lease, numbers in sorted(over.items()):
            entry.loss_requested.update(numbers)
            reason = f"its worker {entry.worker} has been silent for {span(lease)}"
            for start in range(0, len(numbers), MAX_LOST_ATTEMPTS):
                part = tuple(numbers[start : start + MAX_LOST_ATTEMPTS])
                commands.append(
                    LoseAttempts(at, self._epoch, session, entry.registered, part, reason)
                )
        return commands

    def next_due(self) -> int | None:
        """Returns a time at or before which the next command is due, or None."""
        if self._quiet_until is not None or not self._away:
            return self._quiet_until
        dues = []
        for entry in self._away.values():
            assert entry.last_heartbeat is not None
            waiting = [lease for n, lease in entry.leases.items() if n not in entry.loss_requested]
            if not entry.marked_silent:
                waiting = [] if entry.silence_requested else [UNREACHABLE_AFTER_MS]
            if waiting:
                dues.append(max(entry.last_heartbeat + min(waiting), entry.retry_at))
        return min(dues, default=None)
