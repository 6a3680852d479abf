"""Bodies of the routes for automatic backups and scrubs."""

from __future__ import annotations

from pydantic import Field

from grampus.api.schemas.base import Answer, Time


class BackupLine(Answer):
    taken: Time
    location: str = Field(description="The folder on that server, or the URL, to restore from.")


class BackupsAnswer(Answer):
    destination: str = Field(description="Where the next one goes; empty if backups are off.")
    leaves_machine: bool = Field(description="True for a bucket or a network file system.")
    kept: list[BackupLine] = Field(description="Oldest first.")
    is_running: bool
    problem: str = Field(description="Why the last one didn't succeed; empty if it did.")


class ScrubAnswer(Answer):
    """The scrub that is running, or else the last one."""

    began: Time | None
    finished: Time | None
    is_running: bool
    read_bytes: int
    total_bytes: int
    damaged: int = Field(description="Number of damaged files that it has found.")
    problem: str = Field(description="Why it can't continue; empty if it can.")


class ServerUpkeepAnswer(Answer):
    name: str
    backups: BackupsAnswer
    scrub: ScrubAnswer


class UpkeepAnswer(Answer):
    servers: list[ServerUpkeepAnswer]
    silent: list[str] = Field(description="Servers that don't respond.")
    is_key_saved: bool | None = Field(
        description="Whether you have saved the key to secrets and passwords; null without any."
    )
