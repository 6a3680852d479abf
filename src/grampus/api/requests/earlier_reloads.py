"""Checks a run by hand of a workflow that was published under the earlier data rules.

Under those, such a run could reload the newest date. Once it no longer does, that date's readers
would keep their old rows, so the run is refused until the workflow is published again.
"""

from __future__ import annotations

import re

from grampus.api.responses import local_text
from grampus.domain.graph import templated_fields
from grampus.domain.schedules.schedule_names import name_range
from grampus.domain.schedules.window import Window
from grampus.domain.templates.template import is_template, texts_in, tick_scope
from grampus.domain.workflow import StartWorkflow, Workflow
from grampus.errors import Refused
from grampus.ledger.runs.dataset_rows import latest_key
from grampus.ledger.runs.partition_rows import read_shape
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version
from grampus.ledger.succeeded_ticks.earlier_reloads import find_newest_date, had_params

#: The fields that name a day, or where a window begins. A timestamp may be just a label.
_FIELD = re.compile(
    r"\btick\.(?:end\.)?(start|covered|date|yesterday|tomorrow|year|month|day|weekday)\b"
)
_HANDED_ON = "SELECT name FROM tick_version WHERE used = ?1 AND date = ?2 AND workflow = ?1"
_HAS_DEPENDENTS = """
SELECT 1 FROM follower_name WHERE name = ?1 OR name > ?2 AND name < ?3
UNION ALL SELECT 1 FROM tick_link WHERE (used = ?1 OR used > ?2 AND used < ?3) AND last = first
UNION ALL SELECT 1 FROM tick_link WHERE (used = ?1 OR used > ?2 AND used < ?3) AND last > first
LIMIT 1
"""


def refuse_reload(queries: RunQueries, workflow: Workflow, window: Window, params: bytes) -> None:
    """Raises Refused if the run would have been a reload. Rule 5 covers partitioned datasets."""
    db, name = queries.database, workflow.name
    date = find_newest_date(db, name, window.end)
    if date is None or not had_params(db, name, date, workflow, params):
        return
    written = (dataset for (dataset,) in db.query(_HANDED_ON, (name, date)))
    datasets = sorted({x for x in written if read_shape(db, latest_key(db, x, "")) is None})
    if not datasets or not db.one(_HAS_DEPENDENTS, name_range(name)):
        return
    if not _loads_other_data(queries, workflow, window, date):
        raise Refused(
            f"a run without a date no longer reloads the newest date of {name}, so that date's"
            f" readers wouldn't get what it writes to {', '.join(datasets)}. To reload that date:"
            f" grampus run start {name} --tick {local_text(date, window.tz)}. To run it without a"
            " date, publish the workflow again first"
        )


def _loads_other_data(queries: RunQueries, workflow: Workflow, window: Window, date: int) -> bool:
    """Returns True if the tasks' templates give the run other days than the newest date had."""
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
