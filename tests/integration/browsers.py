"""Clients that log in to a node of `api_node` as the console does."""

from __future__ import annotations

import httpx

from grampus.api.app import create_app
from tests.integration.api_node import TOKEN, Node

PAGE = "http://localhost:8470"
PASSWORD = "correct horse battery"
#: Costs of scrypt that take no time.
CHEAP = (4, 1, 1)


def second_server(node: Node):
    """Returns an application on the same ledger that shares no memory with that of the node."""
    return create_app(node.app.state.shared.backend, node.notifier, token=TOKEN, listen="127.0.0.1")


class Browser(httpx.AsyncClient):
    def __init__(self, app, address: str = "127.0.0.1") -> None:
        transport = httpx.ASGITransport(app, client=(address, 1))
        super().__init__(transport=transport, base_url=f"{PAGE}/api/v1")

    async def log_in(self, **proof) -> httpx.Response:
        answer = await self.post("/login", json=proof)
        if answer.status_code == 200 and proof.get("cli"):
            self.headers["Authorization"] = f"Bearer {answer.json()['login']}"
        elif answer.status_code == 200:
            self.headers["Grampus-Login"] = answer.json()["login"]
        return answer

    async def name(self) -> str | None:
        """Returns who is logged in."""
        answer = await self.get("/me")
        assert answer.status_code in (200, 401), answer.text
        return answer.json().get("name")


async def invite(node: Node, name: str) -> str:
    answer = await node.client.post(f"/api/v1/users/{name}/invitation")
    assert answer.status_code == 200, answer.text
    return answer.json()["invitation"]
