"""Routes for alerts: rules, muted workflows, and messages that were sent."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated

from fastapi import Path, Query

from grampus.api.backend import Backend
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import WRITES, responses, unwrap_answer
from grampus.api.requests import paging
from grampus.api.requests.author import TheAuthor
from grampus.api.requests.bodies import json_body
from grampus.api.rights.rights import TheRights
from grampus.api.router import may_be_heavy
from grampus.api.schemas.alerts import (
    AlertAnswer,
    AlertRuleAnswer,
    AlertRuleList,
    AlertRuleRequest,
    MuteAnswer,
    MuteList,
    MuteRequest,
    NotificationAnswer,
    NotificationDetail,
    NotificationPage,
    TestMessageAnswer,
    TestMessageRequest,
    WaitingAlerts,
)
from grampus.api.schemas.base import PAGE, PAGE_LIMIT, time_text
from grampus.domain.access.visible import Visible
from grampus.domain.definition.labels import check_labels
from grampus.domain.definition.workflow_pattern import PATTERN_FORMAT, is_workflow_pattern
from grampus.domain.secrets.choice import explain_limit
from grampus.domain.secrets.connection import CHANNEL_KINDS
from grampus.domain.workflow import Workflow
from grampus.errors import InvalidInput, NotFound, Problem
from grampus.ledger.alerts.commands import (
    ALERT_PARAM,
    RUN_CHANNEL,
    AddAlertRule,
    AddLabeledAlertRule,
    MuteAlerts,
    RemoveAlertRule,
    SendTest,
)
from grampus.ledger.alerts.queries import (
    count_waiting,
    list_mutes,
    list_notifications,
    list_rules,
    read_notification,
)
from grampus.ledger.alerts.raising import MAX_WAITING
from grampus.ledger.alerts.titles import describe, plain, title_of
from grampus.ledger.alerts.views import NotificationView, RuleView
from grampus.ledger.commands import Command
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.vault.queries import list_items

router = new_router("/api/v1", wait_until_current, tags=["alerts"])

_CHANGES = responses(*WRITES, "not-found", "conflict")


async def _propose(backend: Backend, command: Command) -> object:
    return unwrap_answer(await backend.propose(command))


async def _check_channel(
    backend: Backend, name: str, declared: Mapping[str, Workflow] | None = None
) -> None:
    """Raises NotFound if there is no such connection, and InvalidInput if nothing can be sent to
    it."""
    if name.startswith(RUN_CHANNEL):
        await _check_workflow(backend, name.removeprefix(RUN_CHANNEL), declared or {})
        return
    found = await backend.reads.query(list_items, "", f"connections.{name}")
    if not found:
        raise NotFound(
            f"there is no connection {name}: store it with grampus connection put {name} slack, or"
            " with teams, discord, pagerduty, webhook or a URL smtp://…"
        )
    if not any(item.kind in CHANNEL_KINDS for item in found):
        text = f"{name} is a connection of the kind {found[0].kind}, which takes no messages"
        raise InvalidInput([Problem(text, field="to", allowed=", ".join(CHANNEL_KINDS))])


async def _check_limit(backend: Backend, name: str, workflows: str) -> None:
    """Raises InvalidInput if a rule would send a limited connection the alerts of further names."""
    found = await backend.reads.query(list_items, "", f"connections.{name}")
    if any(item.is_limited for item in found):
        rules = await backend.reads.query(list_rules)
        if not any((rule.channel, rule.scope) == (name, workflows) for rule in rules):
            text = explain_limit("connection", [name], "a new rule")
            raise InvalidInput([Problem(text, field="to")])


async def _check_workflow(backend: Backend, name: str, declared: Mapping[str, Workflow]) -> None:
    """Raises NotFound if there is no such workflow, and InvalidInput if it cannot start with alerts
    alone."""
    view = await backend.reads.query(RunQueries.workflow, name)
    workflow = declared.get(name) or (view.definition if view else None)
    if workflow is None or workflow.service is not None:
        raise NotFound(f"there is no workflow {name}")
    needed = [p.name for p in workflow.params if p.required and p.name != ALERT_PARAM]
    if needed:
        text = f"{name} needs {', '.join(needed)}, and gets only `{ALERT_PARAM}`: give it a default"
        raise InvalidInput([Problem(text, field="run")])


def _check_pattern(text: str) -> None:
    if not is_workflow_pattern(text):
        problem = Problem(
            "is not a pattern for workflows", field="workflows", found=repr(text),
            allowed=PATTERN_FORMAT,
        )  # fmt: skip
        raise InvalidInput([problem])


async def rule_command(
    backend: Backend, body: AlertRuleRequest, author: str, declared: Mapping[str, Workflow]
) -> AddAlertRule | AddLabeledAlertRule:
    """Checks a rule. `declared`: workflows that are published together with it. Raises InvalidInput
    or NotFound."""
    _check_pattern(body.workflows)
    if "worker" in body.on and body.workflows != "*":
        text = "`worker` belongs to no workflow: make a rule of its own for it, without a pattern"
        raise InvalidInput([Problem(text, field="workflows", found=repr(body.workflows))])
    if problems := [*check_labels(body.tags, "tags"), *check_labels(body.owners, "owners")]:
        raise InvalidInput(problems)
    if "worker" in body.on and (body.tags or body.owners):
        text = "`worker` belongs to no workflow: add a separate rule without tags and owners"
        raise InvalidInput([Problem(text, field="tags" if body.tags else "owners")])
    if (body.to is None) == (body.run is None):
        raise InvalidInput([Problem("give either `to` or `run`", field="to")])
    to = body.to if body.run is None else f"{RUN_CHANNEL}{body.run}"
    assert to is not None
    await _check_channel(backend, to, declared)
    await _check_limit(backend, to, body.workflows)
    at = backend.clock.now()
    command = AddAlertRule(at, tuple(body.on), body.workflows, to, author)
    labeled = AddLabeledAlertRule(command, tuple(body.tags), tuple(body.owners))
    return labeled if body.tags or body.owners else command


def _is_shown(rule: RuleView, visible: Visible) -> bool:
    started = rule.channel.removeprefix(RUN_CHANNEL)
    return visible.is_affected_by(rule.scope) and (started == rule.channel or visible.has(started))


def _rule(view: RuleView) -> AlertRuleAnswer:
    return AlertRuleAnswer.of(
        view,
        on=list(view.events),
        to=view.channel,
        workflows=view.scope,
        tags=list(view.tags),
        owners=list(view.owners),
    )


@router.get(
    "/alerts/rules",
    operation_id="listAlertRules",
    summary="List the rules for alerts",
    description="Workflows can have rules of their own, in the field `notify` of their definition.",
)
async def get_rules(backend: TheBackend, rights: TheRights) -> AlertRuleList:
    views = await backend.reads.query(list_rules)
    return AlertRuleList(items=[_rule(view) for view in views if _is_shown(view, rights.visible)])


@router.post(
    "/alerts/rules",
    operation_id="addAlertRule",
    summary="Add a rule for alerts",
    description="If an identical rule exists, returns that rule.",
    responses=_CHANGES,
)
async def add_rule(
    backend: TheBackend, author: TheAuthor, body: Annotated[AlertRuleRequest, json_body()]
) -> AlertRuleAnswer:
    rule = await _propose(backend, await rule_command(backend, body, author, {}))
    views = await backend.reads.query(list_rules)
    found = next((view for view in views if view.id == rule), None)
    if found is None:
        raise NotFound(f"rule {rule} was removed at the same moment")
    return _rule(found)


@router.delete(
    "/alerts/rules/{id}",
    operation_id="removeAlertRule",
    summary="Remove a rule",
    responses=responses(*WRITES, "not-found"),
)
async def remove_rule(
    backend: TheBackend,
    author: TheAuthor,
    id: Annotated[int, Path(ge=1, le=2**53, description="ID of the rule.")],
) -> None:
    await _propose(backend, RemoveAlertRule(backend.clock.now(), id, author))


@router.get(
    "/alerts/mutes",
    operation_id="listMutes",
    summary="List what is muted",
)
async def get_mutes(backend: TheBackend, rights: TheRights) -> MuteList:
    views = await backend.reads.query(list_mutes, backend.clock.now())
    views = [view for view in views if rights.visible.is_affected_by(view.scope)]
    items = [MuteAnswer(workflows=view.scope, until=time_text(view.until)) for view in views]
    return MuteList(items=items)


@router.put(
    "/alerts/mutes",
    operation_id="muteAlerts",
    summary="Raise no alerts about some workflows for a while",
    description="What happens in that time is not reported later either.",
    responses=_CHANGES,
)
async def mute(
    backend: TheBackend,
    rights: TheRights,
    author: TheAuthor,
    body: Annotated[MuteRequest, json_body()],
) -> MuteAnswer:
    _check_pattern(body.workflows)
    rights.require(body.workflows)
    at = backend.clock.now()
    until = at + 1000 * body.seconds
    await _propose(backend, MuteAlerts(at, body.workflows, until, author))
    return MuteAnswer(workflows=body.workflows, until=time_text(until) if body.seconds else None)


def _fields(view: NotificationView, title: str) -> dict[str, object]:
    """Returns the fields of a NotificationAnswer."""
    return {
        "id": view.id, "to": view.channel, "state": view.state, "title": title,
        "count": view.alerts, "tries": view.tries, "error": view.error,
        "created": time_text(view.opened), "next": time_text(view.next),
        "ended": time_text(view.ended),
        "refused": {
            part.name: part.error for part in view.parts or () if part.error and "@" in part.name
        },
    }  # fmt: skip


@router.get(
    "/alerts/notifications",
    operation_id="listNotifications",
    summary="List the messages with alerts",
)
@may_be_heavy
async def get_notifications(
    backend: TheBackend,
    rights: TheRights,
    to: Annotated[str, Query(max_length=200, description="Only those for this connection.")] = "",
    limit: Annotated[int, Query(ge=1, le=PAGE_LIMIT, description="Items on a page.")] = PAGE,
    cursor: paging.Cursor = None,
) -> NotificationPage:
    before = paging.read_seq(cursor)
    found = await backend.reads.query(list_notifications, limit + 1, before, to, rights.visible)
    waiting = await backend.reads.query(count_waiting, rights.visible)
    return NotificationPage(
        items=[
            NotificationAnswer(**_fields(view, title))  # type: ignore[arg-type]
            for view, title in found[:limit]
        ],
        waiting=[
            WaitingAlerts(to=name, count=count) for name, count in waiting if to in ("", name)
        ],
        next=paging.of_seq(found[limit - 1][0].id) if len(found) > limit else None,
    )


@router.get(
    "/alerts/notifications/{id}",
    operation_id="getNotification",
    summary="Show a message with its alerts",
    responses=responses("not-found"),
)
@may_be_heavy
async def get_notification(
    backend: TheBackend,
    rights: TheRights,
    id: Annotated[int, Path(ge=1, le=2**62, description="ID of the message.")],
) -> NotificationDetail:
    found = await backend.reads.query(read_notification, id, MAX_WAITING, rights.visible)
    if found is None:
        raise NotFound(f"there is no notification {id}")
    view, alerts = found
    items = [
        AlertAnswer.of(
            alert, run=alert.run or None, reason=plain(alert.text), title=describe(alert)
        )
        for alert in alerts
    ]
    fields = _fields(view, title_of(view, alerts))
    return NotificationDetail(**fields, alerts=items)  # type: ignore[arg-type]


@router.post(
    "/alerts/notifications",
    operation_id="sendTest",
    summary="Send a test message",
    description="The leader sends it like alerts, but tries once. `getNotification` tells how"
    " it went.",
    status_code=202,
    responses=_CHANGES,
)
async def send_test(
    backend: TheBackend, author: TheAuthor, body: Annotated[TestMessageRequest, json_body()]
) -> TestMessageAnswer:
    await _check_channel(backend, body.to)
    id = await _propose(backend, SendTest(backend.clock.now(), body.to, author))
    assert isinstance(id, int)
    return TestMessageAnswer(id=id)
