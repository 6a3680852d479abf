"""Values of the metadata center: a key with its value, and the changes of one revision.

A revision is a number of the whole ledger that increases with every event, so the revisions of keys
have gaps.
"""

from __future__ import annotations

from msgspec import Struct


class KeyValue(Struct, frozen=True, array_like=True, gc=False):
    """A key with its current value."""

    key: bytes
    value: bytes
    #: Revisions in which the key was created, and in which it was last changed.
    created: int
    modified: int
    #: 1 for a new key, increased by every put.
    version: int
    #: Id of the session that owns the key; 0 if none does.
    session: int = 0


class KeyChange(Struct, frozen=True, array_like=True):
    """A put or a delete of one key. For a delete, `value` is None and the numbers are 0."""

    key: bytes
    value: bytes | None
    created: int = 0
    version: int = 0
    session: int = 0


class KeysChanged(Struct, frozen=True, array_like=True):
    """Event: all changes that one command made in the key space, in order."""

    revision: int
    at: int
    changes: tuple[KeyChange, ...]


class SessionBegan(Struct, frozen=True, array_like=True):
    """Event: a session started. The id of the session is the revision."""

    revision: int
    at: int
    name: str
    ttl: int

    @property
    def session(self) -> int:
        return self.revision


class SessionOver(Struct, frozen=True, array_like=True):
    """Event: a session ended. The event before it contains the deletion of its keys."""

    revision: int
    at: int
    session: int
    reason: str


class SessionRevoked(Struct, frozen=True, array_like=True):
    """Event: a lock of the session was broken, so the session can't be kept alive any longer."""

    revision: int
    at: int
    session: int


class SessionInfo(Struct, frozen=True, array_like=True):
    """A live session. `ttl` is in ms."""

    id: int
    name: str
    ttl: int
    opened: int
    #: Who opened it, or "" if that wasn't a user.
    user: str = ""
    revoked: bool = False
    #: See `ledger.access.session_owners`.
    owner: str = ""
