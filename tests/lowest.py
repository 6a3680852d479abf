"""Grampus with the lowest version of each library that pyproject.toml allows: `make lowest`.

Installs it into an environment of its own, as a user would, and there starts a node and uses what
each library is there for. Whatever fails here is allowed in pyproject.toml and does not work.
"""

from __future__ import annotations

import contextlib
import io
import json
import os
import re
import subprocess
import sys
import tempfile
import tomllib
import urllib.request
import venv
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).parents[1]
#: Seconds for the installation, and for anything that is done with it.
INSTALL, PATIENCE = 600, 60

FLOW = """
from datetime import date

from grampus import cron, http, sql, task, workflow


@task
def letters(word: str) -> int:
    return len(word)


@task
def total(first: int, second: int, rows: list, status: int) -> str:
    assert rows == [{"n": 42}], rows
    return f"{first + second} {status}"


@workflow(schedule=cron("0 3 * * mon-fri", tz="Europe/Berlin"))
def lowest(day: date = date(2026, 1, 1)):
    rows = sql("sqlite://", "SELECT :n AS n", params={"n": 42})
    health = http("URL/healthz")
    total(letters("lowest"), letters("versions"), rows, health.status)
"""

SERVICE = """
service: files
shell: python3 -m http.server $PORT --bind 127.0.0.1
strip_path: true
"""


def constraints() -> str:
    """Each `name>=version` of pyproject.toml, as `name==version`."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    lines = []
    for wanted in project["dependencies"]:
        match = re.fullmatch(r"([\w.-]+)>=([\d.]+)(; .+)?", wanted)
        assert match, f"{wanted}: a dependency says its lowest version, and at most a marker"
        lines.append(f"{match[1]}=={match[2]}\n")
    return "".join(lines)


def install(folder: Path) -> Path:
    """The Python that has it."""
    venv.create(folder, clear=True, symlinks=True)
    python = folder / "bin/python"
    lowest = folder / "lowest.txt"
    lowest.write_text(constraints())
    wanted = ["install", "-q", "-c", lowest, ROOT]
    uv = [sys.executable, "-m", "uv", "pip", *wanted, "--python", python]
    # uv doesn't read pip's settings, such as a mirror, so pip takes over if uv fails.
    if subprocess.run([*uv, "--refresh-package", "grampus"], timeout=INSTALL).returncode:
        pip = [sys.executable, "-m", "pip", "--disable-pip-version-check", "--python", python]
        subprocess.run([*pip, *wanted, "--no-compile"], check=True, timeout=INSTALL)
    return python


# What follows runs in that environment.


def use() -> None:
    show_help()
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        make_certificates(folder / "tls")
        with node(folder) as url:
            (folder / "flow.py").write_text(FLOW.replace("URL", url))
            grampus("run", "start", str(folder / "flow.py"), "--wait")
            result = grampus("run", "result", "last", "total").strip()
            assert result == "14 200", result
            assert "lowest" in grampus("schedule", "list")
            (folder / "flow.yaml").write_text("workflow: w\ntasks: {a: {shell: 'true'}}\n")
            grampus("run", "start", str(folder / "flow.yaml"), "--wait")
            grampus("kv", "put", "/colour", "blue")
            assert grampus("kv", "get", "/colour").strip() == "blue"
            token = (folder / "data/token").read_text().strip()
            for path in ("/metrics", "/api/v1/openapi.json"):
                assert b"grampus" in read(url + path, token).lower()
            (folder / "files.yaml").write_text(SERVICE)
            grampus("service", "apply", str(folder / "files.yaml"), "--wait")
            page = json.loads(grampus("service", "show", "files", "-o", "json"))["url"]
            assert b"Directory listing" in read(page, grampus("service", "token", "files").strip())


def read(url: str, token: str) -> bytes:
    asked = urllib.request.Request(url)
    asked.add_header("Authorization", f"Bearer {token}")
    with urllib.request.urlopen(asked, timeout=PATIENCE) as answer:
        body: bytes = answer.read()
    return body


def show_help() -> None:
    """Of each command."""
    from typer.main import get_command

    from grampus.cli.app import app
    from grampus.cli.main import main

    left: list[tuple[list[str], object]] = [([], get_command(app))]
    while left:
        words, command = left.pop()
        said = io.StringIO()
        with contextlib.redirect_stdout(said), contextlib.suppress(SystemExit):
            main([*words, "--help"])
        # What goes wrong is told on stderr.
        assert "Usage" in said.getvalue(), words
        commands = getattr(command, "commands", {})
        left += [([*words, name], each) for name, each in commands.items()]


def make_certificates(folder: Path) -> None:
    from grampus.clock import SystemClock
    from grampus.rpc.tls_folder import TlsFolder

    folder.mkdir()
    TlsFolder(folder).found("c1", "n1", ["localhost"], SystemClock().now())
    assert TlsFolder(folder).ready


@contextlib.contextmanager
def node(folder: Path) -> Iterator[str]:
    """Its URL."""
    os.environ |= {
        "HOME": str(folder), "GRAMPUS_STATE": str(folder / "state"),
        "GRAMPUS_DATA": str(folder / "data"), "GRAMPUS_LISTEN": "127.0.0.1:0",
    }  # fmt: skip
    command = [sys.executable, "-m", "grampus.cli.main", "up"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        try:
            word, _, url = process.stdout.readline().strip().partition(" ")
            assert word == "ready", "the node does not start"
            os.environ["GRAMPUS_SERVER"] = url
            yield url
        finally:
            process.terminate()
            assert process.wait(PATIENCE) == 0


def grampus(*arguments: str) -> str:
    command = [sys.executable, "-m", "grampus.cli.main", *arguments]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE)
    assert done.returncode == 0, f"grampus {' '.join(arguments)}: {done.stderr}"
    return done.stdout


if __name__ == "__main__":
    if len(sys.argv) > 1:
        made = install(Path(sys.argv[1]))
        subprocess.run([made, "-P", __file__], check=True, timeout=5 * PATIENCE)
    else:
        use()
        print("The lowest versions of all libraries together: ok")
