"""`make demo-cluster`: what it prints, and that nothing is left running."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.ports import free_port
from tests.support.processes.node import Ground, until

pytestmark = [pytest.mark.peers, pytest.mark.raft, pytest.mark.timeout(900)]
DEMO = Path(__file__).parents[3] / "examples" / "flights" / "cluster_demo.py"
DATA = ("s1", "s2", "s3", "w1", "w2")


def start(ground: Ground) -> subprocess.Popen[str]:
    command = [sys.executable, DEMO, "--out", ground.folder / "out", "--port", str(free_port())]
    return subprocess.Popen(
        command, env=ground.env, text=True, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
        stderr=subprocess.PIPE, start_new_session=True,
    )  # fmt: skip


def test_the_workflow_survives_the_leader(tmp_path: Path) -> None:
    ground = Ground(tmp_path)
    out, err = start(ground).communicate(timeout=800)
    told = [
        r"s1 leads.*two workers",
        r"s  the workflow starts: 12 tasks",
        r"s  kill -9 \d+: s1, the leader, is dead",
        r"s  s[23] leads, \d+\.\d\d s later",
        r"s  \w+ starts on w[12], \d+\.\d\d s after the kill",
        r"s  dashboard (is still registered|has registered again) at 127.0.0.1:8050",
        r"s  the event reload has reached its listeners, dashboard and cache",
        r"s  s1, started again, has everything that it missed",
        r"s  the workflow has ended: SUCCEEDED",
        r"All 12 tasks succeeded, each exactly once",
        r"Report: file://.*/out/report.html",
    ]
    assert [line for line in told if not re.search(line, out)] == [], out + err
    times = [float(at) for at in re.findall(r"(?m)^ +([\d.]+) s  ", out)]
    assert times == sorted(times), out
    assert not any((ground.folder / "out" / name).exists() for name in DATA)
    until(lambda: not ground.processes(), 20)


def test_ctrl_c_leaves_nothing_running(tmp_path: Path) -> None:
    ground = Ground(tmp_path)
    process = start(ground)
    assert process.stdout is not None
    assert any("the workflow starts" in line for line in process.stdout)
    os.killpg(process.pid, signal.SIGINT)
    _, err = process.communicate(timeout=120)
    assert process.returncode == 130, err
    assert "interrupted" in err
    assert not any((ground.folder / "out" / name).exists() for name in DATA)
    until(lambda: not ground.processes(), 20)
