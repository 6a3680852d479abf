"""Answers about automatic backups and scrubs."""

from __future__ import annotations

from datetime import datetime

from msgspec import Struct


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
    #: The servers that don't respond.
    silent: list[str]
    #: Whether you have saved the key to secrets and passwords; None if there are none.
    is_key_saved: bool | None
