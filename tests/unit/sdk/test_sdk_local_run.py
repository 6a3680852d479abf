"""Tests workflows that run in this process, and the context of their tasks."""

from __future__ import annotations

import datetime
import os
from pathlib import Path
from typing import Any

import pytest

from grampus import Retry, context, shell, sleep, task, workflow
from grampus.domain.run import TaskState
from grampus.errors import UsageError

TRIES: list[int] = []


@task(retry=Retry(2, on_exception="ValueError"))
def flaky(fails: int) -> list[int]:
    """Fails the first `fails` times."""
    TRIES.append(context().attempt)
    if len(TRIES) <= fails:
        raise ValueError("not yet")
    return TRIES


@task
async def later(found: list[int], day: str) -> dict[str, Any]:
    about = context()
    assert about.tick.tzinfo is not None
    return {
        "same": found is globals()["TRIES"],
        "day": day,
        "task": about.task,
        "params": about.params,
    }


@workflow(on_failure="continue")
def both(fails: int, day: datetime.date = datetime.date(2026, 1, 1)) -> None:
    found = flaky(fails)
    out: Any = later(found, day)
    said = shell(
        "printf 'day=%s\\n' {{ tasks.later.output.day }} > $GRAMPUS_OUTPUT; test $X = 5",
        env={"X": "5"},
    )
    shell("test {{ tasks.shell.output.day }} = 2026-01-01 && exit 3", name="last", after=said)
    sleep(0, after="last")
    sleep(0, name="other", after=out)


def test_a_workflow_runs_in_this_process() -> None:
    TRIES.clear()
    from grampus.sdk.local import run_local

    run = run_local(both, {"fails": 2}, raises=False)
    assert run.attempts["flaky"] == 3
    assert TRIES == [1, 2, 3]
    assert run.outputs["flaky"] is TRIES
    day = "2026-01-01"
    assert run.outputs["later"] == {
        "same": True,
        "day": day,
        "task": "later",
        "params": {"fails": 2, "day": day},
    }
    assert run.outputs["shell"] == {"day": day}
    assert run.states["last"] == TaskState.FAILED
    assert "exit code 3" in str(run.errors["last"])
    assert run.states["sleep"] == TaskState.UPSTREAM_FAILED
    assert run.states["other"] == TaskState.SUCCEEDED


def test_a_task_that_fails_raises_its_own_exception() -> None:
    TRIES.clear()
    with pytest.raises(ValueError, match="not yet"):
        both.local(fails=9)
    assert TRIES == [1, 2, 3]
    with pytest.raises(UsageError, match="fails"):
        both.local(fails="9")
    with pytest.raises(UsageError, match="within a running task"):
        context()


@task
def variables() -> dict[str, str]:
    return {name: text for name, text in os.environ.items() if name.startswith("GRAMPUS_")}


def test_tasks_of_a_local_run_have_the_variables_that_say_what_they_are() -> None:
    from grampus.sdk.local import run_local

    @workflow
    def flow() -> None:
        variables.options(name="t")()
        shell('env | grep ^GRAMPUS_ >> "$GRAMPUS_OUTPUT"', name="s")

    before = variables()
    outputs = run_local(flow, {}, tick=0).outputs
    for name, found in outputs.items():
        assert found.items() >= {
            "GRAMPUS_WORKFLOW": "flow", "GRAMPUS_TASK": name, "GRAMPUS_ATTEMPT": "1",
            "GRAMPUS_TICK": "0", "GRAMPUS_TICK_DATE": "1970-01-01",
        }.items()  # fmt: skip
    assert variables() == before


def test_the_context_comes_from_the_environment(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    spec = tmp_path / "spec"
    spec.write_text('{"params": {"day": "x"}, "version": 4, "tz": "Asia/Tokyo"}')
    for name, value in {
        "RUN": "abc",
        "WORKFLOW": "w",
        "TASK": "t",
        "ATTEMPT": "2",
        "FENCING_TOKEN": "77",
        "TICK": "1767225599000",
        "SPEC": str(spec),
    }.items():
        monkeypatch.setenv(f"GRAMPUS_{name}", value)
    about = context()
    assert (about.run, about.workflow, about.version, about.task) == ("abc", "w", 4, "t")
    assert (about.attempt, about.fencing_token, about.params) == (2, 77, {"day": "x"})
    assert about.tick.isoformat() == "2026-01-01T08:59:59+09:00"
    monkeypatch.setenv("GRAMPUS_ATTEMPT", "two")
    with pytest.raises(UsageError, match="damaged"):
        context()
