"""A node in a Python that was built with an old C library, as conda's is: it lacks system calls."""

from __future__ import annotations

import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest

from grampus.domain.run import RunState
from grampus.sdk.client import Client
from tests.acceptance.workers.test_task_processes import POOLS, is_warm
from tests.support.processes.node import Ground, until

pytestmark = pytest.mark.peers


@pytest.fixture(scope="module")
def python(tmp_path_factory: pytest.TempPathFactory) -> str:
    """Conda's Python of this version. Skips where there is no micromamba, or no server for it."""
    folder = tmp_path_factory.mktemp("python") / "conda"
    program = shutil.which("micromamba")
    if program is None:
        pytest.skip("there is no micromamba")
    version = f"python={sys.version_info.major}.{sys.version_info.minor}"
    made = subprocess.run(
        [program, "create", "-y", "-q", "-p", folder, "-c", "conda-forge", version],
        capture_output=True, text=True, timeout=300,
    )  # fmt: skip
    if made.returncode != 0:
        pytest.skip(f"micromamba cannot make it: {made.stderr[-200:]}")
    python = str(folder / "bin/python")
    asked = "import sysconfig; print(sysconfig.get_path('purelib'))"
    place = subprocess.run([python, "-c", asked], capture_output=True, text=True, timeout=30)
    source = Path(__file__).parents[3] / "src"
    libraries = f"{source}\n{sysconfig.get_path('purelib')}\n"
    Path(place.stdout.strip(), "here.pth").write_text(libraries)
    return python


def problems(client: Client, run: str) -> str:
    """Returns what the attempts of a run that did not succeed report, and what they wrote."""
    lines = []
    for task in client.tasks(run):
        lines += [f"{task.name}: {attempt}" for attempt in task.attempts]
        if task.state != "SUCCEEDED":
            lines += [piece.text for piece in client.logs(run, task.name)]
    return "\n".join(lines)


def test_tasks_run_in_the_python_of_conda(
    python: str, tmp_path_factory: pytest.TempPathFactory
) -> None:
    # `forkserver` binds a socket below TMPDIR, and the path of a socket has at most 107 bytes. The
    # name of `tmp_path` contains that of the test: beside a second pytest process it is too long.
    ground = Ground(tmp_path_factory.mktemp("node"), python=python)
    with ground.up(slots=2), ground.client(timeout=30) as client:
        lacks = [python, "-c", "import os; raise SystemExit(hasattr(os, 'pidfd_open'))"]
        assert subprocess.run(lacks, timeout=30).returncode == 0
        client.apply(ground.write("pools.py", POOLS))

        def are_warm() -> bool:
            run = client.start("pools", wait=True)
            assert run.state is RunState.SUCCEEDED, problems(client, run.id)
            return all(client.result(run.id, task.name)[1] for task in client.tasks(run.id))

        assert not are_warm()
        if is_warm(ground):
            until(are_warm)


GATEWAY_AND_TERMINAL = """
import asyncio, os, sys
from pathlib import Path
from grampus.clock import SystemClock
from grampus.gateway.certificates import ServerCertificates
from grampus.rpc.tls_folder import TlsFolder
from grampus.server.gateway.certificates import GatewayCertificates
from grampus.workbench.terminals.shell import Shell

folder, clock = Path(sys.argv[2]), SystemClock()

async def tls():
    TlsFolder(folder).found("abc", "a", ["127.0.0.1"], clock.now())
    ServerCertificates(GatewayCertificates(folder, "a", "127.0.0.1", clock, None, None).read())

async def terminal():
    output, seen = asyncio.Queue(), ""
    shell = Shell(folder, {**os.environ, "SHELL": "/bin/sh"}, output.put_nowait)
    await shell.write("echo sum=$((40 + 2)) > /dev/tty\\n")
    while "sum=42" not in seen:
        seen += await output.get()

asyncio.run(globals()[sys.argv[1]]())
"""


@pytest.mark.parametrize("part", ["tls", "terminal"])
def test_gateways_and_terminals_start_in_the_python_of_conda(python, part, tmp_path):
    command = [python, "-c", GATEWAY_AND_TERMINAL, part, tmp_path]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stderr
