"""The units of docs/operations/systemd.md are units, and the commands in them exist."""

from __future__ import annotations

import re
import shlex
import shutil
import subprocess
import sys
from itertools import takewhile
from pathlib import Path

import pytest
import yaml

from tests.platforms import manual

PAGE = Path(__file__).parents[2] / "docs" / "operations/systemd.md"
PROGRAM = "/opt/grampus/bin/grampus"
UNITS = re.findall(r"```ini\n(.*?)```", PAGE.read_text(), re.DOTALL)


@pytest.mark.parametrize("unit", UNITS)
def test_the_command_of_a_unit_exists_with_its_options(unit: str) -> None:
    (line,) = re.findall(r"^ExecStart=(.*)$", unit, re.MULTILINE)
    program, *words = shlex.split(line)
    assert program == PROGRAM
    verbs = list(takewhile(lambda word: not word.startswith("-"), words))
    done = subprocess.run(
        [sys.executable, "-m", "grampus.cli.main", *verbs, "--help"],
        capture_output=True, text=True, timeout=30, check=True,
    )  # fmt: skip
    for option in [word for word in words if word.startswith("--")]:
        assert f"{option} " in done.stdout


def test_the_platform_tests_find_every_unit_and_the_installation() -> None:
    """CI doesn't run them, so it wouldn't notice that a page has changed under them."""
    assert [manual.NODE_UNIT, manual.SERVER_UNIT, manual.WORKER_UNIT] == UNITS
    assert "adduser" in manual.CREATE_ACCOUNT
    assert "pip install" in manual.INSTALL


def test_the_manual_waits_for_the_compose_servers_before_it_uses_them() -> None:
    assert "docker compose up --wait\n" in manual.START_COMPOSE
    services = yaml.safe_load((manual.CHECKOUT / "deploy/compose.yaml").read_text())["services"]
    for name in ("server-0", "server-1", "server-2"):
        # Without a health check, `--wait` returns as soon as the container has started.
        assert "/readyz" in services[name]["healthcheck"]["test"][-1]


@pytest.mark.skipif(shutil.which("systemd-analyze") is None, reason="systemd is not here")
def test_systemd_takes_the_units(tmp_path: Path) -> None:
    assert len(UNITS) == 3
    paths = []
    for number, unit in enumerate(UNITS):
        path = tmp_path / f"grampus-{number}.service"
        path.write_text(unit.replace(PROGRAM, "/bin/true"))
        paths.append(str(path))
    done = subprocess.run(
        ["systemd-analyze", "verify", *paths], capture_output=True, text=True, timeout=30
    )
    assert (done.returncode, done.stderr) == (0, "")
