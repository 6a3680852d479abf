"""Declares and reads the options by which `run list`, `cancel` and `delete` select runs."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any, NamedTuple

import typer

from grampus.cli.label_options import split_commas
from grampus.cli.options import find_run
from grampus.cli.run.arguments import definition, parse_pairs, values_for, with_allowed
from grampus.cli.task_names import workflow_name
from grampus.errors import InvalidInput, NotFound, Problem, UsageError

if TYPE_CHECKING:
    from grampus.sdk.client import Client

OfWorkflow = Annotated[
    str | None,
    typer.Option(metavar="NAME", callback=workflow_name, help="Only runs of this workflow."),
]
States = Annotated[
    list[str] | None,
    typer.Option(metavar="STATE", help="Only runs in this state, such as FAILED; may be repeated."),
]
Since = Annotated[
    str | None,
    typer.Option(metavar="TIME", help="Only runs created since then: 2h, 22:30, 2026-11-21T06:00."),
]
Before = Annotated[str | None, typer.Option(metavar="TIME", help="Only runs created before then.")]
WithParams = Annotated[
    list[str] | None,
    typer.Option(
        *("-p", "--param"),
        metavar="KEY=VALUE",
        help="Only runs with this value of a param; needs --workflow, may be repeated.",
    ),
]
OfBackfill = Annotated[str | None, typer.Option(metavar="ID", help="Only runs of this backfill.")]
OfParent = Annotated[
    str | None,
    typer.Option(metavar="RUN", help="Only runs that tasks of this run have started."),
]


class RunFilters(NamedTuple):
    """The options as they were given."""

    workflow: str | None
    states: list[str] | None
    since: str | None
    until: str | None
    params: list[str] | None
    backfill: str | None
    parent: str | None
    tags: list[str] | None
    owners: list[str] | None

    @property
    def is_given(self) -> bool:
        return any(each not in (None, []) for each in self)

    def read(self) -> dict[str, Any]:
        """Checks what needs no server, and returns the input of `look_up`. Raises InvalidInput and
        UsageError."""
        states, pairs = self.states or [], self.params or []
        return read_filters(states, self.since, self.until, self.workflow, pairs) | {
            "workflow": self.workflow,
            "backfill": self.backfill,
            "parent": self.parent,
            "tags": split_commas(self.tags),
            "owners": split_commas(self.owners),
        }


def look_up(client: Client, wanted: dict[str, Any]) -> dict[str, Any]:
    """Returns the filters for `Client.runs`, with typed params and complete IDs."""
    found = dict(wanted)
    if wanted["params"]:
        found["params"] = values_to_find(client, wanted["workflow"], wanted["params"])
    if wanted["backfill"] is not None:
        found["backfill"] = client.backfills.show(wanted["backfill"]).id
    if wanted["parent"] is not None:
        found["parent"] = find_run(client, wanted["parent"]).id
    return found


def read_filters(
    states: list[str], since: str | None, until: str | None, workflow: str | None, pairs: list[str]
) -> dict[str, Any]:
    """Returns the arguments `state`, `since`, `until` and `params` for `Client.runs`. The params
    are texts. Raises InvalidInput and UsageError."""
    from datetime import datetime

    from grampus.cli.times import parse_time
    from grampus.clock import SystemClock
    from grampus.domain.run import RunState

    for state in states:
        if state.upper() not in list(RunState):
            problem = Problem("there is no such state", field="--state", found=state)
            raise InvalidInput([with_allowed(problem, list(RunState))])
    if pairs and workflow is None:
        raise UsageError("-p needs --workflow: only params of one workflow can be compared")
    now = datetime.fromtimestamp(SystemClock().now() / 1000).astimezone()
    return {
        "state": [state.upper() for state in states] or None,
        "since": None if since is None else parse_time("--since", since, now),
        "until": None if until is None else parse_time("--until", until, now),
        "params": parse_pairs(pairs),
    }


def values_to_find(client: Client, workflow: str, texts: dict[str, str]) -> dict[str, Any]:
    """Converts the texts to the types of the params, as `run start` does. They stay texts if the
    workflow was deleted, because its runs are kept."""
    try:
        declared = definition(client, workflow, None)
    except NotFound:
        return dict(texts)
    return values_for(declared, texts)
