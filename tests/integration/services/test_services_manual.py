"""The examples of docs/serving/services.md that its commands leave out."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import httpx
import psutil
import pytest

from grampus.config import load_config
from grampus.domain.service import SERVICE_KEYS
from grampus.sdk.client import Client
from grampus.sdk.loading.load import load
from tests.support.ports import free_port

PROJECT = Path(__file__).parents[3]
KEYS = SERVICE_KEYS.decode()
PAGE = (PROJECT / "docs/serving/services.md").read_text()


@pytest.fixture(scope="module")
def env(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    """Variables for commands that find the node of these tests."""
    folder = tmp_path_factory.mktemp("node")
    kept = {k: v for k, v in os.environ.items() if not k.startswith("GRAMPUS_")}
    kept["PATH"] = f"{Path(sys.executable).parent}{os.pathsep}{kept.get('PATH', '')}"
    for name in ("SSH_CONNECTION", "DISPLAY", "WAYLAND_DISPLAY", "BROWSER"):
        kept.pop(name, None)
    return kept | {
        "GRAMPUS_STATE": str(folder / "state"),
        "XDG_CONFIG_HOME": str(folder / "etc"),
        "GRAMPUS_DATA": str(folder / "data"),
    }


@pytest.fixture(scope="module")
def port(env: dict[str, str]) -> Iterator[int]:
    """The port of a node."""
    port = free_port()
    command = [sys.executable, "-m", "grampus.cli.main", "up", "--listen", f"127.0.0.1:{port}"]
    with subprocess.Popen(command, env=env, stdout=subprocess.PIPE, text=True) as node:
        try:
            assert node.stdout is not None
            assert node.stdout.readline().startswith("ready ")
            yield port
        finally:
            node.terminate()
            node.wait(30)


def test_the_streamlit_example_loads(tmp_path: Path) -> None:
    for text, name in re.findall(r"```(?:yaml|python)\n(# (\S+)\n.*?)```", PAGE, re.DOTALL):
        (tmp_path / name).write_text(text)
    (tmp_path / "app.py").write_text("")
    assert [each.workflow.name for each in load(tmp_path / "counter.yaml")] == ["counter"]


def test_the_dashboard_answers_while_one_of_its_processes_is_killed(
    env: dict[str, str], port: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("GRAMPUS_STATE", "XDG_CONFIG_HOME"):
        monkeypatch.setenv(name, env[name])
    with Client(config=load_config({})) as client:
        client.apply(PROJECT / "examples/dashboard.py")
        dashboard = client.service("dashboard")
        assert dashboard.wait(60).ready == 2
        url, headers = dashboard.url, dashboard.headers()
        assert url == f"http://127.0.0.1:{port + 2}/services/dashboard/"
        assert httpx.get(url).status_code == 401
        first, second = (json.loads(k.value) for k in client.kv.range(f"{KEYS}dashboard/"))
        for number in range(20):
            if number == 3:
                os.kill(_listener(first["port"]), signal.SIGKILL)
            answer = httpx.get(url, headers=headers)
            assert answer.status_code == 200, answer.text
        assert dashboard.wait(60).is_complete
        assert _listener(second["port"])


def _listener(port: int) -> int:
    """Returns the process that listens at a port."""
    (found,) = (
        each.pid
        for each in psutil.net_connections("tcp")
        if each.status == psutil.CONN_LISTEN and each.laddr.port == port
    )
    assert found is not None
    return found
