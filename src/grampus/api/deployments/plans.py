"""Describes what a deployment has done to each workflow and service, or would do."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Any

from grampus.api.backend import Backend
from grampus.api.definitions.old_names import describe_uses
from grampus.api.definitions.remarks import remarks_on
from grampus.api.definitions.schedule_changes import describe_schedule_changes
from grampus.api.deployments.differences import (
    CodeComparison,
    definition_diff,
)
from grampus.api.requests.run_filter import with_cancel_command
from grampus.api.schemas.workflows.deployments import DeploymentChange
from grampus.domain.access.visible import Visible
from grampus.domain.definition.file_changes import differs_beyond_files
from grampus.domain.reason_codes import ReasonCode
from grampus.domain.workflow import Workflow
from grampus.ledger.deployments.commands import Changed, Published
from grampus.ledger.deployments.queries import read_origin
from grampus.ledger.runs.queries.queries import RunQueries


def describe_other(changed: Changed) -> DeploymentChange:
    notes = [with_cancel_command(changed.note, changed.name)] if changed.note else []
    return DeploymentChange.of(
        changed, file="", version=None, before=None, notes=notes, definition="", files=[]
    )


def spend_on_plan(queries: RunQueries, names: list[str]) -> None:
    """Raises TooHeavy if the versions that a deployment replaces are large."""
    if queries.database.meter is not None:
        for name in names:
            queries.workflow(name)


class Plan:
    def __init__(self, backend: Backend, visible: Visible, source: str, dry_run: bool) -> None:
        self._backend = backend
        self._visible = visible
        self._source = source
        self._dry_run = dry_run
        self._code = CodeComparison(backend)
        self._now = backend.clock.now()  # In a work process, each reading is a call to the server.

    async def describe(self, workflow: Workflow, file: str, result: Published) -> DeploymentChange:
        backend, name, notes = self._backend, workflow.name, list(result.changes)
        found: dict[str, Any] = {"change": "changed" if notes else "same"}
        if result.before is None:
            found["change"] = "new"
        elif result.created:
            found = await self._compare(workflow, result.before)
            if self._dry_run:  # Otherwise they are among the remarks.
                asked = workflow, self._now, result.before
                notes += await backend.reads.query(describe_schedule_changes, *asked)
            if found.get("definition") == "":
                notes.append("the definition differs only in hidden values, such as a password")
            notes += await self._replaced(name, result.before)
        # Remarks about workflows that don't exist yet would be wrong before they are published.
        if not self._dry_run and (result.created or workflow.service is not None):
            remarks = await remarks_on(backend, workflow, result.created, self._visible, self._now)
            notes += (line for line in remarks.splitlines() if line not in result.changes)
        return DeploymentChange(
            kind="workflow" if workflow.service is None else "service", name=name, file=file,
            version=result.version, before=result.before, notes=notes,
            **{"definition": "", "files": [], **found},
        )  # fmt: skip

    async def add_old_names(
        self, items: list[DeploymentChange], workflows: Iterable[Workflow]
    ) -> None:
        """Notes what still uses the old name of each renamed workflow."""
        by_name = {each.name: each for each in items if each.kind == "workflow"}
        pruned = [each for each in by_name.values() if each.change == "pruned"]
        planned: dict[str, Workflow | None] = {each.name: each for each in workflows}
        planned |= {each.name: None for each in pruned}
        for old in pruned:
            if old.notes and ReasonCode.RENAMED.is_in(old.notes[0]):
                new, query = (
                    by_name[ReasonCode.RENAMED.detail(old.notes[0])],
                    self._backend.reads.query,
                )
                uses = await query(describe_uses, old.name, new.name, planned, self._visible)
                new.notes.extend([use for use in uses if use not in new.notes])

    async def _compare(self, new: Workflow, before: int) -> dict[str, Any]:
        view = await self._backend.reads.query(RunQueries.workflow, new.name, before)
        if view is None:
            return {"change": "changed"}
        old = view.definition
        found: dict[str, Any] = {"change": "changed" if differs_beyond_files(old, new) else "files"}
        if self._dry_run:
            found["files"] = await self._code.files(old.bundle, new.bundle) or []
            if found["change"] == "changed":
                found["definition"] = await asyncio.to_thread(definition_diff, old, new)
        return found

    async def _replaced(self, name: str, version: int) -> list[str]:
        origin = await self._backend.reads.query(read_origin, name, version)
        if self._source and origin is not None and origin.restored is not None:
            return [f"replaces the rollback to v{origin.restored}"]
        if self._source and origin is not None and not origin.source:
            return [f"replaces v{version}, which was applied by hand"]
        return []
