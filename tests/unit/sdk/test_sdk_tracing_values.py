"""Tests values in a workflow that JSON does not have: dates, enums, and those of numpy."""

from __future__ import annotations

import datetime
import enum
from pathlib import Path
from typing import Any

import pytest

from grampus import shell, task, workflow
from grampus.domain.workflow import Python
from grampus.sdk.tracing.field_reader import texts


class Mode(str, enum.Enum):  # noqa: UP042 - as many write it
    FULL = "full"


@task
def dated(day: datetime.date, days: list[datetime.date], mode: Mode, free: Any) -> str:
    return repr((day, days, mode, free))


def test_dates_and_enums_may_be_handed_over_where_the_task_is_annotated_so() -> None:
    first = datetime.date(2026, 1, 1)

    @workflow
    def flow(day: datetime.date = first) -> None:
        dated(first, [first, day], Mode.FULL, Mode.FULL)

    action = flow.trace().workflow.tasks[0].action
    assert isinstance(action, Python)
    assert (action.args["day"], action.args["mode"]) == ("2026-01-01", "full")
    assert action.computed == ("days", "free")
    assert flow.local().outputs["dated"] == repr((first, [first, first], Mode.FULL, Mode.FULL))

    def unannotated() -> None:
        dated.options(timeout=first - first.replace(year=first.year - 1))(
            first, [], Mode.FULL, first
        )

    assert workflow(unannotated).local().outputs["dated"] == repr((first, [], Mode.FULL, first))


def test_values_of_numpy_are_those_of_python_wherever_a_workflow_has_them() -> None:
    np = pytest.importorskip("numpy")

    @workflow
    def search(rate: float = np.float64(0.5), sizes: list[int] = np.arange(2)) -> None:  # noqa: B008
        for each in np.linspace(0.5, 1, 2):
            dated(each, np.arange(2), np.str_("full"), {"n": np.int64(3), "ok": np.bool_(True)})
            shell("env", name=f"env{int(each)}", env={"RATE": each, "N": np.int64(3)})

    traced = search.trace()
    assert traced.problems == ()
    assert [param.default for param in traced.workflow.params] == [0.5, [0, 1]]
    first, run = (task for task in traced.workflow.tasks if task.name in ("dated", "env1"))
    assert isinstance(first.action, Python)
    assert first.action.args == {
        "day": 0.5, "days": [0, 1], "mode": "full", "free": {"n": 3, "ok": True}
    }  # fmt: skip
    assert run.env == {"RATE": "1.0", "N": "3"}
    assert all(type(item) is int for item in first.action.args["days"])


def test_variables_and_folders_are_written_as_results_are() -> None:
    class Level(enum.IntEnum):
        HIGH = 3

    given = {
        "LEVEL": Level.HIGH, "MODE": Mode.FULL, "OUT": Path("/data"), "ON": True,
        "DAY": datetime.date(2026, 1, 1), "SHARE": 0.5,
    }  # fmt: skip

    @workflow
    def flow() -> None:
        shell("env", name="env", env=given, cwd=Path("sub"))

    (found,) = flow.trace().workflow.tasks
    assert found.env == {
        "LEVEL": "3", "MODE": "full", "OUT": "/data", "ON": "true", "DAY": "2026-01-01",
        "SHARE": "0.5",
    }  # fmt: skip
    assert found.cwd == "sub"
    for odd in ([1], None, b"x"):
        with pytest.raises(ValueError, match="an object whose values are text"):
            texts({"A": odd})
