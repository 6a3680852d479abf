"""Bodies of the routes that list locks, sessions and registrations, and that break a lock."""

from __future__ import annotations

from pydantic import Field

from grampus.api.schemas.base import Answer, Request, Time

_NEXT = "Pass it as `cursor` for the next page; null on the last one."


class SessionHolder(Answer):
    """A session, and who has opened it."""

    id: int
    name: str = Field(description="Chosen by the client. For a lock, it is usually HOST-PID.")
    user: str = Field(description="Empty unless a user has opened it.")
    ttl: int = Field(description="Time to live in ms.")
    opened: Time
    revoked: bool = Field(description="One of its locks was broken, so it is about to end.")


class ListedSession(SessionHolder):
    key_count: int = Field(description="Number of its keys that you may read.")
    keys: list[str] = Field(description="The first 20 of them.")


class SessionPage(Answer):
    items: list[ListedSession]
    next: str | None = Field(description=_NEXT)


class LockPlace(Answer):
    """The holder of a lock, or a waiter."""

    key: str
    token: int = Field(description="Its fencing token.")
    value: str = Field(description="The first KiB of the key's value, as text.")
    session: SessionHolder | None = Field(description="Null for a key that was put by hand.")


class ListedLock(Answer):
    name: str
    holder: LockPlace
    since: Time | None = Field(description="When the holder got the lock, if that was recorded.")
    waiting: int = Field(description="Number of waiters.")
    waiters: list[LockPlace] = Field(description="The first 20 in line.")


class LockPage(Answer):
    items: list[ListedLock]
    next: str | None = Field(description=_NEXT)


class ListedRegistration(Answer):
    """The key `/members/NAME/ID`."""

    name: str
    id: str
    address: str = Field(description="The first KiB of the key's value, as text.")
    session: SessionHolder | None = Field(description="Null for a key that was put by hand.")


class RegistrationPage(Answer):
    items: list[ListedRegistration]
    next: str | None = Field(description=_NEXT)


class BreakLockRequest(Request):
    name: str = Field(description="Name of the lock.")
    token: int = Field(description="The fencing token of the holder that is to lose it.")
