"""Builds the responses that contain workflows' definitions, on a thread or in a work process."""

from __future__ import annotations

import msgspec

from grampus.api.requests import paging
from grampus.api.reruns.outdated_views import count_by_workflow
from grampus.api.responses import workflow_answer
from grampus.api.schemas.workflows.workflows import WorkflowPage
from grampus.domain.access.visible import Visible
from grampus.domain.definition.labels import Labels
from grampus.domain.flow.downgrade import without_new_marks
from grampus.domain.strict_rules import without_marks
from grampus.ledger.deployments.queries import read_origin
from grampus.ledger.runs.queries.queries import RunQueries

#: By User-Agent. They read the definition for `run start -p`, and refuse fields they don't know.
_FOR_EARLIER_CLIENTS = {None: without_marks, "grampus": without_new_marks}


def encode_workflows(
    queries: RunQueries, limit: int, after: str, visible: Visible, labels: Labels
) -> bytes:
    views = queries.workflows(limit + 1, after, visible, labels)
    more = paging.of_name(views[limit - 1].name) if len(views) > limit else None
    outdated = count_by_workflow(queries)
    items = [
        workflow_answer(view).model_copy(update={"outdated": outdated[view.name]})
        for view in views[:limit]
    ]
    return WorkflowPage(items=items, next=more).model_dump_json().encode()


def encode_workflow(
    queries: RunQueries, name: str, version: int | None, passwords: bool, user_agent: str | None
) -> bytes:
    """Returns b"" if there is no such version."""
    view = queries.workflow(name, version)
    if view is None:
        return b""
    if make_readable := _FOR_EARLIER_CLIENTS.get(user_agent):
        view = msgspec.structs.replace(view, definition=make_readable(view.definition))
    origin = read_origin(queries, name, view.version)
    return workflow_answer(view, passwords, origin).model_dump_json().encode()
