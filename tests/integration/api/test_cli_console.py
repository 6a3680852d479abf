"""Tests how `grampus console` and `grampus up` bring a browser to the console, logged in."""

from __future__ import annotations

import asyncio
import os
import pty
import re
import signal
import socket
import ssl
import subprocess
import sys
import webbrowser
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from grampus.api.backend import GatewayStatus
from grampus.cli.console import relay
from grampus.cli.console.links import has_browser
from grampus.cli.console.relay import Relay
from grampus.clock import SystemClock
from grampus.console import files
from grampus.http_client.address import Address
from grampus.rpc.tls import Https
from grampus.rpc.tls_folder import TlsFolder
from tests.integration.api_node import TOKEN, play_live
from tests.integration.api_node import Node as ApiNode
from tests.integration.cli_node import Call, Node, caller, found

LINK = re.compile(r"(http://127\.0\.0\.1:\d+)/#code=([\w.-]+)(?:&to=(\S+))?")


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Node]:
    for name in ("SSH_CONNECTION", "DISPLAY", "WAYLAND_DISPLAY", "BROWSER"):
        monkeypatch.delenv(name, raising=False)
    with found(tmp_path, monkeypatch) as node:
        yield node


@pytest.fixture
def grampus(node: Node, capsys: pytest.CaptureFixture[str]) -> Call:
    return caller(capsys)


