"""Deliberate bugs in sessions, locks, watches, audits and upgrades. Some seed must detect each of
them.
"""

from __future__ import annotations

from typing import Any

import pytest

pytest.importorskip("grampus_raft", reason="the binding of Raft is not built")

from grampus.cluster import locks
from grampus.cluster.client import ClusterClient
from grampus.cluster.held_session import HeldSession
from grampus.cluster.server_side import watch
from grampus.cluster.server_side.session_expiry import SessionExpiry
from grampus.cluster.server_side.watch import WatchHub
from grampus.consensus.membership import controller
from grampus.ledger import versions
from grampus.ledger.commands import TakeChecksum
from grampus.ledger.dispatch.dispatcher import Dispatcher
from grampus.ledger.keys import apply_sessions
from grampus.ledger.keys.commands import Origin
from grampus.ledger.keys.queries import KeyQueries
from grampus.ledger.keys.values import KeysChanged
from grampus.ledger.ledger import Ledger
from tests.simulation.teeth import Patch, Teeth
from tests.support.simulators.cluster.simulation import run_seed

pytestmark = [pytest.mark.teeth, pytest.mark.raft, pytest.mark.timeout(300)]
TEETH = Teeth(run_seed, seeds=60)
bug = TEETH.bug


# -- sessions -----------------------------------------------------------------------------------


@bug(1)
def ends_sessions_when_it_takes_office(patch: Patch) -> None:
    renew = SessionExpiry._restart_deadlines

    def late(self: SessionExpiry, now: int) -> None:
        renew(self, now - 10_000)

    patch.setattr(SessionExpiry, "_restart_deadlines", late)


@bug(5)
def carries_out_a_numbered_request_again(patch: Patch) -> None:
    once = apply_sessions.once

    def forgetful(space: Any, origin: Origin | None, carry_out: Any) -> Any:
        return once(space, origin and Origin(origin.session), carry_out)

    patch.setattr("grampus.ledger.keys.handlers.once", forgetful)


@bug(16)
def carries_out_what_a_session_that_is_over_has_asked(patch: Patch) -> None:
    once = apply_sessions.once

    def easy(space: Any, origin: Origin | None, carry_out: Any) -> Any:
        known = "SELECT id FROM cluster_session WHERE id = ?"
        if origin is not None and space.db.value(known, (origin.session,)) is None:
            return carry_out()
        return once(space, origin, carry_out)

    patch.setattr("grampus.ledger.keys.handlers.once", easy)
    patch.setattr("grampus.ledger.keys.apply_keys._may_own", lambda space, session, more: True)


@bug(6)
def acknowledges_what_it_still_waits_for(patch: Patch) -> None:
    patch.setattr(HeldSession, "_acked", property(lambda self: self._next - 1))


# -- locks --------------------------------------------------------------------------------------


@bug(1)
def takes_a_lock_that_is_held(patch: Patch) -> None:
    patch.setattr(locks, "_predecessor", lambda places, token: None)


@bug(1)
def waits_for_the_wrong_one(patch: Patch) -> None:
    """In the order of sessions, not of places."""

    def by_key(places: Any, token: int) -> Any:
        mine = next(place for place in places if place.created == token)
        return max((p for p in places if p.key < mine.key), key=lambda p: p.key, default=None)

    patch.setattr(locks, "_predecessor", by_key)


@bug(4)
def leaves_the_keys_of_a_session_that_is_over(patch: Patch) -> None:
    delete = apply_sessions.end

    def careless(space: Any, command: Any) -> Any:
        space.db.execute("UPDATE kv SET session = 0 WHERE session = ?", (command.session,))
        return delete(space, command)

    patch.setattr(apply_sessions, "end", careless)


@bug(1)
def tells_half_a_revision(patch: Patch) -> None:
    pick = watch._pick

    def half(keys: Any, fact: KeysChanged) -> KeysChanged | None:
        mine = pick(keys, fact)
        return mine and KeysChanged(mine.revision, mine.at, mine.changes[:1])

    patch.setattr(watch, "_pick", half)


@bug(1)
def forgets_that_it_forgot(patch: Patch) -> None:
    drop = WatchHub._drop

    def silently(self: WatchHub) -> None:
        floor = self._floor
        drop(self)
        self._floor = floor

    patch.setattr(WatchHub, "_drop", silently)


@bug(2)
def says_nothing_of_what_is_compacted(patch: Patch) -> None:
    patch.setattr(KeyQueries, "check_not_compacted", lambda self, after: None)


@bug(1)
def watches_from_the_end_of_what_was_told(patch: Patch) -> None:
    """Elsewhere it goes on where that server is, not where it was."""
    changes = ClusterClient._changes

    async def hasty(self: ClusterClient, prefix: bytes, first: Any, view: Any, *rest: Any) -> Any:
        return await changes(self, prefix, first and self.seen.revision + 1, view, *rest)

    patch.setattr(ClusterClient, "_changes", hasty)


@bug(1)
def reads_what_is_older_than_what_was_seen(patch: Patch) -> None:
    async def at_once(self: WatchHub, revision: int, seconds: float) -> None:
        return

    patch.setattr(WatchHub, "wait_for_revision", at_once)


# -- audits and upgrades ------------------------------------------------------------------------


@bug(1)
def takes_a_checksum_of_a_later_state(patch: Patch) -> None:
    """The reader begins when it reads, not where it was asked."""
    audit = Ledger._audit

    def late(self: Ledger, index: int, command: object) -> None:
        if not isinstance(command, TakeChecksum) or self.auditor is None:
            return audit(self, index, command)
        begun = self.auditor.on_checksum_requested

        def without(index: int, reader: Any) -> None:
            reader.execute("COMMIT")
            begun(index, reader)

        patch.setattr(self.auditor, "on_checksum_requested", without)
        audit(self, index, command)
        patch.setattr(self.auditor, "on_checksum_requested", begun)

    patch.setattr(Ledger, "_audit", late)


@bug(3)
def raises_before_everybody_knows(patch: Patch) -> None:
    patch.setattr(controller, "common_version", lambda members, known: max(known.values()))


@bug(1)
def takes_into_the_log_what_not_all_know(patch: Patch) -> None:
    patch.setattr(Ledger, "check_apply_version", lambda self, commands: None)


@bug(1)
def begins_with_the_first_version_at_each_start(patch: Patch) -> None:
    opened = Ledger.__init__

    def forgetful(self: Ledger, *args: Any, **named: Any) -> None:
        opened(self, *args, **named)
        self._version = versions.OLDEST_APPLIED
        self._dispatcher = Dispatcher(self._version, self._decoder)

    patch.setattr(Ledger, "__init__", forgetful)


@pytest.mark.parametrize("name", TEETH.names())
def test_some_seed_catches(name: str, monkeypatch: Patch) -> None:
    TEETH.bite(name, monkeypatch)
