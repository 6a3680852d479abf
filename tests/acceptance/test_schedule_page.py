"""The sections of the scheduling guides with commands, word by word, on a real node."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import subprocess
import time
from pathlib import Path

import pytest

from tests.acceptance.node import COMMAND, PATIENCE, Ground
from tests.pages import arguments_of, comes_out, commands_of

PAGE = "".join(
    (Path(__file__).parents[2] / "docs" / name).read_text()
    for name in ("scheduling/schedules.md", "scheduling/backfill.md", "scheduling/events.md")
)


@pytest.mark.skipif(shutil.which("curl") is None, reason="the page uses curl")
@pytest.mark.parametrize(("title", "count"), [("Start a backfill", 4), ("Events and webhooks", 5)])
def test_the_section_is_true(title: str, count: int, tmp_path: Path) -> None:
    section = PAGE.partition(f"\n## {title}\n")[2].partition("\n## ")[0]
    ground = Ground(tmp_path)
    here = tmp_path / "bin"
    here.mkdir()
    (here / "grampus").write_text(f'#!/bin/sh\nexec {shlex.join(COMMAND)} "$@"\n')
    (here / "grampus").chmod(0o755)
    env = ground.env | {"PATH": f"{here}:{os.environ['PATH']}"}
    [(name, flow)] = re.findall(r"`(\w+\.yaml)`:\n```yaml\n(.*?)```", section, re.DOTALL)
    ground.write(name, flow)

    def run(command: str) -> str:
        done = subprocess.run(
            arguments_of(command), env=env, cwd=tmp_path, text=True, timeout=60,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False,
        )  # fmt: skip
        return done.stdout

    with ground.up() as node:
        commands = commands_of(section.replace("http://127.0.0.1:8470", node.url))
        assert len(commands) == count
        for command, wanted in commands:
            end = time.monotonic() + PATIENCE
            while not comes_out(wanted, out := run(command)):
                # Its runs start a moment later.
                assert "schedule ticks" in command, (command, out, wanted)
                assert time.monotonic() < end, (command, out, wanted)
                time.sleep(0.2)
