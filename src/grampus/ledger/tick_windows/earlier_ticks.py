"""Finds the schedules and waits that were published before `tick_rules`, and what will change."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from grampus.domain.flow.used_ticks import use_in_definition
from grampus.domain.health.condition import Condition
from grampus.domain.schedules.schedule import is_planned
from grampus.domain.schedules.schedule_names import schedules_of
from grampus.domain.schedules.tick_rules import missed_of, overlap_of, with_tick_rules
from grampus.domain.schedules.tick_use import combine
from grampus.domain.validation.clock_changes import check_repeated_hours
from grampus.domain.workflow import Schedule, Wait, Workflow
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version
from grampus.ledger.runs.tick_uses import read_tick_use

_CANDIDATES = """
SELECT w.name FROM workflow w CROSS JOIN workflow_version v USING (name, version)
WHERE NOT w.deleted AND NOT instr(v.content, CAST('"tick_rules":' AS BLOB))
AND (instr(v.content, CAST('"schedule' AS BLOB)) OR instr(v.content, CAST('"period":' AS BLOB)))
"""


def list_earlier_schedules(queries: RunQueries, among: list[str] | None) -> list[str]:
    """Returns the workflows that may be affected."""
    if among is None:
        return [name for (name,) in queries.database.query(_CANDIDATES)]
    return [x for x in among if queries.database.one(f"{_CANDIDATES} AND w.name = ?", (x,))]


def judge_earlier_ticks(queries: RunQueries, name: str) -> Condition | None:
    if (old := newest_version(queries, name)) is None:
        return None
    changes = describe_new_rules(queries, old, with_tick_rules(old))
    collision = next(check_repeated_hours(old, partial(newest_version, queries)), None)
    if not (changes or collision):
        return None
    cause = f"{name} was published under the earlier rules for ticks, and keeps them"
    remedy = "publish it again"
    if changes:
        remedy += f". Then {'; '.join(changes)}"
    if collision:
        cause += f". Also, {collision.field} can lose an hour of data"
        remedy += f". Change {collision.field} first: {collision.message}"
    return Condition("earlier_data_rules", name, cause, remedy, "warning")


def describe_new_rules(queries: RunQueries, old: Workflow, new: Workflow) -> list[str]:
    """Says what changes only because `new` has `tick_rules`, and `old` doesn't."""
    changes, before = list[str](), schedules_of(old)
    for name, schedule in schedules_of(new).items():
        if schedule.tick_rules and name in before and not before[name].tick_rules:
            changes += _of_schedule(queries, new, name, before[name], schedule)
    waits = {task.name: task.action for task in old.tasks if isinstance(task.action, Wait)}
    for task in new.tasks:
        earlier = waits.get(task.name)
        if isinstance(task.action, Wait) and task.action.tick_rules and earlier:
            if not earlier.tick_rules and earlier.tick != "all":
                changes.append(f"{task.name} waits for all ticks of its period")
    return changes


def _of_schedule(
    queries: RunQueries, workflow: Workflow, name: str, old: Schedule, new: Schedule
) -> Iterator[str]:
    stored = read_tick_use(queries.database, queries.graph, name)
    use = combine([stored, use_in_definition(workflow)])
    if new.per is not None:
        yield f"the window of {name} is its {new.per}, and it waits for the tick that closes it"
    if is_planned(new) and use.needs_its_dates:
        if new.overlap is None and overlap_of(old) != "queue":
            yield f"the ticks of {name} queue (`overlap: {overlap_of(old)}` before)"
        if new.missed is None and missed_of(old) != "all":
            yield f"{name} catches up on every date (`missed: {missed_of(old)}` before)"
    if use.catches_up and new.overlap == "allow":
        yield f"{name} runs once at a time, because it uses `tick.covered`"
