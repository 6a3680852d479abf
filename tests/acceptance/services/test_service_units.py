"""`grampus setup` with real nodes, for an account without a home. The root folder is temporary,
and a fake systemd starts the units."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from grampus.system.uv_program import find_uv
from tests.support.cli_caller import caller
from tests.support.fakes.fake_machine import FakeMachine
from tests.support.ports import free_port
from tests.support.processes.node import Ground, Node, until
from tests.support.samples.wheels import make_wheel

ROOT = Path(__file__).parents[3]
#: Of the account `grampus`: no entry in passwd is needed.
NUMBER = 4713
#: The program as it is on a machine whose /var/lib is elsewhere.
INSTALLED = """#!{python}
from pathlib import Path
from grampus.system import user_folders
user_folders.SERVICE = Path("{lib}/grampus")
from grampus.cli.main import main
main()
"""
#: Its task finds the node, as commands do.
FLOW = """
workflow: hello
tasks:
  say: {shell: "ls NODES && echo hello from $(id -u)"}
"""


class Machine(Ground):
    """With the account `grampus`, where root runs the tests; else that account is this one.

    TMPDIR is the mark of this ground, PYTHONPATH stands for an installation in /opt."""

    def __init__(self, folder: Path, monkeypatch, capsys) -> None:
        super().__init__(folder)
        self.lib = folder / "var/lib"
        self.tmp.chmod(0o777)
        self.program = folder / "grampus"
        # As systemd has it for a system service with `User=`.
        self.env = {
            "PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
            "LANG": "C.UTF-8", "USER": "grampus", "LOGNAME": "grampus", "HOME": "/nonexistent",
            "SHELL": "/usr/sbin/nologin", "TMPDIR": str(self.tmp),
            "PYTHONPATH": f"{ROOT / 'src'}:{sysconfig.get_path('purelib')}",
        }  # fmt: skip
        self.address = f"127.0.0.1:{free_port()}"
        self.env["GRAMPUS_SERVER"] = f"http://{self.address}"
        self.prefix: list[str] = []
        self._install()
        self.nodes: list[Node] = []
        self.systemd = FakeMachine(folder, monkeypatch, self._launch, self.prefix and NUMBER)
        self.systemd.program = self.program
        self.systemd.journal = lambda: self.nodes[-1].said()
        self._as_root = caller(folder, monkeypatch, capsys)

    def _install(self) -> None:
        """For a Python that the account may run: one in the home of root it may not."""
        version = "python{}.{}".format(*sys.version_info[:2])
        # What setpriv itself starts is still looked up with the rights of root.
        become = ["setpriv", f"--reuid={NUMBER}", f"--regid={NUMBER}", "--clear-groups", "env"]
        ways = [(sys.executable, become), (f"/usr/bin/{version}", become), (sys.executable, [])]
        for python, prefix in ways if os.geteuid() == 0 else ways[-1:]:
            text = INSTALLED.format(python=python, lib=self.lib)
            self.program.write_text(text)
            self.program.chmod(0o755)
            self.prefix = prefix
            if shutil.which(python) and self.command("--version").returncode == 0:
                return
        raise AssertionError("the program does not run")

    def command(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """What a person does with `sudo -Hu grampus`."""
        command = [*self.prefix, str(self.program), *arguments]
        return subprocess.run(
            command, env=self.env, cwd=self.tmp, capture_output=True, text=True, timeout=60
        )

    def _launch(self, unit: str, command: list[str], variables: list[str]) -> subprocess.Popen:
        line = ["env", "-C", "/", *variables, *self.prefix, *command]
        self.nodes.append(Node(self, line, f"{unit}.log"))
        return self.nodes[-1].process

    def set_up(self, arguments: str, code: int = 0) -> str:
        found, out, err = self._as_root("setup", *arguments.split(), "--yes")
        assert found == code, out + err
        return out + err


@pytest.fixture
def machine(monkeypatch, capsys) -> Iterator[Machine]:
    # Other accounts do not come into the folders of pytest.
    folder = Path(tempfile.mkdtemp(prefix="grampus-service-", dir="/tmp"))
    folder.chmod(0o755)
    machine = Machine(folder, monkeypatch, capsys)
    try:
        yield machine
        until(lambda: not machine.processes(), 20)
    finally:
        for node in machine.nodes:
            node.kill()
        for pid in machine.processes():
            os.kill(pid, signal.SIGKILL)
        shutil.rmtree(folder)


def runs_a_task(machine: Machine, nodes: str = "$GRAMPUS_STATE/nodes") -> None:
    """Commands of the same account find the node's token by themselves."""
    flow = machine.write("hello.yaml", FLOW.replace("NODES", nodes))
    done = machine.command("run", "start", str(flow), "--wait")
    assert done.returncode == 0, done.stderr
    log = machine.command("run", "logs", "last")
    assert f"hello from {NUMBER if machine.prefix else os.getuid()}" in log.stdout, log.stderr


