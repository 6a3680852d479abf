"""`local()` follows the same rules as a server."""

from __future__ import annotations

from typing import Any

import pytest

from grampus import default, either, ended, failed, shell, state, task, wait, workflow
from grampus.domain.run import TaskState
from grampus.sdk.local import run_local
from grampus.tasks.failure import TaskFailure

RAN: list[str] = []


@pytest.fixture(autouse=True)
def nothing_ran() -> None:
    RAN.clear()


@task
def step(name: str, *, fails: bool = False, gives: Any = None) -> Any:
    RAN.append(name)
    if fails:
        raise ValueError(name)
    return gives


@workflow
def release(rows: int = 5, broken: bool = False):
    found = step.options(name="find")("find", gives={"rows": rows})
    new = step.options(name="train", when=found["rows"] > 10)("train", gives="new")
    old = step.options(name="reuse", optional=True)("reuse", fails=broken, gives="old")
    step.options(name="publish")(either(new, old))
    step.options(name="tell", after=ended(new))("tell", gives=state(new))
    step.options(name="more")("more", gives=default(old, "none"))
    step.options(name="restore", after=failed(found))("restore")
    step.options(name="drop", cleanup=found)("drop")


def test_branches_meet_where_one_has_succeeded() -> None:
    small = release.local()
    assert sorted(RAN) == ["drop", "find", "more", "old", "reuse", "tell"]
    assert small.states["train"] == TaskState.SKIPPED
    assert small.reasons["train"] == "when is false: tasks.find.output.rows is 5"
    assert small.outputs["tell"] == "SKIPPED"
    RAN.clear()
    large = release.local(rows=11)
    assert sorted(RAN) == ["drop", "find", "more", "new", "reuse", "tell", "train"]
    assert RAN[-1] == "drop"
    assert large.outputs["tell"] == "SUCCEEDED"


def test_an_optional_task_fails_alone() -> None:
    found = release.local(rows=11, broken=True)
    assert found.states["reuse"] == TaskState.FAILED
    assert found.outputs["more"] == "none"
    assert "new" in RAN
    assert isinstance(found.errors["reuse"], ValueError)


@workflow
def cluster():
    made = step.options(name="make")("make")
    job = step.options(name="job", after=made)("job", fails=True)
    step.options(name="next", after=job)("next")
    step.options(name="other", after=made)("other")
    step.options(name="restore", after=failed(job))("restore")
    step.options(name="drop", cleanup=made)("drop")


def test_a_failure_is_raised_after_what_reacts_to_it() -> None:
    with pytest.raises(ValueError, match="job"):
        cluster.local()
    assert RAN == ["make", "job", "restore", "drop"]
    found = run_local(cluster, {}, raises=False)
    assert found.states["next"] == TaskState.UPSTREAM_FAILED
    assert found.states["other"] == TaskState.SKIPPED
    assert found.reasons["other"] == "job failed: the run stops"


@task
def interrupted() -> None:
    raise KeyboardInterrupt


@workflow
def stopped():
    made = step.options(name="make")("make")
    job = interrupted.options(after=made)()
    step.options(name="restore", after=failed(job))("restore")
    step.options(name="drop", cleanup=made)("drop")


def test_ctrl_c_cleans_up() -> None:
    with pytest.raises(KeyboardInterrupt):
        stopped.local()
    assert RAN == ["make", "drop"]


@workflow
def compared():
    found = shell("echo rows=0 >> $GRAMPUS_OUTPUT", name="count")
    step.options(name="alarm", when=found.rows == 0)("alarm")


def test_a_text_is_not_compared_with_a_number() -> None:
    with pytest.raises(TaskFailure, match=r'alarm: when: the text "0" .* write \| int'):
        compared.local()


@workflow
def pickled():
    found = step.options(name="find")("find", gives=1)
    opaque = unreadable()
    step.options(name="use", when=opaque == found)("use")


@task
def unreadable() -> Any:
    return object()


def test_a_condition_compares_any_objects() -> None:
    assert pickled.local().states["use"] == TaskState.SKIPPED


@workflow
def lists(names: list[str]):
    step.options(name="each", max_failed=1).map(names)
    broken = parse.options(name="parse", max_failed=1).map(names)
    step.options(name="use")("use", gives=broken)


@task
def parse(text: str) -> int:
    return int(text)


def test_elements_run_one_after_the_other() -> None:
    found = lists.local(names=["1", "x", "3"])
    assert RAN == ["1", "x", "3", "use"]
    assert found.outputs["use"] == [1, None, 3]
    assert isinstance(found.errors["parse.1"], ValueError)
    assert found.attempts["parse.2"] == 1
    with pytest.raises(ValueError, match="'y'"):
        lists.local(names=["y", "z", "3"])
    assert lists.local(names=[]).outputs["use"] == []


@workflow
def waiting():
    file = wait(file="/no/such/file", timeout=0.01, optional=True)
    step.options(name="use", after=file)("use")


def test_an_optional_wait_that_gives_up_is_skipped() -> None:
    found = waiting.local()
    assert found.states == {"wait": TaskState.SKIPPED, "use": TaskState.SKIPPED}
