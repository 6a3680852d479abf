"""What `grampus run show` prints about a task."""

from __future__ import annotations

from datetime import UTC, datetime

import pytest
from msgspec.structs import replace

from grampus.cli.run.summary import print_run, tasks_done
from grampus.domain.run import RunState, TaskState
from grampus.sdk.answers import Run, TaskRun

NOW = datetime(2026, 12, 24, tzinfo=UTC)
RUN = Run(id="r1", workflow="w", version=1, state=RunState.RUNNING, tick=NOW, created=NOW)


@pytest.mark.parametrize("state", [TaskState.RUNNING, TaskState.SUCCEEDED])
def test_a_task_says_why_it_runs_again(
    state: TaskState, capsys: pytest.CaptureFixture[str]
) -> None:
    why = "started again, because attempt 1 was lost: gone"
    task = TaskRun(name="t", index=0, kind="shell", state=state, started=NOW, restarted=why)
    print_run(RUN, [task], {})
    assert capsys.readouterr().out.count(why) == 1


def test_only_tasks_that_have_succeeded_are_done() -> None:
    counts = {state.value: 1 for state in TaskState} | {"SUCCEEDED": 2}
    assert tasks_done(replace(RUN, tasks=11, counts=counts)) == "2/11"
    assert tasks_done(replace(RUN, tasks=3)) == "0/3"
