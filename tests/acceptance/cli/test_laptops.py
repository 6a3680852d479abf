"""The client works on macOS, which is simulated, and on Windows, whose real Python runs in Wine."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import httpx
import pytest

from grampus.sdk.loading.unix_files import UnixFiles
from tests.support.processes.node import Ground

pytestmark = pytest.mark.timeout(900)
PASSWORD = "seven whales sing at noon"
FLOW = """
from datetime import date
from pathlib import Path

from grampus import log_metric, task, workflow

@task
def write(day: date, source: Path):
    log_metric("rows", 1)
    Path("out").mkdir(exist_ok=True)
    Path("out/a.txt").write_bytes(source.read_bytes() + str(day).encode())
    return Path("out/a.txt")

@task
def read(path):
    return path.read_bytes().decode()

@workflow
def copy(day: date = date(2026, 1, 2)):
    return read(write(day, Path("Conf/deep/text.txt")))
"""
USE = """
import sys
sys.path.insert(0, "workflows")
from copying import copy
from grampus import Client
print(copy.local().outputs["read"], Client().result("last", "write", unpickle=True).read_text())
"""


@pytest.fixture(scope="module")
def ground(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("laptops"))
    with ground.up(slots=2) as node:
        ground.url = node.url
        ground.wait_for_version()
        added = ground.cli("user", "add", "anna", "--role", "admin", "--yes")
        invitation = re.search(r"#invitation=(\S+)", added.stdout)
        assert invitation, added
        body = {"invitation": invitation[1], "password": PASSWORD}
        httpx.post(f"{node.url}/api/v1/login", json=body, timeout=60).raise_for_status()
        yield ground


@pytest.fixture(params=["macOS", pytest.param("Windows", marks=pytest.mark.peers)])
def python(request, ground, tmp_path):
    """Runs the laptop's Python in an empty folder, and returns what it prints."""
    env = {name: text for name, text in ground.env.items() if not name.startswith("GRAMPUS_")}
    if request.param == "macOS":
        command = [sys.executable]
        env["PYTHONPATH"] = str(Path(__file__).parent.with_name("as_macos"))
    else:
        if not os.path.exists(program := os.environ.get("WINDOWS_PYTHON", "")):
            pytest.skip("needs Wine and micromamba, and then: make test-peers")
        command = ["wine", program]
        env |= {"WINEDEBUG": "-all", "WINEDLLOVERRIDES": "mscoree,mshtml="}
        env["WINEPREFIX"] = str(Path(program).with_name("wine"))
        env["PYTHONPATH"] = f"Z:{Path(__file__).parents[3] / 'src'}"
    env["GRAMPUS_STATE"] = str(tmp_path / "state")
    (tmp_path / "shop").mkdir()

    def run(*arguments, code=0, typed=""):
        done = subprocess.run(
            [*command, *arguments], cwd=tmp_path / "shop", env=env, input=typed, text=True,
            errors="replace", capture_output=True, timeout=200,
        )  # fmt: skip
        assert done.returncode == code, done.stderr
        return done.stderr if code else done.stdout

    return run


def test_from_init_to_a_result(ground, python, tmp_path):
    def grampus(line, **options):
        return python("-m", "grampus.cli.main", *line.split(), **options)

    project = tmp_path / "shop"
    assert "only on Linux" in grampus("up", code=2)
    grampus("init")
    (project / "workflows/copying.py").write_text(FLOW)
    (project / "Conf/deep").mkdir(parents=True)
    (project / "Conf/deep/text.txt").write_text("day ")
    (project / "job.sh").write_text("#!/bin/sh\nmkdir made; echo $1 > made/a; sleep $1\n")
    (project / "job.sh").chmod(0o755)
    grampus("workflow validate workflows")
    grampus(f"login {ground.url} --user anna", typed=PASSWORD)
    grampus("deploy")
    with ground.client() as client:
        version = client.workflow("copy").version
        assert ground.cli("deploy", str(project)).returncode == 0
        assert client.workflow("copy").version == version, "Linux gives it another hash"
    assert json.loads(grampus("run start copy --wait --timeout 60 -o json"))["state"] == "SUCCEEDED"
    assert python("-c", USE).split() == ["day", "2026-01-02"] * 2
    assert "day 2026-01-02" in grampus("run debug last read --yes")
    grampus("submit ./job.sh 0")
    grampus("run files last --to fetched")
    assert (project / "fetched/made/a").read_bytes() == b"0\n"
    grampus("submit -d ./job.sh 100")
    grampus("run wait last --timeout 1", code=130)
    grampus("run cancel last")


def test_a_checkout_on_windows_has_the_files_of_one_on_linux(tmp_path):
    def git(line):
        identity = "-c user.name=Test -c user.email=test@example.org"
        subprocess.run(f"git {identity} {line}".split(), cwd=tmp_path, check=True)

    files = {"run": b"a\nb\n", "b.csv": b"a\r\n", "c.bin": b"\0\r\n\n", "d.bat": b"a\n"}
    git("init -q origin")
    for name, data in (files | {".gitattributes": b"*.bat eol=crlf\n"}).items():
        (tmp_path / "origin" / name).write_bytes(data)
    (tmp_path / "origin/run").chmod(0o755)
    git("-C origin add .")
    git("-C origin commit -qm files")
    git("clone -q origin linux")
    git("clone -q -c core.autocrlf=true -c core.filemode=false origin windows")
    (tmp_path / "windows/run").chmod(0o644)
    assert (tmp_path / "windows/run").read_bytes() == b"a\r\nb\r\n"
    for name in files:
        expected = UnixFiles(is_windows=False).read(tmp_path / "linux" / name)
        assert UnixFiles(is_windows=True).read(tmp_path / "windows" / name) == expected
