"""Checks `renamed_from`, and names what still uses a workflow's old name."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from grampus.domain.access.visible import Visible
from grampus.domain.definition.workflow_pattern import matches_workflow
from grampus.domain.schedules.schedule_names import schedules_of, workflow_of
from grampus.domain.secrets.secret import CONNECTIONS, SECRETS
from grampus.domain.workflow import StartWorkflow, Wait, Workflow
from grampus.errors import Problem
from grampus.ledger.alerts.commands import RUN_CHANNEL
from grampus.ledger.dates.queries import read_note
from grampus.ledger.runs.former_names import present_name
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version
from grampus.ledger.runs.story import listed
from grampus.ledger.vault.queries import is_earlier, list_items

_MAX_NAMES = 20
_MENTIONING = """
SELECT name FROM workflow CROSS JOIN workflow_version USING (name, version)
WHERE NOT deleted AND instr(content, ?)
"""
#: Only their kinds are named, because an author may not be allowed to read them.
_PATTERNS = {
    "a quota": "SELECT pattern FROM quota",
    "a role": "SELECT DISTINCT pattern FROM access",
    "a reservation": "SELECT DISTINCT pattern FROM reserved_group",
}


def check_renames(workflows: Mapping[int, Workflow]) -> Iterator[tuple[int, Problem]]:
    """Checks definitions that are published together. Otherwise their order would decide."""
    names, heirs = {each.name for each in workflows.values()}, dict[str, str]()
    for index, each in workflows.items():
        if (old := each.renamed_from) in names:
            text = f"{old} is still declared. Delete it, or remove this field if the rename is done"
            yield index, Problem(text, field="renamed_from")
        elif old and (other := heirs.setdefault(old, each.name)) != each.name:
            text = f"{other} is renamed from {old} too, and only one can get its dates"
            yield index, Problem(text, field="renamed_from")


def describe_dates(queries: RunQueries, workflow: Workflow, visible: Visible) -> list[str]:
    """Call it after a new version was published."""
    old, notes = workflow.renamed_from, [read_note(queries.database, workflow.name)]
    if old and present_name(queries.database, old) == workflow.name:
        notes += describe_uses(queries, old, workflow.name, {}, visible)
    return notes


def describe_uses(
    queries: RunQueries,
    old: str,
    new: str,
    planned: Mapping[str, Workflow | None],
    visible: Visible,
) -> list[str]:
    """`planned` has the definitions that are about to be published, and None for pruned ones."""
    db, users = queries.database, dict[str, set[str]]()
    names = {name for (name,) in db.query(_MENTIONING, (f'"{old}'.encode(),))}
    for name in sorted(names.union(planned)):
        workflow = planned[name] if name in planned else newest_version(queries, name)
        for use in () if workflow is None else _uses(workflow, old, new):
            users.setdefault(use, set()).add(name if visible.has(name) else "another workflow")

    def loses(scope: str) -> bool:
        return matches_workflow(scope, old) and not matches_workflow(scope, new)

    rules = db.query("SELECT id, scope, channel FROM alert_rule")
    users[f"alert rules that name {old}, but not {new}"] = {
        f"rule {id}"
        for id, scope, channel in rules
        if (loses(scope) and scope != old) or channel == RUN_CHANNEL + old
    }
    users[f"set for {old}, but not for {new}"] = {
        what for what, sql in _PATTERNS.items() if any(loses(each) for (each,) in db.query(sql))
    }
    items = list_items(queries)
    copied = {
        x.name
        for x in items
        if matches_workflow(x.scope, new) and not matches_workflow(x.scope, old)
    }
    users[f"stored for {old}, so {new} doesn't get them"] = {
        each.name for each in items if loses(each.scope) and each.name not in copied
    }
    if not is_earlier(queries, new):
        own = {x.name for x in items if matches_workflow(x.scope, new) and not x.is_limited}
        users[f"stored without --for, so {new} doesn't get them"] = {
            x.name for x in items if x.is_limited and x.name.startswith((SECRETS, CONNECTIONS))
        } - own
    return [f"{use}: {listed(sorted(who), _MAX_NAMES)}" for use, who in users.items() if who]


def _uses(workflow: Workflow, old: str, new: str) -> Iterator[str]:
    if any(old in each.after for each in schedules_of(workflow).values()):
        yield f"still scheduled after {old}, and won't start until you change that"
    if workflow.service is not None and workflow.service.gate == old:
        yield f"still using {old} as a gate, which will fail"
    for action in (task.action for task in workflow.tasks):
        if isinstance(action, StartWorkflow) and action.name == old:
            yield f"still starting {old}, which will fail"
        elif isinstance(action, Wait) and workflow_of(action.after or "") == old:
            yield f"still waiting for {old}, which means {new} until that name is used again"