def test_the_unit_of_a_node(machine: Machine) -> None:
    here = machine.address
    assert f"The node is ready at http://{here}," in machine.set_up(f"node --listen {here}")
    runs_a_task(machine)
    machine.systemd.reboot()
    assert "Nothing needs to change" in machine.set_up("node")
    assert "hello from" in machine.command("run", "logs", "last").stdout
    machine.set_up("node --undo")
    assert "GRAMPUS_STATE" not in machine.nodes[-1].said()
    assert machine.nodes[-1].said().endswith("stopped\n")
    assert "has the data of a single node" in machine.set_up("server --init", 4)


PACKAGES_FLOW = """
workflow: packages
requires: [./rates-1.0-py3-none-any.whl]
tasks:
  use: {shell: 'python -c "import rates" && mkdir ~/made && test -d made', cwd: "~"}
"""
PROJECT = """
[project]
name = "report"
version = "1"
requires-python = ">=3.11"
dependencies = ["rates"]
[tool.uv.sources]
rates = {path = "rates-1.0-py3-none-any.whl"}
"""


def test_the_account_installs_packages_without_a_home(machine: Machine) -> None:
    project, uv = machine.tmp / "report", find_uv()
    make_wheel(project, "rates", "print('imported rates')")
    (project / "flow.yaml").write_text(PACKAGES_FLOW)
    (project / "pyproject.toml").write_text(PROJECT)
    lock = [uv, "lock", "--offline", "--no-cache", "--no-config", "--python", sys.executable]
    subprocess.run(lock, cwd=project, env={}, check=True)
    machine.env["PATH"] += f":{os.path.dirname(uv)}"
    machine.env["GRAMPUS_LISTEN"] = machine.address
    machine.env["UV_OFFLINE"] = "1"
    machine.set_up("node")
    try:
        done = machine.command("run", "start", str(project / "flow.yaml"), "--wait")
        assert done.returncode == 0, done.stderr
        assert (machine.lib / "grampus/worker/home/made").is_dir()
        done = machine.command(
            "submit", "--folder", str(project), "--", "python", "-c", "import rates"
        )
        assert "imported rates" in done.stdout, done.stderr
        assert "uv couldn't" not in done.stderr
    finally:
        machine.set_up("node --undo")


@pytest.mark.raft
def test_the_units_of_a_server_and_of_a_worker_beside_it(machine: Machine) -> None:
    here = machine.address
    printed = machine.set_up(f"server --init --listen {here}")
    assert f"setup worker --join {here}\n" in printed
    assert "grampus-join." not in printed
    # Without a worker it is there for keys and locks.
    assert httpx.get(f"http://{here}/readyz").status_code == 503
    assert httpx.get(f"http://{here}/readyz?for=keys").status_code == 200
    assert "--init has no effect" in machine.set_up(f"server --init --listen {here}")

    invitations = Path(re.search(r"sudo cat (.*)", printed)[1])
    assert invitations.stat().st_mode & 0o777 == 0o600
    for_server, _, for_workers = re.findall(r"grampus-join\S+", invitations.read_text())
    token = machine.write("w1.join", for_server)
    join = f"worker --join {here} --token-file {token}"
    assert "| error: " in machine.set_up(join, 4)
    token.write_text(for_workers)
    machine.set_up(join)
    machine.systemd.reboot()
    for arguments in ("server", join):
        assert "Nothing needs to change" in machine.set_up(arguments)
    runs_a_task(machine, nodes=".")  # A worker has its own account, where no server is published.
    machine.set_up("worker --undo")
    machine.set_up("server --undo")
    assert all(node.said().endswith("stopped\n") for node in machine.nodes[-2:])
    assert not invitations.exists()


def test_a_worker_does_not_read_the_private_folder_of_a_server_beside_it(machine: Machine) -> None:
    (machine.lib / "grampus").mkdir(mode=0o700, parents=True)
    (machine.lib / "grampus/grampus.toml").touch(mode=0)
    done = machine.command("worker", "start", "--data", str(machine.tmp / "w1"))
    assert "a worker needs the address of a server" in done.stderr
