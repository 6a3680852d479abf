"""Queries that say what a rollback would do, and why an applied definition changed nothing."""

from __future__ import annotations

from collections.abc import Iterable

from grampus.domain.access.visible import ALL_NAMES, Visible
from grampus.domain.workflow import Workflow
from grampus.ledger.models.rejections import Definitions, list_rejections, serve_of
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.services.models import with_version
from grampus.ledger.services.queries.views import RollbackPlanView
from grampus.ledger.services.withdrawn.holds import find_hold
from grampus.ledger.services.withdrawn.targets import (
    find_alias_target,
    find_moved_alias,
    plan_rollback,
)


def read_rollback_plan(queries: RunQueries, name: str) -> RollbackPlanView:
    """Returns what a rollback of a service would do."""
    ledger = Definitions.of(queries)
    with ledger.db.transaction():
        plan = plan_rollback(ledger, name)
        if isinstance(plan, Refusal):
            return RollbackPlanView(problem=plan.reason)
        action, alias = serve_of(plan.after), find_moved_alias(ledger, plan)
    return RollbackPlanView(plan.change, f"{action.model}@{alias}" if action and alias else "")


def read_alias_targets(
    queries: RunQueries, aliases: Iterable[tuple[str, str]]
) -> dict[tuple[str, str], int | None]:
    """Returns the version to which a rollback would move each pair of model and alias."""
    ledger = Definitions.of(queries)
    with ledger.db.transaction():
        return {pair: find_alias_target(ledger, *pair) for pair in aliases}


def read_rejections(
    queries: RunQueries, visible: Visible = ALL_NAMES
) -> dict[tuple[str, str], str]:
    """Returns why batch jobs do not get the version of an alias, by model and alias."""
    with queries.database.transaction():
        found = list_rejections(Definitions.of(queries))
    hidden = "a service that you can't see has rejected it"
    return {
        (each.model, each.alias): each.text if visible.has(each.service) else hidden
        for each in reversed(found)
    }


def explain_unchanged(queries: RunQueries, workflow: Workflow) -> str:
    """Returns the rollback or rejection because of which applying a service has changed nothing,
    or ""."""
    ledger, action = Definitions.of(queries), serve_of(workflow)
    with ledger.db.transaction():
        if action is not None and (action.alias or action.version is None):
            newest = "SELECT max(version) FROM model_version WHERE model = ?"
            named = ledger.named_by(action.model, action.alias)
            workflow = with_version(workflow, named or ledger.db.value(newest, (action.model,)))
        if hold := find_hold(ledger, workflow):
            return hold
        found = ledger.db.one(
            "SELECT w.author, w.change FROM service s JOIN service_withdrawn w"
            " ON w.service = s.name AND w.restored = s.version WHERE s.name = ?",
            (workflow.name,),
        )
    if found is None or action is None or not action.alias:
        return ""
    return (
        f"{found[0]} rolled {workflow.name} back ({found[1]}), and {action.model}@{action.alias}"
        f" is version {named}. To serve another version: grampus model alias {action.model}"
        f" {action.alias} VERSION"
    )
