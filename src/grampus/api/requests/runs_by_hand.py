"""Checks a run that somebody starts by hand, without a tick, against the workflow's dates."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from contextlib import suppress
from typing import Any

import msgspec
from msgspec.structs import replace

from grampus.api.responses import local_text
from grampus.domain.datasets.options import uses_of
from grampus.domain.datasets.runs_by_hand import (
    GIVEN_DAY,
    OTHER_DATA,
    describe_missing_tick,
    uses_tick,
)
from grampus.domain.datasets.selectors import SelectorError, render_uses
from grampus.domain.graph import templated_fields
from grampus.domain.schedules.schedule_names import schedules_of
from grampus.domain.schedules.window import Window, window_at
from grampus.domain.templates.template import is_template, references_in, texts_in, tick_scope
from grampus.domain.workflow import StartWorkflow, Workflow
from grampus.errors import Refused
from grampus.ledger.runs.apply.datasets.dated_partitions import read_dates
from grampus.ledger.runs.commands import SubmitRun
from grampus.ledger.runs.dataset_rows import latest_key
from grampus.ledger.runs.partition_rows import read_content_ids
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version, read_tick_sources
from grampus.ledger.succeeded_ticks.reloads import find_newest_date
from grampus.storage.sqlite import Database

#: The fields that name a day, or where a window begins. A timestamp may be just a label.
_FIELD = re.compile(
    r"\btick\.(?:end\.)?(start|covered|date|yesterday|tomorrow|year|month|day|weekday)\b"
)


def may_write(workflow: Workflow) -> bool:
    """Other workflows need no `check_run_by_hand`."""
    return any(task.writes or isinstance(task.action, StartWorkflow) for task in workflow.tasks)


def check_run_by_hand(
    queries: RunQueries, workflow: Workflow, submit: SubmitRun, given: Collection[str]
) -> SubmitRun:
    """Returns the command with its mark, if it needs one. `given` names the params that aren't
    defaults. Raises Refused if the run is known to write a partition that needs a tick."""
    window = window_at(read_tick_sources(queries, workflow), submit.tick)
    if workflow.data_rules:
        days = _day_params(workflow).intersection(given)
        scope = {"params": msgspec.json.decode(submit.params), "tick": window.scope()}
        _refuse_dated(queries.database, workflow, window.tz, _render_writes(workflow, scope, days))
        mark = GIVEN_DAY if days else ""
    else:
        mark = OTHER_DATA if _loads_other_data(queries, workflow, window) else ""
    return replace(submit, request=submit.request + mark)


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


def _loads_other_data(queries: RunQueries, workflow: Workflow, window: Window) -> bool:
    """Returns True if the tasks' templates give the run other days than the newest date had."""
    date = find_newest_date(queries.database, workflow.name, window.end)
    if date is None:
        return False
    fields = _read_tick_fields(queries, workflow)
    if not fields.isdisjoint(("start", "covered")):
        return True
    now, then = window.scope(), tick_scope(date, window.tz)
    return any(now[field] != then[field] for field in fields)


def _read_tick_fields(queries: RunQueries, workflow: Workflow) -> set[str]:
    """Sub-workflows count too, because they inherit the tick."""
    fields, reached, names = set[str](), [workflow], {workflow.name}
    for each in reached:
        for task in each.tasks:
            for text in filter(is_template, texts_in([x.value for x in templated_fields(task)])):
                fields.update(_FIELD.findall(text))
            if isinstance(task.action, StartWorkflow) and task.action.name not in names:
                names.add(task.action.name)
                if started := newest_version(queries, task.action.name):
                    reached.append(started)
    return fields