@pytest.fixture
def opened(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Returns the addresses that a browser would open."""
    addresses: list[str] = []
    monkeypatch.setenv("DISPLAY", ":0")
    monkeypatch.setattr(webbrowser, "open", lambda url: addresses.append(url) or True)
    return addresses


def log_in(link: str) -> httpx.Response:
    """Logs in with the code of the address, as the page does."""
    match = LINK.fullmatch(link)
    assert match, link
    return httpx.post(f"{match[1]}/api/v1/login", json={"code": match[2]}, trust_env=False)


def test_the_browser_opens_logged_in(grampus: Call, opened: list[str]) -> None:
    code, out, err = grampus("console")
    assert (code, out) == (0, "")
    assert "grampus console --print" in err
    assert "code=" not in err
    (link,) = opened
    assert log_in(link).status_code == 200
    assert log_in(link).status_code == 401
    grampus("console")
    assert opened[1] != link


def test_a_run_is_found_by_its_name_and_shown(
    node: Node, grampus: Call, opened: list[str], tmp_path: Path
) -> None:
    (tmp_path / "w.yaml").write_text("workflow: w\ntasks: {a: {shell: 'true'}}\n")
    run = grampus("run", "start", str(tmp_path / "w.yaml"))[1].strip()
    for name in (run, run[:6], "last"):
        assert grampus("console", name)[0] == 0
        match = LINK.fullmatch(opened.pop())
        assert match
        assert match[3] == f"/runs/{run}"
    assert grampus("console", "aaaaaaaaaaaa")[0] == 6
    assert not opened


@pytest.mark.parametrize("option", ["--print", "--no-browser"])
def test_without_a_browser_the_address_is_printed(
    grampus: Call, opened: list[str], option: str
) -> None:
    code, out, _ = grampus("console", option)
    assert code == 0
    assert log_in(out.strip()).status_code == 200
    assert not opened


def test_over_ssh_the_way_through_a_tunnel_is_printed(
    node: Node, grampus: Call, opened: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SSH_CONNECTION", "192.0.2.1 50000 192.0.2.2 22")
    _, out, err = grampus("console")
    at = node.url.removeprefix("http://")
    assert f"  ssh -L {at.rpartition(':')[2]}:{at} HOST\n" in err
    assert log_in(out.strip()).status_code == 200
    assert not opened


def test_the_tunnel_also_has_the_port_of_services(
    node: Node, grampus: Call, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("SSH_CONNECTION", "192.0.2.1 50000 192.0.2.2 22")
    node.gateway = GatewayStatus(9002)
    (tmp_path / "a.yaml").write_text("service: a\nshell: serve\n")
    assert grampus("service", "apply", str(tmp_path / "a.yaml"))[0] == 0
    assert " -L 9002:127.0.0.1:9002 HOST\n" in grampus("console")[2]


def test_a_server_without_the_console_is_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(files, "FOLDER", tmp_path / "nothing")
    with found(tmp_path, monkeypatch) as node:
        code, out, err = caller(capsys)("console", "--print")
        assert (code, out) == (4, "")
        assert f"{node.url} does not have the web console" in err


@pytest.mark.parametrize(
    ("env", "platform", "has"),
    [
        ({}, "linux", False),
        ({"DISPLAY": ":0"}, "linux", True),
        ({"WAYLAND_DISPLAY": "wayland-0"}, "linux", True),
        ({"BROWSER": "firefox"}, "linux", True),
        ({"DISPLAY": "localhost:10.0", "SSH_CONNECTION": "a 1 b 22"}, "linux", False),
        ({}, "darwin", True),
    ],
)
def test_text_browsers_do_not_count(env: dict[str, str], platform: str, has: bool) -> None:
    assert has_browser(env, platform) is has


@pytest.mark.parametrize("terminal", [True, False])
def test_a_node_prints_a_code_on_a_terminal_only(tmp_path: Path, terminal: bool) -> None:
    env = {name: value for name, value in os.environ.items() if not name.startswith("GRAMPUS_")}
    env |= {"GRAMPUS_STATE": str(tmp_path / "state"), "XDG_CONFIG_HOME": str(tmp_path / "etc")}
    command = ["up", "--listen", "127.0.0.1:0", "--data", str(tmp_path / "data")]
    master, side = pty.openpty() if terminal else os.pipe()
    with subprocess.Popen(
        [sys.executable, "-m", "grampus.cli.main", *command],
        env=env, stdout=subprocess.PIPE, stderr=side, text=True,
    ) as process:  # fmt: skip
        os.close(side)
        text = ""
        try:
            while "stop it with" not in text:
                text += os.read(master, 4096).decode()
            links = re.findall(r"^console (\S+)\r$", text, re.M)
            assert len(links) == terminal
            assert ("code=" in text) is terminal
            assert all(log_in(link).status_code == 200 for link in links)
        finally:
            process.send_signal(signal.SIGTERM)
            process.wait(30)
            os.close(master)


@pytest.fixture
def tls(tmp_path: Path) -> tuple[TlsFolder, ssl.SSLContext]:
    (tmp_path / "tls-data").mkdir()
    folder = TlsFolder(tmp_path / "tls-data")
    folder.found("c1", "s1", ["127.0.0.1"], SystemClock().now())
    return folder, Https(folder).context


def test_a_browser_reaches_servers_of_an_authority_that_it_does_not_know(
    tmp_path: Path, tls: tuple[TlsFolder, ssl.SSLContext], monkeypatch: pytest.MonkeyPatch
) -> None:
    folder, context = tls
    monkeypatch.setattr(relay, "CONNECT_TIMEOUT_S", 0.5)
    (tmp_path / "node").mkdir()

    async def scenario(node: ApiNode, client: httpx.AsyncClient) -> None:
        with socket.create_server(("127.0.0.1", 0)) as silent:
            urls = [f"https://127.0.0.1:{silent.getsockname()[1]}", str(client.base_url)]
            servers = Relay([Address(url.rstrip("/"), "secret", folder.ca) for url in urls])
            async with await servers.start(0) as listener:
                at = f"http://127.0.0.1:{listener.sockets[0].getsockname()[1]}"
                async with httpx.AsyncClient(base_url=at, trust_env=False) as browser:
                    for _ in range(2):
                        assert (await browser.get("/healthz")).json() == {"status": "ok"}
                    # It adds no credentials.
                    assert (await browser.get("/api/v1/runs")).status_code == 401
                async with httpx.AsyncClient(base_url=at, trust_env=False) as foreign:
                    foreign.headers["Host"] = "evil.example"
                    assert (await foreign.get("/healthz")).status_code == 421

    play_live(tmp_path / "node", scenario, context)


def test_the_command_ends_while_a_browser_is_connected(
    tmp_path: Path, tls: tuple[TlsFolder, ssl.SSLContext]
) -> None:
    folder, context = tls
    (tmp_path / "node").mkdir()
    env = {name: value for name, value in os.environ.items() if not name.startswith("GRAMPUS_")}
    env |= {"GRAMPUS_STATE": str(tmp_path / "state"), "GRAMPUS_TOKEN": TOKEN}

    async def scenario(node: ApiNode, client: httpx.AsyncClient) -> None:
        server = str(client.base_url).rstrip("/")
        process = await asyncio.create_subprocess_exec(
            sys.executable, "-m", "grampus.cli.main",
            "console", "--print", "--server", server, "--ca", str(folder.ca),
            env=env, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
        )  # fmt: skip
        assert process.stdout is not None
        link = (await process.stdout.readline()).decode().strip()
        match = LINK.fullmatch(link)
        assert match, (await process.communicate())[1]
        async with httpx.AsyncClient(base_url=match[1], trust_env=False) as browser:
            answer = await browser.post("/api/v1/login", json={"code": match[2]})
            header = {"Grampus-Login": answer.json()["login"]}
            assert (await browser.get("/api/v1/runs", headers=header)).status_code == 200
            process.send_signal(signal.SIGINT)
            _, err = await process.communicate()
        assert process.returncode == 0
        assert f"connects to {server}" in err.decode()
        assert "Traceback" not in err.decode()

    play_live(tmp_path / "node", scenario, context)


def test_the_printed_call_of_a_hook_trusts_the_authority_of_the_cluster(
    tmp_path: Path, tls: tuple[TlsFolder, ssl.SSLContext]
) -> None:
    folder, context = tls
    (tmp_path / "node").mkdir()
    env = {name: value for name, value in os.environ.items() if not name.startswith("GRAMPUS_")}
    env |= {"GRAMPUS_STATE": str(tmp_path / "state"), "GRAMPUS_TOKEN": TOKEN}

    async def scenario(node: ApiNode, client: httpx.AsyncClient) -> None:
        server = str(client.base_url).rstrip("/")
        process = await asyncio.create_subprocess_exec(
            sys.executable, "-m", "grampus.cli.main",
            "--ca", str(folder.ca), "hook", "create", "orders", "--server", server,
            env=env, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
        )  # fmt: skip
        _, err = await process.communicate()
        assert f"curl --cacert {folder.ca} -H" in err.decode(), err.decode()

    play_live(tmp_path / "node", scenario, context)


def test_a_false_server_gets_no_byte_of_the_browser(
    tmp_path: Path, tls: tuple[TlsFolder, ssl.SSLContext]
) -> None:
    _, context = tls
    (tmp_path / "other").mkdir()
    other = TlsFolder(tmp_path / "other")
    other.found("c1", "s1", ["127.0.0.1"], SystemClock().now())
    (tmp_path / "node").mkdir()

    async def scenario(node: ApiNode, client: httpx.AsyncClient) -> None:
        address = Address(str(client.base_url).rstrip("/"), "secret", other.ca)
        async with await Relay([address]).start(0) as listener:
            at = f"http://127.0.0.1:{listener.sockets[0].getsockname()[1]}"
            async with httpx.AsyncClient(base_url=at, trust_env=False) as browser:
                answer = await browser.get("/healthz")
                assert answer.status_code == 503
                assert "CERTIFICATE_VERIFY_FAILED" in answer.text

    play_live(tmp_path / "node", scenario, context)
