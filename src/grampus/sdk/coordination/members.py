"""Keeps a live list of a service's members: it reads their keys, and then watches them."""

from __future__ import annotations

import threading
from bisect import bisect_left
from collections.abc import Callable, Iterator
from contextlib import suppress
from operator import attrgetter
from typing import Any

import msgspec

from grampus.domain.cluster.key_names import MEMBERS
from grampus.domain.service import SERVICE_KEYS
from grampus.errors import Compacted, GrampusError, Refused, UsageError, WrongHistory
from grampus.sdk.answers import KeysChanged
from grampus.sdk.callbacks import call_back, check_callback, log
from grampus.sdk.coordination.background import OpenRecipes, pause_after
from grampus.sdk.coordination.key_store import KeyStore
from grampus.sdk.http.subscriptions import Subscription, is_outage
from grampus.sdk.http.threads import Closable, in_thread

#: After so many seconds without a watch, the list is read again.
RECONNECT_TIMEOUT_S = 5.0


class Member(msgspec.Struct, frozen=True):
    """A registered program.

    `address`: where to connect to it. `data`: what else it has registered. `key`: its key.
    """

    address: str
    data: dict[str, Any]
    key: str

    def __hash__(self) -> int:
        return hash((self.key, self.address))


def members_prefix(name: str) -> str:
    if not name or "/" in name:
        raise UsageError(f"{name!r} is not a valid name of a service: use a name without `/`")
    return f"{MEMBERS.decode()}{name}/"


def member_of(key: str, value: bytes) -> Member:
    """A value is either the address, or a JSON object with an `address` and other fields."""
    with suppress(msgspec.DecodeError):
        data = msgspec.json.decode(value, type=dict[str, Any])
        return Member(str(data.pop("address", None) or ""), data, key)
    return Member(value.decode(errors="replace"), {}, key)


def with_changes(members: list[Member], changed: KeysChanged) -> list[Member]:
    """Returns a new list. Both are sorted by key."""
    members = list(members)
    for change in changed.changes:
        at = bisect_left(members, change.key, key=attrgetter("key"))
        if at < len(members) and members[at].key == change.key:
            del members[at]
        if change.type == "put":
            members.insert(at, member_of(change.key, change.value or b""))
    return members


class Members(Closable):
    """A list of members that keeps itself up to date. `Client.kv.members` returns it.

    Iterate over it to get each `Member`. During an outage, it has the last known ones. If it can't
    continue, for example because its token was revoked, reading it raises that error.
    """

    def __init__(
        self,
        keys: KeyStore,
        recipes: OpenRecipes,
        name: str,
        on_change: Callable[[list[Member]], object] | None,
    ) -> None:
        check_callback(on_change)
        self.name = name
        self._prefix = name.rstrip("/") + "/" if name.startswith("/") else members_prefix(name)
        self._keys, self._recipes, self._on_change = keys, recipes, on_change
        self._changed = threading.Condition()
        self._closing = threading.Event()
        self._error: GrampusError | None = None
        self._members, self._watch = self._open()
        if not self._members and not name.startswith("/"):
            self._warn_if_service()
        recipes.add(self)
        threading.Thread(target=self._follow, name=f"grampus-members-{name}", daemon=True).start()

    def __iter__(self) -> Iterator[Member]:
        return iter(self._current())

    def __len__(self) -> int:
        return len(self._current())

    def __repr__(self) -> str:
        return f"<Members of {self.name}: {[each.address for each in self._members]}>"

    @property
    def addresses(self) -> list[str]:
        """The members' addresses."""
        return [each.address for each in self._current() if each.address]

    @property
    def connected(self) -> bool:
        """False while no server is sending changes, so that the list may be out of date."""
        return self._watch.connected and self._error is None

    def wait(self, count: int = 1, timeout: float | None = 60.0) -> list[Member]:
        """Returns the members once there are at least `count`. Raises Refused after `timeout`
        seconds."""
        with self._changed:
            self._changed.wait_for(lambda: len(self) >= count or self._closing.is_set(), timeout)
            if len(self) < count:
                raise Refused(f"only {len(self)} of {count} members of {self.name} have registered")
            return list(self)

    async def wait_async(self, count: int = 1, timeout: float | None = 60.0) -> list[Member]:  # noqa: ASYNC109
        """Like `wait`, for asyncio."""
        return await in_thread(lambda: self.wait(count, timeout))

    def close(self) -> None:
        """Stops updating the list."""
        if not self._recipes.remove(self):
            return
        with self._changed:
            self._closing.set()
            self._changed.notify_all()
        self._watch.close()

    def _current(self) -> list[Member]:
        if self._error is not None:
            raise self._error.with_traceback(None)
        if self._recipes.is_of_parent(self):
            raise UsageError(
                f"the list of {self.name} is not updated in a forked process: create a client and"
                " call `members` after the fork"
            )
        return self._members

    def _open(self) -> tuple[list[Member], Subscription[KeysChanged]]:
        """Returns the members, and a watch that misses none of their changes."""
        pages = list(self._keys._pages(self._prefix))
        members = [member_of(each.key, each.value) for page in pages for each in page.items]
        watch = self._keys.watch(
            self._prefix, first=pages[0].revision + 1, reconnect_timeout=RECONNECT_TIMEOUT_S
        )
        if not watch.connected:
            next(watch)  # Raises the reason.
        return members, watch

    def _warn_if_service(self) -> None:
        prefix = f"{SERVICE_KEYS.decode()}{self.name}/"
        with suppress(GrampusError):  # The caller may not be allowed to see that service.
            if any(page.items for page in self._keys._pages(prefix)):
                log.warning(
                    'nothing has registered as %s. To find the Grampus service, use members("%s")',
                    self.name,
                    prefix,
                )

    def _follow(self) -> None:
        call_back(self._on_change, list(self._members))
        failures = 0
        while not self._closing.is_set():
            try:
                if failures:
                    members, self._watch = self._open()
                    failures = 0
                    self._publish(members)
                    continue  # `close` may have missed this watch.
                for changed in self._watch:
                    self._publish(with_changes(self._members, changed))
            except GrampusError as error:
                if not (is_outage(error) or isinstance(error, Compacted | WrongHistory)):
                    self._fail(error)
                failures += 1
                self._closing.wait(pause_after(failures))
        self._watch.close()

    def _publish(self, members: list[Member]) -> None:
        with self._changed:
            before, self._members, self._error = self._members, members, None
            self._changed.notify_all()
        if members != before and not self._closing.is_set():
            call_back(self._on_change, list(members))

    def _fail(self, error: GrampusError) -> None:
        if str(error) != str(self._error):
            log.error("the list of %s cannot be updated: %s", self.name, error)
        with self._changed:
            self._error = error
            self._changed.notify_all()
