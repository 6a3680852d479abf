"""Elects a leader. An election is a lock whose keys hold the candidates' values."""

from __future__ import annotations

import math
import threading
from collections.abc import Callable
from functools import cache
from operator import attrgetter

import msgspec

from grampus.clock import SystemClock
from grampus.domain.cluster.key_names import BROKEN, LOCKS, place_in
from grampus.errors import GrampusError, LockLost, Refused, SessionUnknown, UsageError
from grampus.sdk.callbacks import check_callback
from grampus.sdk.coordination.background import pause_after
from grampus.sdk.coordination.key_store import KeyStore
from grampus.sdk.http.subscriptions import is_outage
from grampus.sdk.sessions import Lock, Session, process_name


class Leader(msgspec.Struct, frozen=True):
    """The winner of an election.

    `value`: what it passed to `elect`. `token`: its fencing token. `session`: its session's ID.
    """

    value: str
    token: int
    session: int


class Leadership(Lock):
    """A won election. `Client.kv.elect` returns it.

    If you lose it without noticing, the end of its `with` block raises LockLost."""

    def _describe_loss(self) -> str:
        return f"this program no longer leads {self.name}: stop acting as its leader"

    def __exit__(self, *error: object) -> None:
        is_unnoticed = self.session._notice_loss()
        self.release()
        if is_unnoticed and not any(error):
            raise LockLost(self._describe_loss())


def leader_of(keys: KeyStore, name: str) -> Leader | None:
    places = keys.range(_queue_prefix(name))
    first = min(places, key=attrgetter("create_revision"), default=None)
    if first is None or first.key.endswith(BROKEN.decode()):
        return None
    return Leader(first.value.decode(errors="replace"), first.create_revision, first.session)


class Candidate:
    """Waits for a lock or an election. Another thread can cancel that."""

    def __init__(
        self, keys: KeyStore, name: str, ttl: float, on_lost: Callable[[], object] | None
    ) -> None:
        check_callback(on_lost)
        self._keys, self._name, self._ttl, self._on_lost = keys, name, ttl, on_lost
        self._session: Session | None = None
        self._cancelled = threading.Event()

    def lock(self, wait: float | None, in_line: Callable[[], None] = lambda: None) -> Lock:
        session, token = self._wait(None, wait, cache(in_line))  # Once, however often it queues.
        return Lock(session, self._name, token)

    def elect(self, value: str | None, wait: float | None) -> Leadership:
        session, token = self._wait(process_name() if value is None else value, wait, lambda: None)
        return Leadership(session, self._name, token)

    def _wait(
        self, value: str | None, wait: float | None, in_line: Callable[[], None]
    ) -> tuple[Session, int]:
        """A candidate that loses its session in an outage gets in line again."""
        clock, failures = SystemClock(), 0
        end = math.inf if wait is None else clock.ticks() / 1000 + wait
        left = wait
        while True:
            try:
                return self._acquire(value, left, in_line)
            except GrampusError as error:
                may_pass = is_outage(error) or isinstance(error, SessionUnknown | LockLost)
                # If no server has ever answered, the address is probably wrong.
                if not may_pass or not (self._session or self._keys._transport.cluster):
                    raise
                failures += 1
                if self._cancelled.wait(pause_after(failures)) or clock.ticks() / 1000 >= end:
                    raise
            left = None if wait is None else round(end - clock.ticks() / 1000, 1)

    def cancel(self) -> None:
        """Leaves the queue, or releases what was just won."""
        self._cancelled.set()
        if self._session is not None:
            self._session.close()

    def _acquire(
        self, value: str | None, wait: float | None, in_line: Callable[[], None]
    ) -> tuple[Session, int]:
        session = self._session = self._keys.session(process_name(), self._ttl)
        try:
            if self._cancelled.is_set():
                raise Refused(f"the wait for {self._name} was cancelled")
            if value is not None:
                place = place_in(_queue_prefix(self._name).encode(), session.id).decode()
                self._keys.put(place, value, session=session)
            token = session.lock(self._name, wait, in_line=in_line)
        except BaseException:
            session.close()
            raise
        if self._on_lost is not None:
            session.on_lost(self._on_lost)
        return session, token


def _queue_prefix(name: str) -> str:
    if not name or "/" in name:
        raise UsageError(f"{name!r} is not a valid name of an election: use a name without `/`")
    return f"{LOCKS.decode()}{name}/"
