"""Answers about held work, and what expires."""

from __future__ import annotations

from datetime import datetime

from msgspec import Struct


class HeldWork(Struct, frozen=True):
    """A run, backfill, user, group or webhook that is held after a restore."""

    id: str
    #: `run`, `backfill`, `user`, `group` or `webhook`.
    kind: str
    workflow: str
    #: The planned tick of a run that a schedule has started.
    tick: datetime | None = None
    #: The roles of a user or group, and their tokens and logins.
    access: str = ""


class ExpiryItem(Struct, frozen=True):
    """A token or a certificate, or the date by which the next snapshot is due."""

    #: `ca`, `old-ca`, `certificate`, `token`, `join-token` or `snapshot`.
    kind: str
    name: str
    expires: datetime
    #: What to do about it; empty while there is enough time.
    warning: str = ""


class ExpiryInfo(Struct, frozen=True):
    """What expires, soonest first."""

    items: tuple[ExpiryItem, ...]
    last_snapshot: datetime | None = None
    #: In milliseconds.
    snapshot_max_age: int | None = None


class RenewedAuthority(Struct, frozen=True):
    """The cluster's certificate authority after a renewal."""

    #: The new `ca.pem`.
    certificate: str
    expires: datetime
