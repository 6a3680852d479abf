"""Checks a run that somebody starts by hand, without a tick, against the workflow's dates."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from contextlib import suppress
from typing import Any

import msgspec
from msgspec.structs import replace

from grampus.api.responses import local_text
from grampus.domain.datasets.options import uses_of
from grampus.domain.datasets.runs_by_hand import (
    GIVEN_DAY,
    describe_missing_tick,
    uses_tick,
)
from grampus.domain.datasets.selectors import SelectorError, render_uses
from grampus.domain.schedules.schedule_names import schedules_of
from grampus.domain.schedules.window import window_at
from grampus.domain.templates.template import references_in, texts_in
from grampus.domain.workflow import StartWorkflow, Workflow
from grampus.errors import Refused
from grampus.ledger.runs.apply.datasets.dated_partitions import read_dates
from grampus.ledger.runs.commands import SubmitRun
from grampus.ledger.runs.dataset_rows import latest_key
from grampus.ledger.runs.partition_rows import read_content_ids
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import read_tick_sources
from grampus.storage.sqlite import Database


def may_write(workflow: Workflow) -> bool:
    """Other workflows need no `check_run_by_hand`."""
    return any(task.writes or isinstance(task.action, StartWorkflow) for task in workflow.tasks)


def check_run_by_hand(
    queries: RunQueries, workflow: Workflow, submit: SubmitRun, given: Collection[str]
) -> SubmitRun:
    """Returns the command with its mark, if it needs one. `given` names the params that aren't
    defaults. Raises Refused if the run is known to write a partition that needs a tick."""
    window = window_at(read_tick_sources(queries, workflow), submit.tick)
    days = _day_params(workflow).intersection(given)
    scope = {"params": msgspec.json.decode(submit.params), "tick": window.scope()}
    _refuse_dated(queries.database, workflow, window.tz, _render_writes(workflow, scope, days))
    return replace(submit, request=submit.request + GIVEN_DAY) if days else submit


def _day_params(workflow: Workflow) -> set[str]:
    """Returns the params whose default, or whose value in a schedule, depends on the tick."""
    values = [(param.name, param.default) for param in workflow.params]
    for schedule in schedules_of(workflow).values():
        values += (schedule.params or {}).items()
    return {name for name, value in values if any(map(uses_tick, texts_in(value)))}


def _render_writes(
    workflow: Workflow, scope: Mapping[str, Any], days: set[str]
) -> dict[str, set[str]]:
    """Returns the partitions that the run will write, as far as its params and tick show. It leaves
    out those that are named by one of the params `days`."""
    written: dict[str, set[str]] = {}
    for task in workflow.tasks:
        if task.when is not None or task.dynamic:
            continue  # It may not run.
        for use in uses_of(task):
            if use.writes_partitions and days.isdisjoint(references_in(use.partitions).params):
                with suppress(SelectorError):  # It needs an output, or the task will report it.
                    names = render_uses([use], scope)[use.dataset]
                    written.setdefault(use.dataset, set()).update(names)
    return written


def _refuse_dated(
    db: Database, workflow: Workflow, tz: str, written: Mapping[str, set[str]]
) -> None:
    for name, parts in written.items():
        present = read_content_ids(db, latest_key(db, name, ""), sorted(parts))
        for part, date in read_dates(db, workflow.name, name, present).items():
            tick = local_text(date, tz)
            raise Refused(describe_missing_tick(workflow.name, f"{name}/{part}", tick))
