"""Tests the routes for services: an update from its start to its end, the address, the token."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import httpx
import pytest

from grampus.api.backend import GatewayStatus
from grampus.api.gateway_url import service_url
from grampus.auth.endpoints import endpoint_key, is_service_token
from grampus.protocol import ServiceTraffic, VersionTraffic
from tests.integration.api_node import TOKEN, Node, play, problem_of, shell
from tests.integration.service_ground import Crew, definition

PAGES = "service: pages\nshell: serve {} $PORT"


class Ground:
    """A node with a worker."""

    def __init__(self, node: Node) -> None:
        self.node, self.crew = node, Crew()

    async def begin(self) -> None:
        self.crew.begun(await self.node.proposer.propose(*self.crew.begin()))

    async def apply(self, text: str = PAGES, replicas: int | None = None) -> dict[str, Any]:
        body = {"definition": definition(text), "replicas": replicas}
        answer = await self.node.client.post("/api/v1/services", json=body)
        assert answer.status_code == 200, answer.text
        found: dict[str, Any] = answer.json()
        return found

    async def service(self, name: str = "pages") -> dict[str, Any]:
        answer = await self.node.client.get(f"/api/v1/services/{name}")
        assert answer.status_code == 200, answer.text
        found: dict[str, Any] = answer.json()
        return found

    async def post(self, verb: str, body: Any = None) -> httpx.Response:
        return await self.node.client.post(f"/api/v1/services/pages/{verb}", json=body)

    async def work(self) -> None:
        """Starts all replicas that wait, and lets them answer; ends those that have to."""
        for _ in range(10):
            for member in (await self.service())["members"]:
                if member["state"] == "STARTING" and not member["worker"]:
                    start = self.crew.start(member["run"], member["attempt"] + 1)
                    ((n,),) = await self.node.proposer.propose(start)  # type: ignore[misc]
                    self.numbers[member["run"]] = n
                    await self.node.proposer.propose(self.crew.health(n))
                elif member["state"] == "STOPPING":
                    await self.node.proposer.propose(self.crew.end(self.numbers[member["run"]]))

    @property
    def numbers(self) -> dict[str, int]:
        """The numbers of the attempts, by run."""
        return self.__dict__.setdefault("_numbers", {})


def serve(folder: Path, scenario: Callable[[Ground], Awaitable[None]]) -> None:
    async def go(node: Node) -> None:
        ground = Ground(node)
        await ground.begin()
        await scenario(ground)

    play(folder, go)


def test_a_service_starts_and_is_updated_and_rolled_back(tmp_path: Path) -> None:
    async def scenario(ground: Ground) -> None:
        assert await ground.apply(PAGES.format(1), 2) == {
            "name": "pages", "version": 1, "created": True, "note": "",
        }  # fmt: skip
        found = await ground.service()
        assert (found["ready"], found["replicas"], found["live"]) == (0, 2, 0)
        assert found["note"].startswith("revision 1: 0 of 2 ready")
        assert (found["updating"], found["failing"]) == (True, False)
        await ground.work()
        found = await ground.service()
        assert (found["ready"], found["note"], found["workers"]) == (2, "", ["w1"])
        assert {member["state"] for member in found["members"]} == {"READY"}
        assert found["updating"] is False

        again = await ground.apply(PAGES.format(1))
        assert (again["version"], again["created"]) == (1, False)
        assert (await ground.apply(PAGES.format(2)))["version"] == 2
        found = await ground.service()
        assert (found["version"], found["live"], found["ready"]) == (2, 1, 2)
        await ground.work()
        assert (await ground.service())["live"] == 2

        assert (await ground.post("rollback")).json()["version"] == 3
        found = await ground.service()
        assert found["definition"] == definition(PAGES.format(1))

    serve(tmp_path, scenario)


def test_scaling_stopping_and_restarting(tmp_path: Path) -> None:
    async def scenario(ground: Ground) -> None:
        await ground.apply()
        await ground.work()
        assert (await ground.post("scale", {"replicas": 3})).json()["replicas"] == 3
        assert (await ground.apply())["created"] is False
        assert (await ground.service())["replicas"] == 3  # The file does not say how many.
        stopped = (await ground.post("stop")).json()
        assert (stopped["stopped"], stopped["note"], stopped["replicas"]) == (True, "stopped", 3)
        assert (await ground.post("restart")).json()["stopped"] is False
        problem_of(await ground.post("scale", {"replicas": 101}), 422, "invalid-input")
        problem_of(await ground.post("scale", {"replica": 1}), 422, "invalid-input")
        answer = await ground.node.client.delete("/api/v1/services/pages")
        assert answer.status_code == 204
        problem_of(await ground.post("stop"), 404, "not-found")
        assert (await ground.node.client.get("/api/v1/services")).json() == {"items": []}

    serve(tmp_path, scenario)


def test_an_update_in_steps_and_its_traffic(tmp_path: Path) -> None:
    text = PAGES + "\nupdate: {{steps: [10, 100]}}"

    async def scenario(ground: Ground) -> None:
        await ground.apply(text.format(1))
        await ground.work()
        problem_of(await ground.post("update", {"action": "pause"}), 409, "conflict")
        await ground.apply(text.format(2))
        await ground.work()
        paused = (await ground.post("update", {"action": "pause"})).json()
        update = paused["update"]
        assert (update.pop("since")[:2], paused["ready"]) == ("20", 2)
        assert update == {"step": 1, "steps": [10, 100], "share": 10, "paused": True}
        problem_of(await ground.post("update", {"action": "jump"}), 422, "invalid-input")
        found = (await ground.post("update", {"action": "reject", "reason": "too slow"})).json()
        assert (found["update"], found["rejected"], found["live"]) == (None, "too slow", 1)

        client, state = ground.node.client, ground.node.app.state
        problem_of(await client.get("/api/v1/services/other/traffic"), 404, "not-found")

        async def count(service: str, span: int) -> ServiceTraffic:
            counted = VersionTraffic(service, 1, 10, failed=1, latency={12: 10})
            return ServiceTraffic(300_000, [counted])

        async def is_silent(service: str, span: int) -> None:
            return None

        backend = replace(state.shared.backend, service_traffic=count)
        state.shared = replace(state.shared, backend=backend)
        traffic = (await client.get("/api/v1/services/pages/traffic")).json()
        assert (traffic["seconds"], traffic["step"]) == (300, [])
        assert traffic["versions"] == [
            {
                "version": 1, "requests": 10, "refused": 0, "failed": 1, "repeated": 0,
                "waiting": 0, "p50_ms": 0.8, "p95_ms": 0.8, "p99_ms": 0.8, "model": "",
            }
        ]  # fmt: skip
        backend = replace(backend, service_traffic=is_silent)
        state.shared = replace(state.shared, backend=backend)
        problem_of(await client.get("/api/v1/services/pages/traffic"), 503, "no-quorum")

    serve(tmp_path, scenario)


def test_services_and_workflows_name_each_others_routes(tmp_path: Path) -> None:
    async def scenario(ground: Ground) -> None:
        client = ground.node.client
        answer = await client.post("/api/v1/services", json={"definition": shell("w")})
        assert "w is a workflow: POST it to /api/v1/workflows" in answer.json()["detail"]
        body = {"definition": definition(PAGES)}
        answer = await client.post("/api/v1/workflows", json=body)
        assert "pages is a service: POST it to /api/v1/services" in answer.json()["detail"]
        await ground.node.apply(shell("w"))
        missing = problem_of(await client.get("/api/v1/services/w"), 404, "not-found")
        assert "w is a workflow" in missing["detail"]
        part = shell("w")
        part["tasks"][0]["endpoint"] = {}
        answer = await client.post("/api/v1/workflows", json={"definition": part})
        (found,) = problem_of(answer, 422, "invalid-input")["problems"]
        assert found["field"] == "tasks.one.endpoint"
        assert "only a service has a port" in found["message"]

    serve(tmp_path, scenario)


def test_a_token_opens_one_service_until_it_is_renewed(tmp_path: Path) -> None:
    async def scenario(ground: Ground) -> None:
        await ground.apply()
        first = (await ground.post("token")).json()["token"]
        assert (await ground.post("token")).json()["token"] == first
        second = (await ground.post("token?renew=true")).json()["token"]
        assert second != first
        number = int(second.split(".")[1])
        assert is_service_token(endpoint_key(TOKEN), "pages", number, second)
        assert not is_service_token(endpoint_key(TOKEN), "pages", number, first)

    serve(tmp_path, scenario)


def test_an_answer_is_repeated_until_the_service_or_its_gateway_changes(tmp_path: Path) -> None:
    async def scenario(ground: Ground) -> None:
        await ground.apply()
        client, url = ground.node.client, "/api/v1/services/pages"
        first = await client.get(url)
        assert first.json()["url"] is None
        tag = {"If-None-Match": first.headers["etag"]}
        assert (await client.get(url, headers=tag)).status_code == 304

        state = ground.node.app.state
        backend = replace(state.shared.backend, gateway=lambda: GatewayStatus(9002))
        state.shared = replace(state.shared, backend=backend)
        second = await client.get(url, headers=tag)
        assert second.json()["url"] == "http://localhost:9002/services/pages/"
        tag = {"If-None-Match": second.headers["etag"]}
        await ground.work()
        assert (await client.get(url, headers=tag)).json()["ready"] == 1

    serve(tmp_path, scenario)


@pytest.mark.parametrize(
    ("gateway", "host", "expected"),
    [
        (GatewayStatus(9, True), "n1:8470", ("https://n1:9/services/a/", "")),
        (GatewayStatus(9), "[::1]:8470", ("http://[::1]:9/services/a/", "")),
        (GatewayStatus(9, problem="busy"), "n1", ("http://n1:9/services/a/", "busy")),
        (GatewayStatus(), "n1", (None, "this server has no gateway")),
    ],
)
def test_the_address_has_the_name_of_the_request(
    gateway: GatewayStatus, host: str, expected: tuple[str | None, str]
) -> None:
    assert service_url(gateway, host, "a") == expected


def test_a_page_of_another_machine_gets_the_address_of_the_server() -> None:
    gateway = GatewayStatus(9, tls=True)
    found = service_url(gateway, "127.0.0.1:8480", "a", "10.0.0.1")
    assert found == ("https://10.0.0.1:9/services/a/", "")
    assert service_url(gateway, "n1:8470", "a", "10.0.0.1")[0] == "https://n1:9/services/a/"
