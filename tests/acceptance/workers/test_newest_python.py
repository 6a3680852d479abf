"""An ordinary user runs a TLS cluster on the newest Python, with the newest dependencies."""

import importlib.util
import json
import os
import shutil
import ssl
import subprocess
import tempfile
import urllib.request
from contextlib import ExitStack
from pathlib import Path

import pytest
from uv import find_uv_bin

from tests.lowest import SERVICE
from tests.support.ports import free_port

pytestmark = [
    pytest.mark.peers,
    pytest.mark.raft,
    pytest.mark.timeout(1200),
    pytest.mark.skipif(not shutil.which("micromamba"), reason="needs micromamba, for Python"),
]

ROOT = Path(__file__).parents[3]
NOBODY = 65534
AS_USER = {"user": NOBODY, "group": NOBODY, "extra_groups": []} if os.geteuid() == 0 else {}
FLOWS = """
import asyncio, os
from grampus import task, workflow

@task(cache=True)
def double(n: int) -> int:
    assert os.getuid() != 0
    return 2 * n

@workflow
def graph(n: int = 3):
    return sum(double.map(range(n + 1)))

@workflow(dynamic=True)
async def dynamic():
    return sum(await asyncio.gather(*(double.submit(n) for n in range(4))))
"""


@pytest.fixture(scope="module")
def python():
    # Other users can't enter pytest's folders.
    with tempfile.TemporaryDirectory(prefix="grampus-newest-") as name:
        os.chmod(name, 0o755)
        prefix = Path(name, "python")
        create = ["micromamba", "create", "-qy", "-p", prefix, "-c", "conda-forge", "python"]
        subprocess.run(create, check=True)
        install = [find_uv_bin(), "pip", "install", "-q", "--compile-bytecode", "-p", prefix]
        packages = [ROOT, "pytest", "pytest-timeout", "hypothesis", "pandas"]
        subprocess.run([*install, "--refresh-package", "grampus", *packages], check=True)
        # The extension uses the stable ABI, so one build serves all versions.
        raft = Path(importlib.util.find_spec("grampus_raft").origin).parent
        shutil.copytree(raft, next(prefix.glob("lib/*/site-packages")) / raft.name)
        yield prefix / "bin/python"


class User:
    def __init__(self, python, stack):
        self.program, self.stack = python.with_name("grampus"), stack
        self.home = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.own(self.home)
        env = {"HOME": str(self.home), "PATH": f"{python.parent}:{os.defpath}"}
        self.options = {"cwd": self.home, "env": env, "text": True, **AS_USER}

    def own(self, path):
        path.chmod(0o700)
        if AS_USER:
            os.chown(path, NOBODY, NOBODY)

    def write(self, name, text):
        (self.home / name).write_text(text)
        self.own(self.home / name)

    def run(self, line):
        return subprocess.check_output([self.program, *line.split()], timeout=180, **self.options)

    def start(self, line):
        node = subprocess.Popen(
            [self.program, *line.split()], stdout=subprocess.PIPE, **self.options
        )
        self.stack.enter_context(node)
        self.stack.callback(node.terminate)
        assert node.stdout.readline().startswith("ready")
        return node


def test_a_tls_cluster_runs_workflows_and_a_service(python):
    with ExitStack() as stack:
        user, port = User(python, stack), free_port()
        # Grampus takes this short form of a loopback address for a host name, and uses TLS.
        server = "server start --data s{0} --name s{0} --listen 127.{0}:{1}"
        join = f"--join 127.1:{port} --token-file join"
        leader = user.start(f"{server.format(1, port)} --init")
        for number in (2, 3):
            user.write("join", user.run("cluster token"))
            user.start(f"{server.format(number, port)} {join}")
        user.write("join", user.run("cluster token --role worker"))
        user.start(f"worker start --data w {join}")

        user.write("files.yaml", SERVICE)
        user.run("service apply files.yaml --wait")
        url = json.loads(user.run("service show files -o json"))["url"]
        assert url.startswith("https://127.")
        token = user.run("service token files").strip()
        request = urllib.request.Request(url, headers={"Authorization": f"Bearer {token}"})
        trust = ssl.create_default_context(cafile=next(user.home.glob("s1/**/ca.pem")))
        with urllib.request.urlopen(request, context=trust, timeout=60) as response:
            assert b"Directory listing" in response.read()

        user.write("flows.py", FLOWS)
        user.run("workflow apply flows.py")
        leader.terminate()
        assert leader.wait(60) == 0
        for name, task in (("graph", "result"), ("dynamic", "dynamic")):
            user.run(f"run start {name} --wait")
            assert user.run(f"run result last {task}").strip() == "12"


def test_workflows_equal_plain_python(python):
    """Tracing and replay depend on Python's syntax trees, frames and event loop."""
    files = [
        *ROOT.glob("tests/unit/*/test_*differential.py"),
        "tests/unit/ledger/test_ledger_calls.py",
    ]
    command = [python, "-m", "pytest", "-q", "-p", "no:cacheprovider", *files]
    # One of the programs raises an HTTPError, and doesn't close it.
    command += ["-W", "ignore:Implicitly cleaning up <HTTPError:ResourceWarning"]
    # These tests use the simulations, which the wheel leaves out.
    env = os.environ | {"PYTHONPATH": str(ROOT / "src")}
    subprocess.run(command, cwd=ROOT, env=env, check=True)
