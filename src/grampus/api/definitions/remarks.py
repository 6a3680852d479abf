"""Collects the remarks for a user who has applied a workflow or service."""

from __future__ import annotations

from grampus.api.backend import Backend
from grampus.api.definitions.datasets import (
    describe_datasets,
    describe_order,
    describe_other_writers,
)
from grampus.api.definitions.followed_workflows import describe_followed
from grampus.api.definitions.old_names import describe_dates
from grampus.api.definitions.resources import describe_resources
from grampus.api.definitions.schedule_changes import describe_schedule_changes
from grampus.api.definitions.secrets import describe_secrets
from grampus.api.definitions.started_workflows import describe_started
from grampus.domain.access.visible import Visible
from grampus.domain.datasets.options import has_datasets
from grampus.domain.definition.groups import describe_groups
from grampus.domain.workflow import DEFAULT_GROUP, StartWorkflow, Workflow
from grampus.ledger.isolation.queries import read_new_team
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.services.queries.rollbacks import explain_unchanged


async def remarks_on(
    backend: Backend, workflow: Workflow, created: bool, visible: Visible, now: int
) -> str:
    """Returns one line for each thing that the definition needs and that does not exist yet."""
    notes = [
        await describe_secrets(backend, workflow, created, visible),
        await describe_followed(backend, workflow),
        await describe_started(backend, workflow),
    ]
    if created:
        notes += await backend.reads.query(describe_schedule_changes, workflow, now)
        notes += await backend.reads.query(describe_dates, workflow, visible)
        if team := await backend.reads.query(read_new_team, workflow.name):
            notes.append(
                f"{workflow.name} now belongs to the team {team}, which has its own home and /tmp."
                " To give it other files, use the workers' setting team_paths"
            )
            if workflow.service is not None:
                notes.append(
                    "to move its running replicas to that team too, run:"
                    f" grampus service restart {workflow.name}"
                )
    if workflow.service is not None:
        notes.append(await backend.reads.query(explain_unchanged, workflow))
    if tasks := [(t.name, t.group) for t in workflow.tasks if t.group != DEFAULT_GROUP]:
        workers = await backend.reads.query(RunQueries.workers)
        notes += describe_groups(tasks, {each.group for each in workers if each.state == "LIVE"})
    notes += await describe_resources(backend, workflow)
    notes += await describe_datasets(backend, workflow)
    if created and has_datasets(workflow):
        notes += await backend.reads.query(describe_other_writers, workflow.name, visible)
    starts_others = any(isinstance(task.action, StartWorkflow) for task in workflow.tasks)
    if created and (starts_others or has_datasets(workflow)):
        notes += await backend.reads.query(describe_order, workflow)
    return "\n".join(filter(None, notes))
