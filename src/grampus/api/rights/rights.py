"""Applies the table of rights to a request.

Rule: what the caller may not see is 404, and what they may see but not do is 403 with the missing
role. A request that would create something is never 404. Which of the two a name gets depends only
on the caller's patterns, so neither answer shows whether it exists.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Annotated

from fastapi import Depends, Request
from fastapi.routing import APIRoute

from grampus.api.rights.table import ALWAYS_ALLOWED, RULES, On
from grampus.domain.access.caller import (
    Caller,
    CallerKind,
    Verdict,
    decide,
    explain_refusal,
)
from grampus.domain.access.roles import EVERYTHING, Role
from grampus.domain.access.visible import Visible
from grampus.domain.datasets.records import is_records, owner_of
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.domain.service import WORKBENCH
from grampus.errors import Forbidden, NotFound

#: Maximum number of characters of a name that a message repeats.
_MAX_SHOWN = 210
_WITHOUT_CONTENT = ("getDataset", "listDatasetFiles", "listDatasetWorkflows")
_CREATE_DATASETS = (
    "addDatasetVersion",
    "putDatasetPart",
    "putDatasetParts",
    "findMissingDatasetParts",
    "stageDatasetPartitions",
    "putDatasetPartitions",
)


@dataclass(frozen=True, slots=True)
class Rights:
    """The caller of a request, and the role that its operation needs."""

    caller: Caller
    role: Role

    @property
    def visible(self) -> Visible:
        return Visible.to(self.caller)

    def require(self, name: str | None, role: Role | None = None, *, why: str = "") -> None:
        """Raises Forbidden unless the caller has the role on a name or a whole pattern; with None,
        on anything. `why` begins the message."""
        role = role or self.role
        if not self.caller.may(role, name):
            text = explain_refusal(self.caller, role, name and name[:_MAX_SHOWN])
            raise Forbidden(f"{why}: {text}" if why else text)

    def require_visible(self, what: str, name: str) -> None:
        """Like `require`, but raises NotFound if the caller may not see the name."""
        if decide(self.caller, self.role, name) is Verdict.HIDDEN:
            seen = ", ".join(self.caller.patterns()) or "nothing"
            text = f"there is no {what} {name[:_MAX_SHOWN]} that {self.caller.name} may see"
            raise NotFound(f"{text}: their roles cover {seen}")
        self.require(name)


def rights_of(request: Request) -> Rights:
    caller, rule = (
        request.scope["caller"],
        RULES[request.scope["route"].operation_id],
    )
    return Rights(caller, rule.tasks if caller.kind is CallerKind.TASK else rule.role)


async def get_rights(request: Request) -> Rights:
    return rights_of(request)


TheRights = Annotated[Rights, Depends(get_rights)]


def check_route(request: Request) -> None:
    """Checks what needs neither the body nor the ledger. Raises Forbidden or NotFound."""
    operation = request.scope["route"].operation_id
    on = RULES[operation].on
    if on is On.OPEN:
        return
    rights = rights_of(request)
    caller, path = rights.caller, request.path_params
    if caller.operations and operation not in caller.operations | ALWAYS_ALLOWED:
        raise Forbidden(explain_refusal(caller, rights.role, None, operation))
    if caller.is_admin:
        return
    match on:
        case On.CALLER:
            pass
        case On.ALL:
            rights.require(EVERYTHING)
        case On.SERVICE if operation == "getService" and path["name"] == WORKBENCH:
            rights.require(None)
        case On.WORKFLOW | On.SERVICE:
            rights.require_visible(on.name.lower(), path["name"])
        case On.SCHEDULE:
            rights.require_visible("workflow", workflow_of(path["name"]))
        case On.MODEL if operation == "addModelVersion":
            rights.require(path["model"])
        case On.MODEL:
            rights.require_visible("model", path["model"])
        case On.DATASET if is_records(path["name"]):
            rights.require_visible("service", service := owner_of(path["name"]))
            if operation not in _WITHOUT_CONTENT:
                why = "a task gets records only through `reads`"
                is_task = caller.kind is CallerKind.TASK
                rights.require(service, Role.AUTHOR, why=why if is_task else "")
        case On.DATASET if operation in _CREATE_DATASETS:
            rights.require(path["name"])
        case On.DATASET:
            rights.require_visible("dataset", path["name"])
        case On.HOOK if operation == "putHook":
            rights.require(path["name"])
        case On.HOOK:
            rights.require_visible("hook", path["name"])
        case On.TOPIC:
            rights.require(name_of_topic(path["topic"]))
        case On.PATTERN:
            pattern, why = request.query_params.get("workflows", EVERYTHING), ""
            if pattern == EVERYTHING and (own := caller.patterns(rights.role)):
                why = f"add --for '{own[0]}' to limit this to your workflows. For all workflows"
            rights.require(pattern, why=why)
        case On.RUN | On.BACKFILL:
            # The message about a missing role is more useful once the workflow is known.
            rights.require(None, Role.VIEWER)
        case _:
            rights.require(None)


def name_of_topic(topic: str) -> str:
    """Returns the name that counts for rights: `orders` for `hook/orders` and for `orders/eu`."""
    return topic.removeprefix("hook/").partition("/")[0]


def check_rules(routes: Iterable[object]) -> None:
    """Raises LookupError if a route has no row in the table, or nothing would apply its row."""
    seen = set[str | None]()
    for route in routes:
        if not isinstance(route, APIRoute):
            continue
        rule = RULES.get(route.operation_id or "")
        if rule is None or route.operation_id in seen:
            name = route.operation_id or route.path
            raise LookupError(f"{name} needs a row of its own in grampus.api.rights.table")
        seen.add(route.operation_id)
        applied = {getattr(each.dependency, "__name__", "") for each in route.dependencies}
        if rule.on is not On.OPEN and "check_request" not in applied:
            raise LookupError(f"{route.operation_id} needs a router from `new_router`")
