"""Shows who holds locks, sessions and registrations, and breaks locks. See `Client().holders`."""

from __future__ import annotations

import time
from collections.abc import Callable
from urllib.parse import quote

from grampus.errors import NotFound, NotLeader, Refused, ServerUnreachable
from grampus.http_client.transport import Transport
from grampus.sdk.answers.holders import ListedLock, ListedRegistration, ListedSession
from grampus.sdk.http.documents import API, Documents

POLL_INTERVAL_S = 0.2
#: How long `break_lock` waits beyond twice the holder's TTL, which a new leader starts again.
GRACE_S = 60.0


class Holders:
    """Shows who holds locks, sessions and registrations.

        for lock in client.holders.locks():
            print(lock.name, lock.holder.session, lock.waiting)

    Use `client.kv` to hold them yourself.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._api = Documents(transport)

    def locks(self) -> list[ListedLock]:
        """Returns all locks that are held, including those of elections."""
        return list(self._api.pages("/locks", ListedLock))

    def lock(self, name: str) -> ListedLock:
        """Returns a lock's holder and waiters. Raises NotFound if nobody holds it."""
        return self._api.get(f"/locks/{quote(name, safe='')}", ListedLock)

    def sessions(self) -> list[ListedSession]:
        """Returns all sessions, oldest first."""
        return list(self._api.pages("/sessions", ListedSession))

    def registrations(self) -> list[ListedRegistration]:
        """Returns all registrations."""
        return list(self._api.pages("/registrations", ListedRegistration))

    def break_lock(
        self,
        name: str,
        *,
        token: int | None = None,
        on_broken: Callable[[ListedLock], None] = lambda lock: None,
    ) -> ListedLock:
        """Takes a lock away from its holder, and returns the lock as it was.

        The holder loses its whole session. This call waits until the holder must have noticed,
        which can take that session's `ttl`. Raises NotFound if nobody holds the lock.

        `token`: raises Refused unless the holder has this fencing token.
        `on_broken`: called before the wait.
        """
        lock = self.lock(name)
        token = lock.holder.token if token is None else token
        self._transport.request("POST", f"{API}/locks:break", body={"name": name, "token": token})
        on_broken(lock)
        ttl = 0 if lock.holder.session is None else lock.holder.session.ttl / 1000
        deadline = time.monotonic() + 2 * ttl + GRACE_S
        while self._may_hold(name, token):
            if time.monotonic() > deadline:
                raise Refused(
                    f"lock {name} is broken, but its holder's session hasn't ended yet; see:"
                    " grampus cluster status"
                )
            time.sleep(POLL_INTERVAL_S)
        return lock

    def _may_hold(self, name: str, token: int) -> bool:
        try:
            return self.lock(name).holder.token == token
        except NotFound:
            return False
        except (ServerUnreachable, NotLeader):
            return True
