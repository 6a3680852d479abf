"""Defines the answers about who holds locks, sessions and registrations, and who is listening."""

from __future__ import annotations

from datetime import datetime

from msgspec import Struct


class SessionHolder(Struct, frozen=True, kw_only=True):
    """A session, and who opened it.

    `name`: chosen by the client. For a lock, it is usually `HOST-PID`.
    `user`: empty unless a user opened it.
    `ttl`: its time to live in ms.
    `revoked`: one of its locks was broken, so it is about to end.
    """

    id: int
    name: str
    user: str
    ttl: int
    opened: datetime
    revoked: bool


class ListedSession(SessionHolder, frozen=True, kw_only=True):
    """A session with the number of its keys that you may read, and the first 20 of them."""

    key_count: int
    keys: list[str]


class LockPlace(Struct, frozen=True, kw_only=True):
    """The holder of a lock, or a waiter.

    `token`: its fencing token.
    `value`: the first KiB of the key's value.
    `session`: None for a key that was put by hand.
    """

    key: str
    token: int
    value: str
    session: SessionHolder | None


class ListedLock(Struct, frozen=True, kw_only=True):
    """A lock that somebody holds.

    `since`: when the holder got it, if that was recorded.
    `waiting`: the number of waiters. `waiters` has the first 20 in line.
    """

    name: str
    holder: LockPlace
    since: datetime | None
    waiting: int
    waiters: list[LockPlace]


class ListedRegistration(Struct, frozen=True, kw_only=True):
    """The key `/members/NAME/ID`. `session` is None if it was put by hand."""

    name: str
    id: str
    address: str
    session: SessionHolder | None


class TopicListener(Struct, frozen=True, kw_only=True):
    """A program that has connected from `host` to `server`. `name` and `user` may be empty."""

    name: str
    user: str
    host: str
    server: str


class ListenerList(Struct, frozen=True, kw_only=True):
    """The listeners of a topic.

    `items`: at most 100 of each server.
    `silent_servers`: these didn't answer, and may have further listeners.
    """

    count: int
    items: list[TopicListener]
    silent_servers: list[str]
