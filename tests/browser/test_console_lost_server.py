"""The server of an open page is killed: the page says so, keeps what it shows, and goes on."""

from __future__ import annotations

import asyncio
import os
import re
import signal
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from pathlib import Path
from threading import Thread

import pytest
from playwright.sync_api import Locator, Page, expect

from grampus.cli.console.relay import Relay
from grampus.http_client.address import Address
from tests.browser import example_runs
from tests.browser.conftest import PATIENCE_MS, Site, Tabs
from tests.support.ports import free_port
from tests.support.processes import cluster
from tests.support.processes.node import Ground
from tests.support.waiting import until


def not_connected(page: Page) -> Locator:
    return page.get_by_text("Not connected for")


def test_page_goes_on_when_its_server_is_back(tabs: Tabs, tmp_path: Path) -> None:
    ground = Ground(tmp_path)
    address = ("--listen", f"127.0.0.1:{free_port()}")
    node = ground.start(*address).ready()
    try:
        site = Site(node.url, ground.data / "token")
        with site.client() as client:
            client.apply(Path(example_runs.__file__))
            run = client.start("training").id
            example_runs.wait_until_started(client, run)
        page = tabs.new(site=site)
        page.goto(f"/#/runs/{run}")
        log = page.get_by_role("region", name="Log", exact=True)
        expect(log).to_contain_text("step")

        node.kill()
        expect(not_connected(page)).to_be_in_viewport()
        expect(page.get_by_role("heading", name="training")).to_be_visible()
        for button in ("Pause", "Cancel run"):
            expect(page.get_by_role("button", name=button, exact=True)).to_be_disabled()
        last = log.inner_text().splitlines()[-1]
        assert "step" in last

        node = ground.start(*address).ready()
        expect(not_connected(page)).to_be_hidden()
        # The task went on meanwhile, and so does its log.
        expect(log).not_to_contain_text(last)
    finally:
        node.kill()
        for pid in ground.processes():
            # The processes of a task end with the first of them.
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)


@pytest.mark.rotates("route", "link", "read")
@pytest.mark.parametrize(
    ("route", "link", "read"),
    [("/workflows/orders", "Versions", "/grid"), ("/runs?last=1h", "orders", "/runs?")],
)
def test_page_keeps_its_parts(tabs: Tabs, route: str, link: str, read: str) -> None:
    page = tabs.new()
    page.clock.install()
    page.goto(f"/#{route}")
    part = page.locator("main").get_by_role("link", name=link).first
    expect(part).to_be_visible()
    page.route("**/api/v1/**", lambda request: request.abort())
    expect(not_connected(page)).to_be_visible()
    # The last hour begins later now.
    page.clock.fast_forward("10:00")
    # When the last one fails, the page has shown what it makes of the one before.
    for _ in range(3):
        with page.expect_event("requestfailed", lambda request: read in request.url):
            pass
    expect(part).to_be_visible()


@contextmanager
def relay(urls: list[str]) -> Iterator[str]:
    """Runs one address in front of several servers, as `grampus console` does. Returns its URL."""
    started: Future[tuple[asyncio.AbstractEventLoop, asyncio.Event, int]] = Future()

    async def serve() -> None:
        stopped = asyncio.Event()
        async with await Relay([Address(url, None) for url in urls]).start(port=0) as server:
            port = server.sockets[0].getsockname()[1]
            started.set_result((asyncio.get_running_loop(), stopped, port))
            await stopped.wait()

    thread = Thread(target=asyncio.run, args=[serve()])
    thread.start()
    loop, stopped, port = started.result(30)
    try:
        yield f"http://127.0.0.1:{port}"
    finally:
        loop.call_soon_threadsafe(stopped.set)
        thread.join()


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[cluster.Site]:
    """Three servers. Only the file's last test kills one of them."""
    with cluster.site(tmp_path_factory.mktemp("cluster")) as made:
        made.grow()
        yield made


KEPT = """
workflow: kept
tasks:
  load:
    shell: echo $((6 * 7)) needles; echo $((3 * 3)) warnings >&2; sleep 3600
    lease: keep
"""


def has_copy(folder: Path, text: bytes) -> bool:
    with suppress(FileNotFoundError):  # The server renames and removes files meanwhile.
        return any(text in path.read_bytes() for path in folder.rglob("*") if path.is_file())
    return False


@pytest.mark.raft
def test_a_lost_worker_on_each_page(tabs: Tabs, servers: cluster.Site) -> None:
    servers.worker("w1")
    with servers.client() as client:
        client.apply(servers.write("kept.yaml", KEPT))
        run = client.start("kept").id
    leader = servers.leader()
    follower = servers.others(leader)[0]
    page = tabs.new(
        site=Site(f"http://{servers.address(follower)}", servers.folder_of("a") / "token")
    )
    page.goto("/#/cluster")
    expect(page.get_by_role("heading", level=1)).to_have_text("The cluster can lose 1 of 3 servers")
    workers = page.get_by_role("region", name="Workers")
    expect(workers).to_contain_text("1 of 1 healthy")
    until(lambda: has_copy(servers.folder_of(leader), b"42 needles"), 90, 0.5)
    until(lambda: has_copy(servers.folder_of(leader), b"9 warnings"), 90, 0.5)

    servers.kill("w1")
    expect(workers).to_contain_text("not responding")
    page.goto("/#/runs")
    page.get_by_label("Search logs").fill("needle")
    page.keyboard.press("Enter")
    found = page.get_by_role("region", name="Matching lines")
    expect(found.locator("code")).to_have_text("42 needles")
    expect(found.locator(".alert")).to_contain_text(re.compile(f"Not fully searched.*w1.*{run}"))

    page.goto(f"/#/runs/{run}/load")
    with page.expect_download() as download:
        page.get_by_role("button", name="Download").click()
    saved = download.value.path().read_text()
    assert re.search(r"(?s)^42 needles\n.*\[stdout: w1 does not respond.*9 warnings", saved)

    waits = page.locator(".waits")
    expect(waits).not_to_contain_text("grampus")
    waits.get_by_role("button", name="Retry on another worker…").click()
    page.get_by_role("dialog").get_by_role("button", name="Retry").click()
    expect(page.get_by_role("dialog")).to_be_hidden()
    with servers.client() as client:
        assert [each.state for each in client.task(run, "load").attempts] == ["LOST"]
        client.cancel(run)


@pytest.mark.raft
def test_page_finds_the_next_server(tabs: Tabs, servers: cluster.Site) -> None:
    with relay([f"http://{servers.address(name)}" for name in "abc"]) as url:
        site = Site(url, servers.folder_of("a") / "token")
        with site.client() as client:
            client.apply(Path(example_runs.__file__))
        page = tabs.new(site=site)
        page.goto("/#/workflows")
        expect(page.get_by_text("refunds")).to_be_visible()
        servers.kill("a")
        with servers.client(servers="bc") as client:
            client.delete_workflow("refunds")
        # It shows what the others know now, with the same login. If no request has failed
        # meanwhile, it reads its list again after half a minute.
        expect(page.get_by_text("refunds")).to_be_hidden(timeout=3 * PATIENCE_MS)
        expect(page.get_by_text("orders")).to_be_visible()
        expect(not_connected(page)).to_be_hidden()
        page.goto("/#/cluster")
        members = page.get_by_role("region", name="Servers")
        expect(members).to_contain_text("2 of 3 voters responding")
        expect(members.get_by_text("Leader", exact=True)).to_have_count(1)
        page.set_viewport_size({"width": 390, "height": 844})
        expect(members.get_by_title("a", exact=True)).to_be_visible()
