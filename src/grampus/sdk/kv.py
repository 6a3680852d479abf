"""The metadata center as users' programs see it: keys, and the recipes that are built on them."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from grampus.http_client.transport import Transport
from grampus.sdk.coordination.background import OpenRecipes
from grampus.sdk.coordination.elections import Candidate, Leader, Leadership, leader_of
from grampus.sdk.coordination.key_store import KeyStore, OpResult, TxnResult
from grampus.sdk.sessions import Lock

if TYPE_CHECKING:
    from grampus.sdk.coordination.members import Member, Members
    from grampus.sdk.coordination.registration import Registration
    from grampus.sdk.coordination.write_queue import WriteQueue

__all__ = ["Keys", "OpResult", "TxnResult"]


class Keys(KeyStore):
    """Reads and writes the cluster's key-value store.

        kv = client.kv
        revision = kv.put("/app/owner", "me", if_revision=0)  # only if there is no such key
        for key in kv.range("/app/"):
            print(key.key, key.value)

    Keys are strings of up to 512 bytes. Values are bytes, up to 64 KiB, and strings are encoded as
    UTF-8. Every write gives the key a new revision, a number that increases across the whole
    cluster.

    Threads can share `client.kv`. Closing the client ends its registrations, member lists and
    queues.
    """

    def __init__(self, transport: Transport) -> None:
        super().__init__(transport)
        self._recipes = OpenRecipes()

    def register(
        self,
        name: str,
        address: str,
        data: Mapping[str, Any] | None = None,
        *,
        ttl: float = 10.0,
        on_lost: Callable[[], object] | None = None,
        wait: bool = True,
    ) -> Registration:
        """Registers this program as a member of the service `name`. After an outage, the
        registration returns by itself.

            with client.kv.register("search", "10.0.0.7:8000"):
                serve()

        `address`: where others can connect. A service lists each address once.
        `data`: JSON fields that others get along with the address.
        `ttl`: seconds after which the entry disappears if this process dies or reaches no server.
        `on_lost`: called in another thread each time that happens to a running process.
        `wait`: with False, an outage at the start raises no error, and you are registered later."""
        from grampus.sdk.coordination.registration import Registration

        return Registration(self, self._recipes, name, address, data, ttl, on_lost, wait)

    def members(
        self, name: str, *, on_change: Callable[[list[Member]], object] | None = None
    ) -> Members:
        """Returns a list of a service's members that keeps itself up to date. Create it once:
        reading it sends no request.

            search = client.kv.members("search")
            address = random.choice(search.addresses)

        `name`: the name that they have registered, or a prefix of keys such as `/servers/`.
        `on_change`: called in another thread with the whole list, at first and after each change.
            The next change waits until it returns."""
        from grampus.sdk.coordination.members import Members

        return Members(self, self._recipes, name, on_change)

    def elect(
        self,
        name: str,
        value: str | None = None,
        *,
        wait: float | None = None,
        ttl: float = 10.0,
        on_lost: Callable[[], object] | None = None,
    ) -> Leadership:
        """Waits until this program is the leader of `name`, through any outage.

            with client.kv.elect("indexer", "10.0.0.7:8000") as leadership:
                while leadership.held:
                    index_some(leadership.token)

        `value`: what `leader` tells others. Default: the host name and process ID.
        `wait`, `ttl`, `on_lost`: as for `lock`."""
        return Candidate(self, name, ttl, on_lost).elect(value, wait)

    def leader(self, name: str) -> Leader | None:
        """Returns the leader of an election, with its `value` and `token`, or None."""
        return leader_of(self, name)

    def queue(self, *, limit: int = 10_000, timeout: float | None = 60.0) -> WriteQueue:
        """Returns a retry queue, whose writes wait in memory while no server responds. They are
        applied in order, each at most once.

            with client.kv.queue() as queue:
                queue.put("/sensors/7", "21.5")

        `limit`: how many writes may wait. Together, they can have 64 MiB.
        `timeout`: how many seconds closing waits for them, before it raises WritesNotSent."""
        from grampus.sdk.coordination.write_queue import WriteQueue

        return WriteQueue(self._transport, self._recipes, limit, timeout)

    def lock(
        self,
        name: str,
        wait: float | None = None,
        *,
        ttl: float = 10.0,
        in_line: Callable[[], None] = lambda: None,
        on_lost: Callable[[], object] | None = None,
    ) -> Lock:
        """Acquires a lock in a new session, and returns both.

            with client.kv.lock("backup", wait=60) as lock:
                copy_some(lock.token)

        `wait`: seconds after which Refused is raised if others hold the lock. Default: no limit.
            The wait outlasts an outage, though you may lose your place in line.
        `ttl`: seconds after which others get the lock when this process has died or reaches no
            server.
        `in_line`: called once if the lock is not free immediately.
        `on_lost`: called once, in another thread, if you lose the lock."""
        return Candidate(self, name, ttl, on_lost).lock(wait, in_line)
