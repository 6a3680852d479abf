"""Implements locks that sessions get in order of arrival.

The queue of a lock consists of ephemeral keys, `/locks/NAME/SESSION`, which are called places. The
session whose place has the lowest create revision holds the lock. That revision is the fencing
token: it increases with every holder, so that a resource can reject writes of former holders.
`release` or the end of the session deletes the place. Each session waits only for the one before
it. `ledger.keys.lock_keys` says what happens when somebody else changes a place.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Protocol

from grampus.domain.cluster.key_names import BROKEN, LOCKS, place_in
from grampus.errors import LockLost, Refused
from grampus.ledger.keys.commands import (
    Compare,
    Deleted,
    DeleteOp,
    GetDone,
    GetOp,
    Op,
    PutOp,
    TxnDone,
)
from grampus.ledger.keys.limits import check_name, end_of_prefix
from grampus.ledger.keys.queries import HistoryPage, Page
from grampus.ledger.keys.values import KeyValue


def queue_prefix(name: str) -> bytes:
    """Returns the common prefix of all places of a lock."""
    return LOCKS + name.encode() + b"/"


def place_key(name: str, session: int) -> bytes:
    """Returns the key of a session's place."""
    return place_in(queue_prefix(name), session)


class SessionKeys(Protocol):
    """Access to keys in the name of one session. Reads are not older than its own writes."""

    @property
    def session(self) -> int: ...

    async def txn(
        self, compare: Sequence[Compare], then: Sequence[Op], orelse: Sequence[Op] = ()
    ) -> TxnDone: ...

    async def delete(self, key: bytes) -> Deleted: ...

    async def range(self, prefix: bytes, limit: int = 100, after: bytes = b"") -> Page: ...

    async def changes(self, prefix: bytes, first: int) -> HistoryPage:
        """Returns the first changes from revision `first` on, or none after some seconds."""
        ...


async def acquire(keys: SessionKeys, name: str, patience: float) -> int:
    """Waits up to `patience` seconds for the lock and returns its fencing token. A session that
    holds it already gets the same token.

    Raises Refused on timeout, after deleting the place, and LockLost when the place was lost
    meanwhile. A caller that is cancelled keeps its place until `release`.
    """
    check_name(name, "lock")
    key = place_key(name, keys.session)
    is_ours = Compare(key, "session", "=", keys.session)
    queue = queue_prefix(name)
    # This returns no keys, so any number of these requests fit into one proposal.
    has_places = GetOp(queue, end_of_prefix(queue), limit=0)
    done = await keys.txn((is_ours,), (), (has_places, PutOp(key, b"", True)))
    if GetDone((), more=False) in done.results:
        return done.revision  # The lock was free.
    token: int | None = None
    predecessor: KeyValue | None = None
    try:
        async with asyncio.timeout(patience):
            while True:
                revision, found = await _places(keys, name)
                own = next((each for each in found if each.key == key), None)
                if own is None or token not in (None, own.created):
                    raise LockLost(
                        f"the place in line for lock {name} is lost: its session is over, or its"
                        " key was deleted"
                    )
                token = own.created
                predecessor = _predecessor(found, token)
                if predecessor is None:
                    return token
                await _wait_for_release(keys, queue, (predecessor.key, key), revision + 1)
    except TimeoutError:
        is_same_place = Compare(key, "created", "<", done.revision + 1)
        await keys.txn((is_same_place,), (DeleteOp(key),))
        holder = "another session" if predecessor is None else f"session {predecessor.session}"
        raise Refused(
            f"lock {name} was not free within {patience:g} s: {holder} is before you"
        ) from None


async def release(keys: SessionKeys, name: str) -> None:
    """Releases the lock, or leaves its queue. Raises LockLost when the session did not have a place
    any more.
    """
    check_name(name, "lock")
    key = place_key(name, keys.session)
    if not (await keys.delete(key)).count:
        # If the lock was broken, the next in line need not wait any longer.
        await keys.delete(key + BROKEN)
        raise LockLost(f"session {keys.session} does not hold lock {name} any more")


async def _places(keys: SessionKeys, name: str) -> tuple[int, list[KeyValue]]:
    """Returns all places of a lock, and the revision after which their changes have to be
    watched.
    """
    found, after, revision = list[KeyValue](), b"", None
    while True:
        page = await keys.range(queue_prefix(name), 1000, after)
        revision = page.revision if revision is None else revision
        found += page.items
        if not page.more:
            return revision, found
        after = page.items[-1].key


async def _wait_for_release(
    keys: SessionKeys, prefix: bytes, places: tuple[bytes, ...], first: int
) -> None:
    """Waits until one of these places is deleted."""
    while True:
        page = await keys.changes(prefix, first)
        changes = [change for fact in page.facts for change in fact.changes]
        if any(change.value is None and change.key in places for change in changes):
            return
        first = page.until + 1


def _predecessor(places: Sequence[KeyValue], token: int) -> KeyValue | None:
    """Returns the place immediately before that of `token`, or None if it is the first."""
    before = [place for place in places if place.created < token]
    return max(before, key=lambda place: place.created, default=None)
