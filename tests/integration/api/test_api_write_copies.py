"""Sends each writing route a late request, repeated ones, and one that a repeat has overtaken."""

from __future__ import annotations

import os
from functools import partial
from typing import Any

from grampus.api.rights.table import RULES, On
from grampus.clock import SystemClock
from grampus.domain.access.people import TokenKind
from grampus.ledger.writes.commands import stamp_writes
from tests.integration.access.test_api_rights_table import address, bodies
from tests.integration.api_node import Node, an_id, play
from tests.integration.api_team import Member, Team, add_user, dataset_version, manifest, upgrade

HOUR = 3_600_000
#: These would end the test's own access, or need a process that this node doesn't have.
LEFT_OUT = {"renewNodeToken", "logout", "callMlflow", "keepAlive"}
#: Clients send these again only if a server has said that nothing was done.
NEVER_REPEATED = {"putKey", "deleteKey", "changeKeys", "putHook", "createApiToken"}
#: A repeat of these has a row in the audit log, but finds what it names or makes an unused code.
HARMLESS = {"openSession", "startRuns", "startTrial", "createLoginCode"}
#: The requests that clients may repeat name what they create.
NAMING = {
    "startRun": an_id(1 << 50),
    "startTrial": an_id(2 << 50),
    "startBackfill": "bf-" + an_id(4 << 50),
}
#: The paths that `address` doesn't get right.
PATHS = {
    "enableUser": "/users/vic/enable",
    "disableUser": "/users/vic/disable",
    "drainWorker": "/workers/w1/drain",
    "undrainWorker": "/workers/w1/undrain",
    "pauseSchedule": "/schedules/etl_main/pause",
    "resumeSchedule": "/schedules/etl_main/resume",
    "setQuota": "/quotas/etl_*",
    "revokeRole": "/grants?who=vic&role=viewer&pattern=hr_*",
}
#: These have to change something, or the test would prove nothing about them.
CHANGING = {
    *PATHS, *NAMING, *NEVER_REPEATED, "deploy", "grantRole", "putSecret", "setModelAlias",
    "setPool", "setQuota", "pauseWorkflow", "resumeWorkflow", "addAlertRule",
}  # fmt: skip


def more_bodies(team: Team) -> dict[str, Any]:
    database = {"kind": "sql", "fields": {"url": "sqlite:////y.db"}}
    return {
        "addUser": {"name": "new"},
        "grantRole": {"who": "vic", "role": "viewer", "pattern": "hr_*"},
        "createApiToken": {"name": "ci"},
        "addAlertRule": {"on": ["failed"], "run": team.name},
        "startRuns": {"items": [{"workflow": team.name, "id": an_id(3 << 50)}]},
        "startInterpreter": {"id": "00000000-0000-4000-8000-000000000001"},
        "setPool": {"places": 3},
        "setQuota": {"slots": 3},
        "setModelAlias": {"version": 1},
        "addModelVersion": {"manifest": manifest(team.name.encode())},
        "addDatasetVersion": dataset_version(team.name.encode() * 3000)[0],
        "putSecret": {"value": "another horse"},
        "putVariable": {"value": "us"},
        "putConnection": database,
        "putHook": {"scheme": "token"},
        "scaleService": {"replicas": 2},
        "setTask": {"state": "SUCCEEDED"},
        "changeKeys": {"then": [{"put": {"key": "/a", "value": "MQ=="}}]},
        "openSession": {"name": "s", "ttl": 60_000, "instance": "i" * 32},
        "muteAlerts": {"workflows": team.name, "seconds": 600},
    }


class Write:
    def __init__(self, by: Member, route: Any, team: Team) -> None:
        operation, self._until = route.operation_id, SystemClock().now() + HOUR // 2
        path = address(route, RULES[operation], team).removeprefix("/api/v1")
        path = PATHS.get(operation, path)
        body = (bodies(team) | more_bodies(team)).get(operation, {})
        if operation in NAMING:
            body = body | {"id": NAMING[operation]}
        self._send, self._id = partial(by.send, min(route.methods), path, body), os.urandom(12)

    async def send(self, copy: int) -> None:
        header = f"{self._id.hex()}; until={self._until}; copy={copy}; deadline={self._until}"
        response = await self._send(headers={"Grampus-Write": header})
        assert response.status_code != 500, response.text


def changes(queries: Any) -> tuple[int, int]:
    """Each command that the ledger accepts from a user is counted in the audit log."""
    accepted = queries.database.value("SELECT sum(count) FROM audit WHERE outcome = 'ok'")
    return accepted, queries.database.value("SELECT value FROM meta WHERE key = 'revision'")


def test_no_route_acts_late_or_twice(tmp_path):
    async def scenario(node: Node) -> None:
        root = await upgrade(node)
        admin = await add_user(node, "boss", "admin", "*", kind=TokenKind.CLI)
        await add_user(node, "vic", "viewer", "etl_*")
        team, log = await Team("etl").create(root), node.proposer._replica
        routes = [
            route for route in node.app.routes
            if getattr(route, "operation_id", None) in RULES.keys() - LEFT_OUT
            and "GET" not in route.methods and "HEAD" not in route.methods
            and RULES[route.operation_id].on is not On.OPEN
        ]  # fmt: skip
        # These go last, because they take away what the others need.
        ends = ("apply", "deploy", "cancel", "stop", "remove", "revoke", "delete")
        routes.sort(key=lambda each: [each.operation_id.startswith(x) for x in reversed(ends)])
        faults, acted = [], set()

        async def has_effect(write: Write, copy: int) -> bool:
            before = await node.reads.query(changes)
            await write.send(copy)
            return await node.reads.query(changes) != before

        for route in routes:
            operation = route.operation_id
            # The server has checked the deadline, and was frozen until the leader got its proposal.
            log.stamp_commands = partial(stamp_writes, lambda: SystemClock().now() + HOUR)
            if await has_effect(Write(admin, route, team), 1):
                faults.append((operation, "late"))
            log.stamp_commands = partial(stamp_writes, SystemClock().now)
            write = Write(admin, route, team)
            if await has_effect(write, 2):
                acted.add(operation)
            for copy, fault in ((1, "overtaken"), (2, "delivered twice"), (3, "repeated")):
                if await has_effect(write, copy) and not (
                    copy == 3 and operation in NEVER_REPEATED | HARMLESS
                ):
                    faults.append((operation, fault))
        assert not faults, str(faults)
        assert CHANGING - acted == set()

    play(tmp_path, scenario, patience=150)
