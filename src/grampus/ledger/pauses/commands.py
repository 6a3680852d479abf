"""The commands for pauses with an end, for those of projects, and for unstarted runs."""

from __future__ import annotations

from grampus.ledger.commands import Command
from grampus.ledger.runs.apply.rows.pause_rows import Kind


class PauseUntil(Command, frozen=True, tag="pause-until"):
    """Pauses, or moves the end of a pause. One without an end needs `force`. Answer: "paused"."""

    at: int
    kind: Kind
    name: str
    until: int
    by: str
    force: bool = False


class EndPause(Command, frozen=True, tag="end-pause"):
    """Resumes, unless the pause has another end than `until` by now. Answer: "active"."""

    at: int
    kind: Kind
    name: str
    until: int


class PauseUnstarted(Command, frozen=True, tag="pause-unstarted"):
    """Pauses up to `limit` runs that haven't started a task, if their workflow is paused. Answer:
    their number."""

    at: int
    name: str
    limit: int


class PauseProject(Command, frozen=True, tag="pause-project"):
    """Pauses or resumes schedules together. Answer: those that have a pause of their own, which
    this never shortens."""

    at: int
    project: str
    schedules: tuple[str, ...]
    paused: bool
    until: int | None
    by: str
