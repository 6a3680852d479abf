"""Tests what commands for runs do on a terminal, and when they are interrupted."""

from __future__ import annotations

import os
import pty
import re
import select
import signal
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from grampus.ids import is_run_id
from grampus.sdk.client import Client
from tests.integration.cli_etl import ETL, Loaded, load_fails, play, spawn
from tests.integration.cli_node import Node, Puppet, found, newest


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Node]:
    with found(tmp_path, monkeypatch) as node:
        yield node


@pytest.fixture
def client(node: Node) -> Iterator[Client]:
    with Client() as client:
        client.apply_loaded(Loaded(ETL))
        yield client


@pytest.mark.parametrize("options", [(), ("-o", "json")])
def test_the_end_of_a_run_is_the_exit_code_though_nobody_reads(
    node: Node, client: Client, options: tuple[str, ...]
) -> None:
    reader, writer = os.pipe()
    os.close(reader)
    with Puppet(node, load_fails).playing(newest(node)):
        command = ("run", "start", "etl", "--wait", *options)
        with spawn(*command, stdout=writer, stderr=subprocess.PIPE) as process:
            os.close(writer)
            _, err = process.communicate(timeout=20)
    assert process.returncode == 1, err.decode()


def test_ctrl_c_detaches_and_the_run_goes_on(node: Node, client: Client) -> None:
    with spawn(
        "run", "start", "etl", "--wait", stdout=subprocess.PIPE, stderr=subprocess.PIPE
    ) as process:
        assert process.stdout is not None
        run = process.stdout.readline().decode().strip()
        deadline = time.monotonic() + 10
        # The command follows the run as soon as its stream is open.
        while not node.notifier.streams and time.monotonic() < deadline:
            time.sleep(0.02)
        process.send_signal(signal.SIGINT)
        _, err = process.communicate(timeout=10)
    assert process.returncode == 130
    assert f"detached: run {run} continues" in err.decode()
    assert f"grampus run cancel {run}" in err.decode()
    assert client.run(run).state == "RUNNING"


def test_it_says_why_no_task_starts(node: Node, client: Client) -> None:
    with spawn(
        "run", "start", "etl", "--wait", stdout=subprocess.DEVNULL, stderr=subprocess.PIPE
    ) as process:
        assert process.stderr is not None
        said = next(line for line in process.stderr if b"no scheduler runs on this server" in line)
        process.send_signal(signal.SIGINT)
        assert b"no scheduler" not in process.communicate(timeout=60)[1]
    assert b" extract " in said


def test_on_a_terminal_the_run_is_a_live_picture_that_ends(node: Node, client: Client) -> None:
    master, terminal = pty.openpty()
    env = os.environ | {"TERM": "xterm-256color", "COLUMNS": "80", "LINES": "24"}
    env.pop("NO_COLOR", None)
    seen = b""

    def text() -> str:
        return re.sub(r"\x1b\[[0-9;?]*[A-Za-z]", "", seen.decode(errors="replace"))

    def wait_until_shown(task: str) -> None:
        deadline = time.monotonic() + 30
        while f"● {task}" not in text() and time.monotonic() < deadline:
            time.sleep(0.02)

    with Puppet(node, load_fails, while_running=wait_until_shown).playing(newest(node)):
        process = spawn(
            "run", "start", "etl", "--wait", stdout=subprocess.PIPE, stderr=terminal, env=env
        )
        os.close(terminal)
        while select.select([master], [], [], 40)[0]:
            try:
                seen += os.read(master, 65536)
            except OSError:
                break
        os.close(master)
        out, _ = process.communicate(timeout=10)
    assert process.returncode == 1
    assert is_run_id(out.decode().strip())
    assert "● extract" in text()
    assert "1/3 done" in text()
    assert "✗ load" in text()
    assert "1/3 done, 1 failed, 1 not run" in text()
    assert "load FAILED (attempt 2 of 2)" in text()
    # The cursor is visible again.
    assert seen.decode().rindex("\x1b[?25h") > seen.decode().rindex("\x1b[?25l")


@pytest.mark.parametrize(("answer", "code"), [("n", 130), ("", 130), ("yes", 0)])
def test_on_a_terminal_it_asks_before_it_destroys(
    client: Client, node: Node, answer: str, code: int
) -> None:
    run = play(node, client)
    master, terminal = pty.openpty()
    process = spawn("run", "delete", run, stdin=terminal, stderr=terminal)
    os.close(terminal)
    os.write(master, f"{answer}\n".encode())
    assert process.wait(10) == code
    assert f"Delete run {run} of etl" in os.read(master, 4096).decode()
    os.close(master)
    assert [x.id for x in client.runs()] == ([] if code == 0 else [run])
