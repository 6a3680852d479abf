"""Sends each operation of the table of rights with each role, inside and outside of its pattern."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import pytest
from fastapi import APIRouter

from grampus.api import app as application
from grampus.api.attempt_credentials import WORKBENCH_PATHS
from grampus.api.dependencies import new_router
from grampus.api.rights.table import RULES, On, Rule
from grampus.api.routes import pools
from grampus.auth.endpoints import endpoint_key
from grampus.auth.tickets import TICKET_HEADER, make_ticket
from grampus.domain.access.people import TokenKind
from grampus.domain.access.roles import Role
from grampus.domain.service import WORKBENCH
from grampus.errors import Overloaded
from grampus.ledger.runs.commands import OpenWorkerSession2
from grampus.ledger.services.queries.services import read_service
from tests.integration.api_node import TOKEN, Node, play, problem_of, shell
from tests.integration.api_team import (
    Member,
    Stream,
    Team,
    add_user,
    begin_task,
    service,
    upgrade,
)

#: Subjects for which it matters whose name is in the request.
NAMED = {
    On.WORKFLOW, On.SERVICE, On.MODEL, On.SCHEDULE, On.HOOK, On.TOPIC, On.PATTERN, On.RUN,
    On.BACKFILL, On.BODY, On.FILE, On.DATASET,
}  # fmt: skip
#: Outside of the caller's pattern these are 403, because they don't ask for something that exists.
CREATES = {
    "applyWorkflow", "applyWorkflows", "startTrial", "applyService", "addModelVersion", "putHook",
    "muteAlerts", "publishEvent", "followTopic", "putSecret", "deleteSecret", "putConnection",
    "deleteConnection", "deploy", "planDeployment", "getVariable", "putVariable", "deleteVariable",
    "listListeners", "addDatasetVersion", "stageDatasetPartitions", "putDatasetPartitions",
    "putDatasetPart", "putDatasetParts", "findMissingDatasetParts",
}  # fmt: skip


def bodies(team: Team) -> dict[str, Any]:
    definition = {"definition": shell(team.name)}
    return {
        "applyWorkflow": definition,
        "applyWorkflows": {"items": [definition]},
        "deploy": {"source": "shop", "items": [definition]},
        "planDeployment": {"items": [definition]},
        "startTrial": definition,
        "applyService": {"definition": service(f"{team.prefix}_web")},
        "startRun": {"workflow": team.name},
        "planRerun": {"workflow": team.name},
        "startRuns": {"items": [{"workflow": team.name}]},
        "cancelRuns": {},
        "deleteRuns": {},
        "startBackfill": team.days(),
        "previewBackfill": team.days(),
        "acceptOutdated": {"workflow": team.name},
        "muteAlerts": {"workflows": team.name, "seconds": 1},
    }


def address(route: Any, rule: Rule, team: Team) -> str:
    values = {
        "name": f"{team.prefix}_web" if rule.on is On.SERVICE else team.name,
        "id": {On.RUN: team.run, On.BACKFILL: team.backfill}.get(rule.on, "1"),
        "hash": team.bundle if "bundles" in route.path else team.part,
        "model": team.name, "topic": f"hook/{team.name}", "task": "one", "alias": "prod",
        "action": "pause", "key": route.operation_id,
    }  # fmt: skip
    if rule.on is On.DATASET:
        values["hash"] = team.pack
    path = re.sub(r"{(\w+)}", lambda found: values.get(found[1], "1"), route.path_format)
    if route.operation_id in ("cancelRuns", "deleteRuns"):
        return f"{path}?workflow={team.name}"
    return path + f"?workflows={team.prefix}_*" * (rule.on is On.PATTERN)


async def status_of(by: Member, route: Any, team: Team) -> int:
    rule, operation = RULES[route.operation_id], route.operation_id
    body = bodies(team)[operation] if rule.on is On.BODY else {}
    request = Stream(by, min(route.methods), address(route, rule, team), json.dumps(body).encode())
    async with request as response:
        if operation == "startRuns" and response.status == 202:
            return json.loads(await response.read_until(None))["items"][0]["problem"]["status"]
        return response.status


def expected(operation: str, role: Role, is_task: bool, is_inside: bool) -> int | None:
    """Returns the status of a refusal, or None if the caller gets what an admin gets."""
    rule = RULES[operation]
    has_role = role.includes(rule.tasks if is_task else rule.role)
    if rule.on is On.ALL:
        return 403
    if operation == "recordDatasetRead" and is_task and is_inside:
        return 429  # It proposes something only for tasks, and this test refuses all proposals.
    if rule.on is On.KEY and not is_task:
        has_role = role.includes(Role.AUTHOR)
    if rule.on not in NAMED or (is_inside and role is not Role.GUEST):
        return None if has_role else 403
    if rule.on in (On.BODY, On.FILE) and not has_role:
        return 403
    is_looked_up = rule.on in (On.RUN, On.BACKFILL)
    return 403 if operation in CREATES or (is_looked_up and role is Role.GUEST) else 404


async def begin_workbench(node: Node, root: Member, *owners: Member) -> list[Member]:
    """Returns the credentials of the notebook server, and of a kernel of each owner."""
    worker = OpenWorkerSession2(1, "w2", "i2", "m2", "b2", True, "default", 8, endpoints=50)
    (node.session,) = await node.proposer.propose(worker)
    kernels = b'{"kernels": [{"name": "python3", "display_name": "", "language": ""}]}'
    await root.do("PUT", "/kv/%2Fgrampus%2Fkernels%2Fdefault%2Fw2", kernels)
    await root.do("POST", "/workbench")
    runs = [(await node.reads.query(read_service, WORKBENCH)).members[0].run]
    runs += [(await each.do("POST", "/interpreters", {}))["run"] for each in owners]
    return [await begin_task(node, run) for run in runs]


def with_ticket(server: Member, login: Member) -> Member:
    ticket = make_ticket(endpoint_key(TOKEN), login.token.split("_")[1], 2**50)
    return Member(server.node, server.token, {TICKET_HEADER.lower(): ticket})


def test_each_operation_with_each_role_inside_and_outside_of_its_pattern(tmp_path: Path) -> None:
    async def refuse(*commands: object) -> list[object]:
        raise Overloaded("every caller has to find the same state")

    async def scenario(node: Node) -> None:
        root = await upgrade(node)
        people = {
            role: await add_user(node, f"a-{role}", role, "etl_*", kind=TokenKind.CLI)
            for role in list(Role)[:4]
        }
        admin = await add_user(node, "boss", "admin", "*")
        etl, hr = await Team("etl").create(people[Role.AUTHOR]), await Team("hr").create(root)
        callers = [(role, False, member) for role, member in people.items()]
        callers.append((Role.OPERATOR, True, await begin_task(node, etl.run)))
        server, cell, admins_cell = await begin_workbench(node, root, people[Role.AUTHOR], admin)
        callers.append((Role.AUTHOR, False, cell))
        pages = [(role, False, with_ticket(server, member)) for role, member in people.items()]
        object.__setattr__(node.app.state.shared.backend, "propose", refuse)
        routes = {getattr(route, "operation_id", None): route for route in node.app.routes}
        wrong = []
        for operation, rule in RULES.items():
            route = routes[operation]
            if rule.on is On.OPEN:
                continue
            assert await status_of(Member(node, ""), route, etl) == 401, operation
            is_for_pages = route.path.startswith(WORKBENCH_PATHS)
            assert await status_of(server if is_for_pages else pages[-1][2], route, etl) == 401
            if rule.role is Role.ADMIN:
                assert await status_of(admins_cell, route, etl) == 403, operation
            if rule.on is On.CALLER:
                continue
            for team in (etl, hr) if rule.on in NAMED else (etl,):
                # An admin would really renew the node's token or remove a worker.
                allowed = None if rule.role is Role.ADMIN else await status_of(admin, route, team)
                assert allowed not in (401, 403, 500), operation
                # Otherwise a refusal with 404 would prove nothing.
                assert (
                    allowed != 404 or team is etl or operation in ("listElements", "getTaskFile")
                ), operation
                for role, is_task, member in callers + pages * is_for_pages:
                    refusal = expected(operation, role, is_task, team is etl)
                    if refusal is None and rule.on in (On.ROUTE, On.NOTE, On.OWN):
                        continue  # The tests of these routes know their subjects.
                    status = await status_of(member, route, team)
                    if status != (refusal or allowed):
                        wrong.append((operation, "task" if is_task else role, team.prefix, status))
        assert not wrong, "\n".join(map(str, wrong))

    play(tmp_path, scenario, patience=150)  # It sends thousands of requests.


def test_a_refusal_names_the_role_and_a_token_does_only_what_it_is_for(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        root = await upgrade(node)
        await root.apply(shell("etl_main"))
        run = await root.start("etl_main")
        vera = await add_user(node, "vera", "viewer", "*")
        refused = problem_of(await vera.send("POST", f"/runs/{run}/cancel"), 403, "forbidden")
        assert "needs the role operator for etl_main" in refused["detail"]
        problem_of(await vera.send("GET", "/workflows/etl_main?passwords=true"), 403, "forbidden")
        metrics = await node.client.get(
            "/metrics", headers={"Authorization": f"Bearer {vera.token}"}
        )
        assert metrics.status_code == 200
        ci = await add_user(node, "ci", "admin", "*", operations=("startRun",))
        await ci.start("etl_main")
        assert "startRun" in problem_of(await ci.send("GET", "/runs"), 403, "forbidden")["detail"]

    play(tmp_path, scenario)


@pytest.mark.parametrize(
    ("router", "operation", "error"),
    [
        (new_router, "forgotten", "needs a row"),
        (new_router, "listRuns", "needs a row of its own"),
        (APIRouter, "listPools", "needs a router"),
    ],
)
def test_a_server_with_an_unchecked_route_does_not_start(
    router: Any, operation: str, error: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def endpoint() -> None: ...

    monkeypatch.setattr(pools, "router", router(prefix="/api/v1"))
    pools.router.get("/new", operation_id=operation)(endpoint)
    with pytest.raises(LookupError, match=f"{operation} {error}"):
        application.create_app(None, None, token="-", listen="127.0.0.1")
