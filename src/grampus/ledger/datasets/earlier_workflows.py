"""Finds the workflows that were last published under the earlier data rules, and what they face."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from msgspec.structs import replace

from grampus.domain.datasets.latest import written_as_latest, written_by
from grampus.domain.datasets.options import uses_of
from grampus.domain.flow.own_partitions import daily, find_dates
from grampus.domain.health.condition import Condition
from grampus.domain.validation.dated_reads import check_reads, datasets_to_check
from grampus.domain.validation.earlier_definitions import find_new_waits, implied_dates
from grampus.domain.workflow import Workflow
from grampus.ledger.runs.dataset_flow.earlier_writers import find_built_on
from grampus.ledger.runs.dataset_rows import latest_key
from grampus.ledger.runs.earlier_versions import is_earlier_version
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.graph_cache import read_definition
from grampus.ledger.runs.partition_rows import as_json
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version
from grampus.ledger.runs.queries.work.dated_reads import read_example, read_writer_ticks

_EARLIER = """
SELECT w.name, v.content FROM json_each(?) j CROSS JOIN workflow w ON w.name = j.value
CROSS JOIN workflow_version v ON v.name = w.name AND v.version = w.version
WHERE NOT w.deleted AND CAST(v.content AS TEXT) ->> 'data_rules' IS NULL
"""
#: Part of the warning that a definition has if it passes a `template()` that isn't filled in.
_UNFILLED = "keeps its braces as an argument"
_REPUBLISH = "publish it again"
_CANDIDATES = """
SELECT w.name FROM workflow w CROSS JOIN workflow_version v USING (name, version)
WHERE NOT w.deleted AND (?1 IS NULL OR w.name IN (SELECT value FROM json_each(?1)))
AND (instr(v.content, CAST('"reads":' AS BLOB))
    OR instr(v.content, CAST('"writes":' AS BLOB)) OR instr(v.content, CAST(?2 AS BLOB)))
AND (CAST(v.content AS TEXT) ->> 'data_rules' IS NULL
    OR instr(v.content, CAST('"writes":' AS BLOB))
    AND w.version <= (SELECT version FROM earlier_version WHERE name = w.name)) ORDER BY w.name
"""


def read_earlier(queries: RunQueries, names: Sequence[str]) -> dict[str, Workflow]:
    """Returns the newest version of each of these workflows, if it is from the earlier rules."""
    rows = queries.database.query(_EARLIER, (as_json(names),))
    return {name: read_definition(content) for name, content in rows}


def list_earlier_users(queries: RunQueries, among: list[str] | None = None) -> list[str]:
    """Returns those that may be affected."""
    names = None if among is None else as_json(among)
    return [name for (name,) in queries.database.query(_CANDIDATES, (names, _UNFILLED))]


def judge_earlier(queries: RunQueries, name: str) -> Condition | None:
    """Returns a condition if the workflow is from the earlier rules, and today's affect it."""
    return join_conditions(_judge_rules(queries, name), _judge_writers(queries, name))


def join_conditions(first: Condition | None, second: Condition | None) -> Condition | None:
    """A workflow has only one condition of a kind, which has to name all that will change."""
    if first is None or second is None:
        return first or second
    remedy = first.remedy + second.remedy.removeprefix(_REPUBLISH)
    return replace(first, cause=f"{first.cause}. Also, {second.cause}", remedy=remedy)


def has_earlier_writers(queries: RunQueries, graph: Graph) -> bool:
    if not any(task.writes for task in graph.tasks):
        return False
    return is_earlier_version(queries.database, graph.workflow.name, graph.version)


def describe_lost_options(queries: RunQueries, old: Graph, new: Workflow) -> list[str]:
    """Names the options that the upgrade has given the writers of `old`, and that `new` lacks."""
    if not has_earlier_writers(queries, old):
        return []
    db = queries.database
    kept = {name for task in new.tasks for name in written_as_latest(task)}
    lost = set(find_built_on(db, old.workflow)).intersection(find_built_on(db, new)) - kept
    changes = [
        f"a date that runs again starts without its earlier writes to {name}"
        f" (`{name}@latest` before)"
        for name in sorted(lost)
    ]
    if any(use.is_write and not use.allows_empty for task in new.tasks for use in uses_of(task)):
        changes.append("a task fails if it would empty all that it writes (`allow_empty` before)")
    return changes


def _judge_writers(queries: RunQueries, name: str) -> Condition | None:
    db = queries.database
    version = db.value("SELECT version FROM workflow WHERE name = ? AND NOT deleted", (name,))
    graph = version and queries.graph(name, version)
    if not graph or not has_earlier_writers(queries, graph):
        return None
    options = "`allow_empty`, so they may leave no data"
    remedy = f"{_REPUBLISH}. If a task may empty what it writes, add `allow_empty: true` first"
    if built_on := find_built_on(db, graph.workflow):
        latest = " and ".join(f"{each}@latest" for each in built_on)
        options += f", and {latest}, so a date that runs again adds its rows again"
        remedy += f". If it has to build on the newest state, write {latest}"
    cause = f"{name} was published before the upgrade, and its writers have {options}"
    return Condition("earlier_data_rules", name, cause, remedy, "warning")


def _judge_rules(queries: RunQueries, name: str) -> Condition | None:
    if (workflow := read_earlier(queries, [name]).get(name)) is None:
        return None
    db = queries.database
    found = {x: read_example(db, latest_key(db, x, "")) for x in datasets_to_check(workflow)}
    tables = {dataset: example for dataset, example in found.items() if example is not None}
    own_dates = find_dates(workflow, workflow, partial(newest_version, queries))
    dates = own_dates or implied_dates(workflow)
    written = sorted({dataset for task in workflow.tasks for dataset in written_by(task)})
    remedy, severity = _REPUBLISH, "warning"
    writers = {dataset: read_writer_ticks(queries, dataset) for dataset in tables}
    if refused := next(check_reads(workflow, dates or daily(workflow), tables, writers), None):
        change = f"its runs with a date fail, because {refused.field} is the same for two dates"
        remedy = "name each date's own partitions there, or read @latest, and publish it again"
        if dates:
            remedy += ". If you publish it unchanged, the error has the lines to paste"
            severity = "error"
    elif waits := find_new_waits(workflow):
        change = "it needs a change before you can publish it again"
        remedy = f"{waits[0].message}. Then publish it again"
    elif any(_UNFILLED in each for each in workflow.warnings):
        change = "its template() keeps its braces, although templates are now filled in"
        remedy = "publish it again. The error says how to keep the braces, or to fill it in"
    elif own_dates and written:
        change = f"a run by hand no longer reloads a date of {', '.join(written)}"
        remedy = "pass --tick when you correct a date, and publish it again"
    elif tables and dates:
        change = f"it now also gets the rows that later dates add to {', '.join(sorted(tables))}"
    else:
        return None
    cause = f"{name} was published under the earlier rules of data, and {change}"
    return Condition("earlier_data_rules", name, cause, remedy, severity)
