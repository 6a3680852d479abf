"""What docs/operations/systemd.md says, done: its units are started as systemd starts them, for an
account
without a home, in folders that systemd has made; what is done by hand before is done, too."""

from __future__ import annotations

import os
import re
import shlex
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
from tests.acceptance.node import Ground, Node, until
from tests.ports import free_port
from tests.wheels import make_wheel

ROOT = Path(__file__).parents[2]
PAGE = (ROOT / "docs/operations/systemd.md").read_text()
PROGRAM = "/opt/grampus/bin/grampus"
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
  say: {shell: "ls $GRAMPUS_STATE/nodes && echo hello from $(id -u)"}
"""


class Machine(Ground):
    """With the account `grampus`, where root runs the tests; else that account is this one.

    TMPDIR is the mark of this ground, PYTHONPATH stands for an installation in /opt."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.lib = folder / "lib"
        self.lib.mkdir()
        self.tmp.chmod(0o777)
        self.program = folder / "grampus"
        # As systemd has it for a system service with `User=`.
        self.env = {
            "PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
            "LANG": "C.UTF-8", "USER": "grampus", "LOGNAME": "grampus", "HOME": "/nonexistent",
            "SHELL": "/usr/sbin/nologin", "TMPDIR": str(self.tmp),
            "PYTHONPATH": f"{ROOT / 'src'}:{sysconfig.get_path('purelib')}",
        }  # fmt: skip
        self.prefix: list[str] = []
        self._install()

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

    def line(self, text: str) -> list[str]:
        """A command of the page, as it is on this machine."""
        words = shlex.split(text.replace(PROGRAM, str(self.program)))
        return [*self.prefix, *(word.replace("/var/lib", str(self.lib)) for word in words)]

    def command(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """What a person does with `sudo -Hu grampus`."""
        command = [*self.prefix, str(self.program), *arguments]
        return subprocess.run(
            command, env=self.env, cwd=self.tmp, capture_output=True, text=True, timeout=60
        )

    def own(self, name: str) -> None:
        """As StateDirectory= does, and `install -d`."""
        folder = self.lib / name
        folder.mkdir(mode=0o755, exist_ok=True)
        if self.prefix:
            os.chown(folder, NUMBER, NUMBER)

    def by_hand(self, verb: str, **instead: str) -> Node:
        """The line of the page that begins with `verb`."""
        (text,) = re.findall(rf"^sudo -Hu grampus ({PROGRAM} {verb} .*)$", PAGE, re.MULTILINE)
        (name,) = re.findall(r"--data /var/lib/(\S+)", text)
        assert f"sudo install -d -o grampus -g grampus /var/lib/{name}\n" in PAGE
        self.own(name)
        for old, new in instead.items():
            text = re.sub(rf"--{old} \S+", f"--{old} {new}", text)
        return Node(self, self.line(text))

    def service(self, name: str) -> Node:
        """What `systemctl start NAME` does."""
        found = re.search(rf"`/etc/systemd/system/{name}\.service`.*?```ini\n(.*?)```", PAGE, re.S)
        assert found
        says = dict(re.findall(r"^(\w+)=(.*)$", found[1], re.MULTILINE))
        assert says["User"] == "grampus"
        self.own(says["StateDirectory"])
        said = dict(word.split("=", 1) for word in shlex.split(says.get("Environment", "")))
        state = {"STATE_DIRECTORY": str(self.lib / says["StateDirectory"])}
        return Node(self, ["env", "-C", "/", *(f"{k}={v}" for k, v in (said | state).items()),
                           *self.line(says["ExecStart"])])  # fmt: skip


@pytest.fixture
def machine() -> Iterator[Machine]:
    # Other accounts do not come into the folders of pytest.
    folder = Path(tempfile.mkdtemp(prefix="grampus-service-", dir="/tmp"))
    folder.chmod(0o755)
    machine = Machine(folder)
    try:
        yield machine
        until(lambda: not machine.processes(), 20)
    finally:
        for pid in machine.processes():
            os.kill(pid, signal.SIGKILL)
        shutil.rmtree(folder)


def runs_a_task(machine: Machine) -> None:
    """Commands of the same account find the node by themselves."""
    flow = machine.write("hello.yaml", FLOW)
    done = machine.command("run", "start", str(flow), "--wait")
    assert done.returncode == 0, done.stderr
    log = machine.command("run", "logs", "last")
    assert f"hello from {NUMBER if machine.prefix else os.getuid()}" in log.stdout, log.stderr


def test_the_unit_of_a_node(machine: Machine) -> None:
    machine.env["GRAMPUS_LISTEN"] = f"127.0.0.1:{free_port()}"
    for _ in range(2):
        node = machine.service("grampus")
        try:
            node.ready()
            assert "GRAMPUS_STATE" not in node.said()
            runs_a_task(machine)
            assert node.stop().endswith("stopped\n")
        finally:
            node.kill()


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
    machine.env["GRAMPUS_LISTEN"] = f"127.0.0.1:{free_port()}"
    machine.env["UV_OFFLINE"] = "1"
    node = machine.service("grampus")
    try:
        node.ready()
        done = machine.command("run", "start", str(project / "flow.yaml"), "--wait")
        assert done.returncode == 0, done.stderr
        assert (machine.lib / "grampus/worker/home/made").is_dir()
        done = machine.command(
            "submit", "--folder", str(project), "--", "python", "-c", "import rates"
        )
        assert "imported rates" in done.stdout, done.stderr
        assert "uv couldn't" not in done.stderr
        node.stop()
    finally:
        node.kill()


@pytest.mark.raft
def test_the_units_of_a_server_and_of_a_worker_beside_it(machine: Machine) -> None:
    here = f"127.0.0.1:{free_port()}"
    token = machine.tmp / "w1.join"
    nodes = [machine.by_hand("server start", listen=here)]
    try:
        nodes[0].ready().stop()
        nodes.append(machine.service("grampus-server"))
        server = nodes[-1].ready()
        # Without a worker it is there for keys and locks.
        assert httpx.get(f"{server.url}/readyz").status_code == 503
        assert httpx.get(f"{server.url}/readyz?for=keys").status_code == 200
        token.write_text(machine.command("cluster", "token", "--role", "worker").stdout)
        nodes.append(machine.by_hand("worker start", join=here, **{"token-file": str(token)}))
        nodes[-1].ready(pattern=r"ready \S+\n").stop()
        nodes.append(machine.service("grampus-worker"))
        worker = nodes[-1].ready(pattern=r"ready \S+\n")
        runs_a_task(machine)
        assert worker.stop().endswith("stopped\n")
        assert server.stop().endswith("stopped\n")
    finally:
        for node in nodes:
            node.kill()
