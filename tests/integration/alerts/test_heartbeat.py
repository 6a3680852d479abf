"""The leader calls a service outside once a minute, and the cluster says when that fails."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

from grampus.clock import SystemClock
from grampus.domain.secrets.connection import ConnectionKind
from grampus.ledger.vault.events import VaultChanged
from grampus.server.alerts import heartbeat_calls as heartbeat
from grampus.server.alerts.heartbeat_calls import HeartbeatDriver
from tests.integration.api_node import Node, play
from tests.support.fakes.receivers import Answer, WebReceiver, receiving
from tests.support.waiting_async import until


class Site:
    """A node with one heartbeat, whose driver runs."""

    def __init__(self, node: Node, web: WebReceiver) -> None:
        self.node, self.web = node, web
        self.vault = node.app.state.shared.backend.vault
        self.leads = True
        #: How often a majority has not confirmed that this server leads.
        self.refusals = 0
        self.driver = HeartbeatDriver(
            node.proposer, node.reads, SystemClock(), self.vault, self._confirm
        )

    async def _confirm(self) -> bool:
        self.refusals += not self.leads
        return self.leads

    async def put(self, url: str) -> None:
        fields = {"url": url}
        await self.vault.put_connection("watch", ConnectionKind.HEARTBEAT, fields, by="user")
        self.look()

    def look(self) -> None:
        """Tells the driver that a connection has changed, as the log does."""
        self.driver.on_commit(
            0, [VaultChanged(revision=1, at=1, change="put", name="connections.watch")]
        )

    async def advice(self) -> list[str]:
        found = (await self.node.client.get("/api/v1/cluster")).json()["advice"]
        return [text for text in found if "heartbeat" in text]


def with_site(folder: Path, scenario: Callable[[Site], Awaitable[None]], *answers: Answer) -> None:
    async def go(node: Node) -> None:
        await node.staff()
        with receiving(*answers) as web:
            site = Site(node, web)
            await site.put(web.url)
            running = asyncio.create_task(site.driver.run(node.epoch))
            await scenario(site)
            site.driver.stop()
            await running

    play(folder, go)


def test_a_heartbeat_is_called_and_its_failure_is_shown(tmp_path: Path) -> None:
    async def scenario(site: Site) -> None:
        async def fails() -> bool:
            return bool(await site.advice())

        async def works() -> bool:
            return not await site.advice()

        await until(fails)
        (text,) = await site.advice()
        receiver = f"127.0.0.1:{site.web.port}"
        assert text.startswith("the heartbeat watch fails since 20")
        assert f"{receiver} responded with status 500: full; to give it another URL: " in text
        assert text.endswith("grampus connection put watch heartbeat")
        assert "secret-part" not in text
        await site.put(site.web.url)
        await until(works)
        assert [each.path for each in site.web.received] == ["/hook/secret-part"] * 2

    with_site(tmp_path, scenario, Answer(500, body="full"), Answer())


def test_a_heartbeat_is_called_again_by_time(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(heartbeat, "INTERVAL_S", 0.1)
    monkeypatch.setattr(heartbeat, "MIN_PAUSE_S", 0.1)

    async def scenario(site: Site) -> None:
        async def was_called_twice() -> bool:
            return len(site.web.received) >= 2

        await until(was_called_twice)

    with_site(tmp_path, scenario)


def test_a_leader_that_is_confirmed_late_calls_without_a_further_minute(
    tmp_path: Path, monkeypatch
) -> None:
    monkeypatch.setattr(heartbeat, "MIN_PAUSE_S", 0.1)

    async def scenario(site: Site) -> None:
        async def was_called_twice() -> bool:
            return len(site.web.received) == 2

        async def is_refused() -> bool:
            return site.refusals > 0

        async def was_called() -> bool:
            return len(site.web.received) == 1

        await until(was_called)
        site.leads = False
        site.look()
        await until(is_refused)
        site.leads = True
        await until(was_called_twice)

    with_site(tmp_path, scenario)


def test_a_heartbeat_that_is_deleted_fails_no_more(tmp_path: Path) -> None:
    async def scenario(site: Site) -> None:
        async def fails() -> bool:
            return bool(await site.advice())

        async def works() -> bool:
            return not await site.advice()

        await until(fails)
        answer = await site.node.client.delete("/api/v1/connections/watch")
        assert answer.is_success, answer.text
        site.look()
        await until(works)

    with_site(tmp_path, scenario, Answer(404))


def test_a_heartbeat_beyond_the_limit_is_not_taken_for_a_good_one(
    tmp_path: Path, monkeypatch
) -> None:
    monkeypatch.setattr(heartbeat, "MAX_HEARTBEATS", 1)

    async def scenario(site: Site) -> None:
        async def fails() -> bool:
            return bool(await site.advice())

        fields = {"url": site.web.url}
        await site.vault.put_connection("watch2", ConnectionKind.HEARTBEAT, fields, by="user")
        site.look()
        await until(fails)
        (text,) = await site.advice()
        assert text.startswith("the heartbeat watch2 fails")
        assert "it is not called, because there are more than 1" in text

    with_site(tmp_path, scenario, Answer())


def test_a_service_that_never_answers_holds_up_nothing(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(heartbeat, "TIMEOUT_S", 0.2)

    async def scenario(site: Site) -> None:
        async def fails() -> bool:
            return bool(await site.advice())

        await until(fails)
        assert "did not respond" in (await site.advice())[0]

    with_site(tmp_path, scenario, Answer(delay=2))


def test_only_a_leader_with_a_majority_calls(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        await node.staff()
        with receiving() as web:
            site = Site(node, web)
            site.leads = False
            await site.put(web.url)
            running = asyncio.create_task(site.driver.run(node.epoch))
            await asyncio.sleep(0)
            site.driver.stop()
            await running
            assert web.received == []

    play(tmp_path, scenario)
