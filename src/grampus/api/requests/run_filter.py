"""Reads the conditions in the query of `GET /runs`: workflow, states, time, params, backfill,
tags and owners."""

from __future__ import annotations

from typing import Annotated

from fastapi import Depends, Query, Request
from pydantic import WithJsonSchema

from grampus.api.requests.label_filter import Owners, Tags, read_label_filter
from grampus.api.requests.time_parameters import TIME_SCHEMA, read_time
from grampus.api.rights.rights import rights_of
from grampus.domain.run import RunState
from grampus.domain.scalars.suggestions import did_you_mean
from grampus.errors import InvalidInput, Problem
from grampus.ledger.runs.queries.run_list import MAX_PARAM_RUNS, RunFilter

#: Beginning of the query parameters that select runs by a param.
PARAM = "param."
#: Describes these parameters for OpenAPI, and makes `check_query_parameters` accept them.
PARAM_DOC = {
    "name": f"{PARAM}NAME",
    "in": "query",
    "required": False,
    "description": "Only runs whose param NAME has this value, as text or as JSON; may be repeated "
    f"for several params. Only with `workflow`, and only in its newest {MAX_PARAM_RUNS} runs.",
    "schema": {"type": "string"},
}
_STATE = {"type": "string", "enum": list(RunState)}
#: A single value stays valid, for clients that were generated from an earlier schema.
_STATES = {"anyOf": [_STATE, {"type": "array", "items": _STATE}, {"type": "null"}]}
_TIME = "2026-11-21T06:00:00Z"


async def run_filter(
    request: Request,
    workflow: Annotated[
        str | None, Query(max_length=64, description="Only runs of this workflow.")
    ] = None,
    parent: Annotated[
        str | None,
        Query(max_length=12, description="Only runs that tasks of the run with this ID started."),
    ] = None,
    state: Annotated[
        list[str] | None,
        Query(description="Only runs in this state; may be repeated for several states."),
        WithJsonSchema(_STATES),
    ] = None,
    since: Annotated[
        str | None,
        Query(
            description="Only runs that were created at this time or later.",
            json_schema_extra=TIME_SCHEMA,
            examples=[_TIME],
        ),
    ] = None,
    until: Annotated[
        str | None,
        Query(
            description="Only runs that were created before this time.",
            json_schema_extra=TIME_SCHEMA,
            examples=[_TIME],
        ),
    ] = None,
    backfill: Annotated[
        str | None,
        Query(
            max_length=64,
            description="Only runs of the backfill with this ID.",
            examples=["bf-k3v7x2m4q7ab"],
        ),
    ] = None,
    tag: Tags = None,
    owner: Owners = None,
    current: Annotated[
        bool, Query(description="Leave out runs that a rerun has replaced, as the grid does.")
    ] = False,
) -> RunFilter:
    """Raises InvalidInput."""
    return RunFilter(
        workflow=workflow,
        parent=parent,
        states=_read_states(state or []),
        since=None if since is None else read_time("since", since),
        until=None if until is None else read_time("until", until),
        params=_read_params(request, workflow),
        backfill=backfill,
        is_current=current,
        labels=read_label_filter(tag, owner),
        visible=rights_of(request).visible,
    )


TheFilter = Annotated[RunFilter, Depends(run_filter)]


def with_cancel_command(text: str, workflow: str) -> str:
    """Adds the command to a text of the ledger that advises cancelling runs. Such a text is
    released, so the ledger can't change it."""
    command = f" with `grampus run cancel --workflow {workflow}`"
    return text + command if text.endswith("cancel them") else text


def _read_states(texts: list[str]) -> tuple[str, ...]:
    known = list(RunState)
    problems = [
        Problem(
            f"there is no such state{did_you_mean(text.upper(), known)}",
            field="query.state",
            found=repr(text[:60]),
            allowed=", ".join(known),
        )
        for text in texts
        if text not in known
    ]
    if problems:
        raise InvalidInput(problems)
    return tuple(texts)


def _read_params(request: Request, workflow: str | None) -> tuple[tuple[str, str], ...]:
    """Returns names and values of the parameters `param.NAME`."""
    found = [
        (name.removeprefix(PARAM), value)
        for name, value in request.query_params.multi_items()
        if name.startswith(PARAM)
    ]
    if found and workflow is None:
        message = "needs `workflow`: only params of one workflow can be compared"
        raise InvalidInput([Problem(message, field=f"query.{PARAM}{found[0][0][:60]}")])
    return tuple(found)
