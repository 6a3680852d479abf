"""Defines the answers about workflows that are stored on the server."""

from __future__ import annotations

from datetime import datetime
from typing import Any

from msgspec import Struct


class Applied(Struct, frozen=True, kw_only=True):
    """The result of applying a workflow.

    `created`: False if the newest version was the same already.
    `note`: a remark for the user, or "".
    """

    name: str
    version: int
    created: bool
    note: str = ""


class Origin(Struct, frozen=True, kw_only=True):
    """Where a version comes from. Texts are empty if they are not known.

    `source`: the project that has deployed it; empty if it was applied by hand.
    `file`: the file that declares it, relative to the project or the repository.
    `author`, `message`: those of the commit.
    `dirty`: whether files had changes that were not committed.
    `restored`: for a rollback, the version that it has brought back.
    `files_only`: whether it differs from the version before only in the files of its project.
    """

    source: str = ""
    file: str = ""
    commit: str = ""
    branch: str = ""
    author: str = ""
    message: str = ""
    committed_at: datetime | None = None
    dirty: bool = False
    restored: int | None = None
    files_only: bool = False


class WorkflowVersion(Struct, frozen=True, kw_only=True):
    """A version of a workflow, without its definition: see `Client.workflow`.

    `trial`: whether this version was only run as a trial, and not applied.
    `outdated`: how many of its dates are outdated; only from `Client.workflows`.
    `failing`: whether its newest finished date has failed; only from `Client.workflows`.
    `author`: who applied it; None if that is not known.
    """

    version: int
    applied_at: datetime
    trial: bool = False
    author: str | None = None
    origin: Origin | None = None


class WorkflowInfo(Struct, frozen=True, kw_only=True):
    """One version of a workflow.

    `definition`: the declaration in its canonical form. Durations are in ms.
    `active_runs`: number of runs that have not ended.
    `trial`: whether this version was only run as a trial, and not applied.
    `paused_until`: when its pause ends by itself, or None.
    """

    name: str
    version: int
    paused: bool
    applied_at: datetime
    definition: dict[str, Any]
    active_runs: int
    trial: bool = False
    origin: Origin | None = None
    outdated: int = 0
    task_count: int | None = None
    failing: bool = False
    paused_until: datetime | None = None

    @property
    def tags(self) -> tuple[str, ...]:
        """The tags of this version."""
        return tuple(self.definition.get("tags", ()))

    @property
    def owners(self) -> tuple[str, ...]:
        """The owners of this version."""
        return tuple(self.definition.get("owners", ()))
