"""Answers about held work, what expires, diagnostics, backups and scrubs."""

from __future__ import annotations

from datetime import datetime

from msgspec import Struct


class HeldWork(Struct, frozen=True):
    """A run or a backfill that `cluster restore --hold` has held."""

    id: str
    #: `run` or `backfill`.
    kind: str
    workflow: str
    #: The planned tick of a run that a schedule has started.
    tick: datetime | None = None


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


#: The folder in an archive of diagnostics, and its file with a `DiagnosedNode` for each node.
DIAGNOSTICS_FOLDER, DIAGNOSTICS_SUMMARY = "grampus-diagnostics", "nodes.json"


class DiagnosedNode(Struct, frozen=True, kw_only=True):
    """A node that was asked for its diagnostics."""

    #: `server` or `worker`.
    role: str
    name: str
    #: Why it is missing from the archive; "" if it has answered.
    problem: str = ""


class KeptBackup(Struct, frozen=True):
    """An automatic backup."""

    taken: datetime
    #: The folder on its server, or the URL, that `grampus cluster restore` takes.
    location: str


class BackupsInfo(Struct, frozen=True):
    """The automatic backups of one server."""

    #: Where the next one goes; "" if backups are off.
    destination: str
    #: True for a bucket or a network file system.
    leaves_machine: bool
    #: Oldest first.
    kept: list[KeptBackup]
    is_running: bool
    #: Why the last one didn't succeed, or "".
    problem: str


class ScrubInfo(Struct, frozen=True):
    """A server's running scrub, or else its last one."""

    began: datetime | None
    finished: datetime | None
    is_running: bool
    read_bytes: int
    total_bytes: int
    #: The number of damaged files that it has found.
    damaged: int
    #: Why it can't continue, or "".
    problem: str


class ServerUpkeep(Struct, frozen=True):
    """The automatic backups and the scrub of one server."""

    name: str
    backups: BackupsInfo
    scrub: ScrubInfo


class UpkeepInfo(Struct, frozen=True):
    """The automatic backups and the scrubs of all servers."""

    servers: list[ServerUpkeep]
    #: The servers that don't respond, or run an earlier release.
    silent: list[str]
    #: Whether you have saved the key to secrets and passwords; None if there are none.
    is_key_saved: bool | None
