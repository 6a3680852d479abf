"""Keys, recipes and events for asyncio programs. See `Client().aio`.

The blocking client does the work in threads, so there is one implementation of each recipe, and a
busy event loop does not cost a program its sessions. Callbacks run on the event loop.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any

from grampus.sdk.answers import Key, KeysChanged, SentEvent, TopicEvent
from grampus.sdk.coordination.elections import Candidate, Leader, Leadership
from grampus.sdk.coordination.key_store import TxnResult
from grampus.sdk.coordination.members import Member, Members
from grampus.sdk.coordination.opening import Acquiring, Opening, on_loop
from grampus.sdk.coordination.registration import Registration
from grampus.sdk.coordination.write_queue import WriteQueue
from grampus.sdk.http.subscriptions import Subscription
from grampus.sdk.kv import Keys
from grampus.sdk.operations.hooks import HookOperations
from grampus.sdk.sessions import Lock, Session

Callback = Callable[[], object] | None


class AsyncClient:
    """Keys and events for asyncio. The methods take the same arguments as the blocking ones.

        async with client.aio.kv.register("search", "10.0.0.7:8000"):
            await client.aio.send_event("ready")

    Use `async with` or `await` on whatever you would use in a `with` block. Callbacks run on the
    event loop, and may be async.
    """

    def __init__(self, keys: Keys, events: HookOperations) -> None:
        self.kv = AsyncKeys(keys)
        self._events = events

    async def send_event(
        self, topic: str, data: Any = None, *, to: str | None = None, key: str | None = None
    ) -> SentEvent:
        """Publishes an event."""
        return await asyncio.to_thread(self._events.send_event, topic, data, to=to, key=key)

    def listen(
        self,
        topic: str,
        *,
        name: str | None = None,
        after: int | None = None,
        reconnect_timeout: float | None = 60.0,
    ) -> Opening[Subscription[TopicEvent]]:
        """Starts listening to a topic. Iterate over the result with `async for`."""
        events = self._events._listener(topic, name, after, reconnect_timeout)
        return Opening(events._start, events.close)


class AsyncKeys:
    """`Client.kv` for asyncio."""

    def __init__(self, keys: Keys) -> None:
        self._keys = keys

    async def get(self, key: str, *, stale: bool = False) -> Key:
        """Returns a key with its value. Raises NotFound."""
        return await asyncio.to_thread(self._keys.get, key, stale=stale)

    async def put(
        self,
        key: str,
        value: bytes | str,
        *,
        if_revision: int | None = None,
        session: Session | None = None,
        ttl: float | None = None,
    ) -> int:
        """Writes a key, and returns its new revision. A cancelled put may still be applied."""
        return await asyncio.to_thread(
            self._keys.put, key, value, if_revision=if_revision, session=session, ttl=ttl
        )

    async def delete(self, key: str, *, if_revision: int | None = None) -> int:
        """Deletes a key, and returns the revision of the deletion. Raises NotFound."""
        return await asyncio.to_thread(self._keys.delete, key, if_revision=if_revision)

    async def delete_prefix(self, prefix: str) -> int:
        """Deletes all keys that begin with `prefix`, and returns their number."""
        return await asyncio.to_thread(self._keys.delete_prefix, prefix)

    async def range(
        self, prefix: str = "", *, limit: int | None = None, stale: bool = False
    ) -> list[Key]:
        """Returns the keys that begin with `prefix`."""
        keys = self._keys.range(prefix, limit=limit, stale=stale)
        return await asyncio.to_thread(lambda: list(keys))

    async def snapshot(self, prefix: str = "") -> tuple[list[Key], int]:
        """Returns the keys that begin with `prefix`, and the revision at which they were read."""
        return await asyncio.to_thread(self._keys.snapshot, prefix)

    async def txn(
        self,
        compare: Sequence[Mapping[str, Any]],
        then: Sequence[Mapping[str, Any]],
        orelse: Sequence[Mapping[str, Any]] = (),
        *,
        session: Session | None = None,
    ) -> TxnResult:
        """Runs a transaction."""
        return await asyncio.to_thread(self._keys.txn, compare, then, orelse, session=session)

    async def leader(self, name: str) -> Leader | None:
        """Returns the leader of an election, or None."""
        return await asyncio.to_thread(self._keys.leader, name)

    def watch(
        self, prefix: str = "", *, first: int | None = None, reconnect_timeout: float | None = 60.0
    ) -> Opening[Subscription[KeysChanged]]:
        """Starts a watch. Iterate over the result with `async for`."""
        changes = self._keys._watch(prefix, first, reconnect_timeout)
        return Opening(changes._start, changes.close)

    def session(
        self, name: str, ttl: float = 10.0, *, on_lost: Callback = None
    ) -> Opening[Session]:
        """Creates a session."""
        return Opening(partial(self._keys.session, name, ttl, on_lost=on_loop(on_lost)))

    def register(
        self,
        name: str,
        address: str,
        data: Mapping[str, Any] | None = None,
        *,
        ttl: float = 10.0,
        on_lost: Callback = None,
        wait: bool = True,
    ) -> Opening[Registration]:
        """Registers this program as a member of a service."""
        callback = on_loop(on_lost)
        return Opening(
            lambda: self._keys.register(name, address, data, ttl=ttl, on_lost=callback, wait=wait)
        )

    def members(
        self, name: str, *, on_change: Callable[[list[Member]], object] | None = None
    ) -> Opening[Members]:
        """Returns a live list of a service's members."""
        return Opening(partial(self._keys.members, name, on_change=on_loop(on_change)))

    def lock(
        self, name: str, wait: float | None = None, *, ttl: float = 10.0, on_lost: Callback = None
    ) -> Opening[Lock]:
        """Acquires a lock. If you lose it and have no `on_lost`, the `async with` block is
        cancelled and raises LockLost."""
        candidate = Candidate(self._keys, name, ttl, on_loop(on_lost))
        kind = Acquiring[Lock] if on_lost is None else Opening[Lock]
        return kind(lambda: candidate.lock(wait), candidate.cancel)

    def elect(
        self,
        name: str,
        value: str | None = None,
        *,
        wait: float | None = None,
        ttl: float = 10.0,
        on_lost: Callback = None,
    ) -> Opening[Leadership]:
        """Waits until this program is the leader. Losing that is handled as for `lock`."""
        candidate = Candidate(self._keys, name, ttl, on_loop(on_lost))
        kind = Acquiring[Leadership] if on_lost is None else Opening[Leadership]
        return kind(lambda: candidate.elect(value, wait), candidate.cancel)

    def queue(self, *, limit: int = 10_000, timeout: float | None = 60.0) -> Opening[WriteQueue]:
        """Returns a retry queue. Its `put` and `delete` never wait, so you don't await them."""
        return Opening(partial(self._keys.queue, limit=limit, timeout=timeout))
