"""A schedule of a second on a real node that is killed: every tick once, every run once."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest

from grampus.sdk.client import Client
from tests.support.waiting import until

PROGRAM = [sys.executable, "-m", "grampus.cli.main"]
WORKFLOW = """
workflow: beat
schedule: {every: 1s, overlap: allow}
params: {moment: {default: "{{ tick.timestamp }}"}}
tasks:
  note: {shell: "echo {{ params.moment }} >> FILE", retry: {max: 0}}
"""
#: Nothing here takes longer, in seconds.
PATIENCE = 60.0


@pytest.fixture
def env(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> dict[str, str]:
    own = {
        "GRAMPUS_STATE": str(tmp_path / "state"),
        "GRAMPUS_DATA": str(tmp_path / "data"),
        "XDG_CONFIG_HOME": str(tmp_path / "etc"),
    }
    kept = {k: v for k, v in os.environ.items() if not k.startswith("GRAMPUS_")} | own
    for name in [k for k in os.environ if k.startswith("GRAMPUS_")]:
        monkeypatch.delenv(name)
    for name, value in own.items():
        monkeypatch.setenv(name, value)
    return kept


@contextmanager
def up(env: dict[str, str]) -> Iterator[subprocess.Popen[str]]:
    command = [*PROGRAM, "up", "--listen", "127.0.0.1:0", "--slots", "2"]
    with subprocess.Popen(command, env=env, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            assert process.stdout.readline().startswith("ready ")
            yield process
        finally:
            process.terminate()
            try:
                process.wait(PATIENCE)
            finally:
                process.kill()


def ms(when: datetime) -> int:
    return round(when.timestamp() * 1000)


def test_each_tick_of_a_killed_node_is_one_row_and_one_run(
    env: dict[str, str], tmp_path: Path
) -> None:
    notes = tmp_path / "notes"
    file = tmp_path / "beat.yaml"
    file.write_text(WORKFLOW.replace("FILE", str(notes)))

    def rows() -> list[Any]:
        with Client() as client:
            return list(client.ticks("beat"))

    with up(env) as first:
        with Client() as client:
            client.apply(file)
        until(lambda: len(rows()) >= 3)
        first.send_signal(signal.SIGKILL)
        first.wait(PATIENCE)
    fired = len(notes.read_text().split())
    time.sleep(2)
    with up(env):
        until(lambda: len(rows()) >= fired + 5)
        with Client() as client:
            client.pause_schedule("beat")
            ticks = list(client.ticks("beat"))[::-1]
            until(lambda: all(run.final for run in client.runs("beat")))
            runs = {run.id: run for run in client.runs("beat")}
    made = [tick for tick in ticks if tick.outcome == "run"]
    begin = ms(made[0].tick)
    # No second is left out, and none is there twice.
    assert [ms(tick.tick) for tick in made] == [begin + n * 1000 for n in range(len(made))]
    assert all(tick.count == 1 for tick in made)
    assert len({tick.run for tick in made}) == len(made) == len(runs)
    assert {(run.id, ms(run.tick)) for run in runs.values()} == {
        (tick.run, ms(tick.tick)) for tick in made
    }
    # The params are those of the tick, however late it was.
    assert all(run.params == {"moment": str(ms(run.tick) // 1000)} for run in runs.values())
    seconds = sorted(int(line) for line in notes.read_text().split())
    assert set(seconds) == {ms(tick.tick) // 1000 for tick in made}


FOLLOWED = """
workflow: load
schedule: {every: 1s, overlap: allow}
tasks: {a: {shell: "true"}}
---
workflow: report
schedule:
  each: {after: load, overlap: allow}
  full: {after: [load], per: hour}
tasks:
  early: {wait: {after: load, tick: previous}, optional: true}
  note: {shell: "true", after: {ended: early}}
"""


def test_each_success_starts_one_run_of_the_workflow_after_it(
    env: dict[str, str], tmp_path: Path
) -> None:
    file = tmp_path / "load.yaml"
    file.write_text(FOLLOWED)

    def succeeded(name: str) -> list[int]:
        with Client() as client:
            return sorted(ms(run.tick) for run in client.runs(name) if run.state == "SUCCEEDED")

    for life in range(2):
        with up(env) as node:
            with Client() as client:
                if life == 0:
                    client.apply(file)
            before = len(succeeded("report"))
            until(lambda before=before: len(succeeded("report")) >= before + 3)
            node.send_signal(signal.SIGKILL)
            node.wait(PATIENCE)
    with up(env), Client() as client:
        client.pause_schedule("load")
        until(lambda: all(run.final for run in client.runs("load")))
        # What succeeded last has to be followed, too.
        until(lambda: succeeded("report") == succeeded("load"))
        ticks = succeeded("report")
        waiting = {tick.outcome for tick in client.ticks("report/full")}
    assert len(ticks) >= 6
    assert len(set(ticks)) == len(ticks)
    assert waiting == {"waiting"}
