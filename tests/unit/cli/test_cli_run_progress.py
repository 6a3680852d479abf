"""Tests how a run is followed: a line per change, and the live view on terminals of any size."""

from __future__ import annotations

import re
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from grampus.cli.backfill.summary import short_time
from grampus.cli.run.live_view import LiveView, depths
from grampus.cli.run.next_steps import print_next_steps
from grampus.cli.run.progress import Watched, WatchedTask
from grampus.cli.run.summary import warn_of_future
from grampus.cli.run.wait import print_summary
from grampus.domain.run import AttemptState, RunState, TaskState
from grampus.sdk.answers import Attempt, Failure, Origin, Run, RunEvent, TaskRun
from grampus.sdk.answers.tasks import Element, ElementCounts

T0 = datetime(2026, 11, 21, 12, 0, tzinfo=UTC)


class FixedClock:
    def __init__(self, seconds: float) -> None:
        self._ms = round((T0.timestamp() + seconds) * 1000)

    def now(self) -> int:
        return self._ms

    def ticks(self) -> int:
        return self._ms


def run(state: RunState = RunState.RUNNING, **fields: Any) -> Run:
    given = {
        "id": "a" * 12,
        "workflow": "w",
        "version": 1,
        "tick": T0,
        "created": T0,
        "started": T0,
    }
    return Run(state=state, **(given | fields))  # type: ignore[arg-type]


def task(name: str, index: int = 0, state: str = "WAITING", **fields: Any) -> TaskRun:
    return TaskRun(name=name, index=index, kind="shell", state=TaskState(state), **fields)


def event(type: str, seconds: float = 0, **fields: Any) -> RunEvent:
    return RunEvent(type=type, revision=1, at=T0 + timedelta(seconds=seconds), **fields)


def told(watched: Watched, *events: RunEvent) -> list[str]:
    """Returns the lines without their time."""
    return [line[10:] for e in events if (line := watched.apply(e)) is not None]


STORY = (
    event("run.submitted", state="RUNNING"),
    event("run.started"),
    event("task.ready", task="a", attempt=1, state="READY", due=T0),
    event("attempt.started", 1, task="a", attempt=1, worker="w1"),
    event("attempt.running", 1, task="a", attempt=1, worker="w1"),
    event("attempt.finished", 2, task="a", attempt=1, state="FAILED", exit=3),
    event("task.ready", 2, task="a", attempt=2, state="RETRYING", due=T0 + timedelta(seconds=7)),
    event("attempt.started", 7, task="a", attempt=2, worker="w2"),
    event("attempt.running", 7, task="a", attempt=2, worker="w2"),
    event("attempt.finished", 8, task="a", attempt=2, state="SUCCEEDED", exit=0),
    event("task.finished", 8, task="a", state="SUCCEEDED"),
    event("task.finished", 8, task="b", state="UPSTREAM_FAILED", reason="a did not succeed"),
    event("run.finished", 8, state="SUCCEEDED"),
)
LINES = [
    "a                 RUNNING     on w1",
    "a                 RETRYING    attempt 2 in 5.0s: exit code 3",
    "a                 RUNNING     attempt 2, on w2",
    "a                 SUCCEEDED   after 7.0s",
    "b                 UPSTREAM_FAILED  a did not succeed",
    "run               SUCCEEDED",
]


def test_each_change_is_one_line() -> None:
    assert told(Watched(run(), [task("a"), task("b", 1)]), *STORY) == LINES


def test_events_that_are_told_twice_give_no_second_line() -> None:
    watched = Watched(run(), [task("a"), task("b", 1)])
    assert told(watched, *STORY, *STORY) == LINES


def test_what_was_over_when_the_watch_began_is_not_told_again() -> None:
    first = Attempt(task="a", attempt=1, state=AttemptState.FAILED, worker="w1", started=T0, exit=3)
    second = Attempt(task="a", attempt=2, state=AttemptState.RUNNING, worker="w2", started=T0)
    begun = T0 + timedelta(seconds=1)
    now = task("a", 0, "RUNNING", attempts=(first, second), started=begun)
    assert told(Watched(run(), [now, task("b", 1)]), *STORY) == LINES[3:]
    done = task("a", 0, "SUCCEEDED", attempts=(first, second), started=T0, ended=T0)
    final = run(RunState.SUCCEEDED, ended=T0)
    assert told(Watched(final, [done, task("b", 1, "UPSTREAM_FAILED")]), *STORY) == []


def test_a_lost_attempt_is_told_when_the_next_one_is_due() -> None:
    lines = told(
        Watched(run(), [task("a")]),
        event("attempt.running", task="a", attempt=1, worker="w1"),
        event("attempt.finished", task="a", attempt=1, state="LOST", error="the worker is gone"),
        event("task.ready", task="a", attempt=2, state="READY", due=T0),
    )
    assert lines[1:] == ["a                 READY       attempt 2: the worker is gone"]


def test_a_retry_of_the_run_does_not_repeat_the_error_of_the_round_before() -> None:
    lines = told(
        Watched(run(), [task("a")]),
        event("attempt.finished", task="a", attempt=1, state="FAILED", error="boom"),
        event("task.finished", task="a", state="FAILED", reason="boom"),
        event("task.reset", task="a"),
        event("task.ready", task="a", attempt=2, state="READY", due=T0),
    )
    assert lines[1:] == ["a                 READY       attempt 2"]


def test_a_skipped_task_tells_why_and_not_its_last_error() -> None:
    lines = told(
        Watched(run(), [task("a")]),
        event("attempt.finished", task="a", attempt=1, state="FAILED", error="boom"),
        event("task.ready", task="a", attempt=2, state="RETRYING", due=T0),
        event("task.finished", task="a", state="SKIPPED", reason="the run stops"),
    )
    assert lines[-1] == "a                 SKIPPED     the run stops"


def test_cancelling_is_told_and_events_of_unknown_kinds_are_not() -> None:
    lines = told(
        Watched(run(), [task("a")]),
        event("run.cancelling", by="user"),
        event("run.coloured"),
        event("task.painted", task="a"),
        event("task.ready", task="nobody", attempt=1, state="READY"),
        event("run.finished", state="CANCELLED"),
    )
    assert lines == ["run               CANCELLING", "run               CANCELLED"]


def test_errors_of_tasks_cannot_draw_on_the_terminal() -> None:
    watched = Watched(run(), [task("a")])
    lines = told(
        watched,
        event("attempt.finished", task="a", attempt=1, state="FAILED", error="\x1b[2J[red]x\nend"),
        event("task.finished", task="a", state="FAILED"),
    )
    assert lines == ["a                 FAILED      \\x1b[2J[red]x end"]
    picture = [text.plain for text in LiveView(watched, FixedClock(9)).lines(80, 24)]
    assert "    \\x1b[2J[red]x" in picture
    assert not any("\x1b" in text for text in picture)


def test_the_picture_says_that_nobody_answers_as_long_as_it_is_so() -> None:
    picture = LiveView(Watched(run(), [task("a")]), FixedClock(9))
    picture.on_silence("no server responds")
    lines = [text.plain for text in picture.lines(80, 24)]
    assert lines[2] == "no server responds for 0.0s: trying again"
    picture.on_silence("")
    assert not any("no server" in text.plain for text in picture.lines(80, 24))


def many(count: int) -> Watched:
    tasks = [task("first", 0, "SUCCEEDED", started=T0, ended=T0)]
    tasks += [
        task(
            f"part_{n}",
            n,
            "FAILED" if n == 700 else "RUNNING" if n in (3, 500) else "WAITING",
            after=("first",),
            started=T0 if n in (3, 500, 700) else None,
            reason="line 1\nline 2\nline 3\nline 4" if n == 700 else "",
        )
        for n in range(1, count)
    ]
    return Watched(run(), tasks)


def test_a_cancelled_task_that_ran_is_not_called_unused() -> None:
    tasks = [task("ran", 0, "CANCELLED", started=T0, ended=T0), task("never", 1, "CANCELLED")]
    lines = LiveView(Watched(run(), tasks), FixedClock(2)).lines(80, 24)
    assert lines[1].plain.endswith(" 0/2 done, 1 cancelled, 1 not run")


def test_the_reason_of_a_wait_is_shown_in_full() -> None:
    why = "first: waits for worker-1, worker-2 and worker-3 to install its packages"
    view = LiveView(many(3), FixedClock(2), waits=lambda: why)
    lines = [text.plain for text in view.lines(50, 12)]
    assert " ".join(lines[2:4]) == why
    assert "first" in lines[4]


def test_a_large_graph_collapses_to_what_matters() -> None:
    lines = [text.plain for text in LiveView(many(1000), FixedClock(2)).lines(80, 12)]
    assert len(lines) <= 12
    assert all(len(line) <= 80 for line in lines)
    assert "1/1000 done, 1 failed" in lines[1]
    shown = "\n".join(lines[2:-1])
    assert "✗ part_700" in shown
    assert "line 4" in shown
    assert "line 1" not in shown
    assert "● part_3 " in shown
    assert "● part_500" in shown
    # Of 1000 tasks, only as many are shown as there are lines.
    assert lines[-1].startswith("  + ")
    assert sum(int(word) for word in lines[-1].split() if word.isdigit()) == 1000 - 6


@pytest.mark.parametrize("width", [10, 40, 80, 140])
@pytest.mark.parametrize("height", [4, 5, 24, 60])
def test_a_picture_never_leaves_its_terminal(width: int, height: int) -> None:
    for watched in (many(1000), many(5), many(1), Watched(run(), [])):
        lines = LiveView(watched, FixedClock(100)).lines(width, height)
        assert len(lines) <= height
        assert all(text.cell_len <= width for text in lines)


def test_tasks_are_indented_by_what_is_before_them() -> None:
    tasks = [task("c", 0, after=("a", "b")), task("a", 1), task("b", 2, after=("a",))]
    watched = Watched(run(), tasks)
    assert depths(watched.tasks) == {"a": 0, "b": 1, "c": 2}
    lines = [text.plain for text in LiveView(watched, FixedClock(0)).lines(80, 24)]
    assert [line.rstrip() for line in lines[2:]] == [
        "· a      WAITING",
        "  · b    WAITING",
        "    · c  WAITING",
    ]


def test_a_long_chain_has_a_depth_without_recursion() -> None:
    chain = [
        WatchedTask(task(f"t{n}", n, after=(f"t{n + 1}",) if n < 4999 else ())) for n in range(5000)
    ]
    assert depths(chain)["t0"] == 4999


def test_what_was_over_before_the_watch_began_can_be_told_too() -> None:
    final = run(state="SUCCEEDED", started=T0, ended=T0)
    done = [task("a", state="SUCCEEDED", ended=T0), task("b", 1, "UPSTREAM_FAILED", ended=T0)]
    watched = Watched(final, done, whole=True)
    assert not watched.over
    assert told(watched, *STORY) == LINES


def test_on_a_narrow_terminal_names_give_way_to_states_and_times() -> None:
    watched = Watched(run(), [task("n" * 64, state="RUNNING", started=T0)])
    lines = [text.plain for text in LiveView(watched, FixedClock(2)).lines(40, 10)]
    assert re.search(r"^● n+…  RUNNING +[\d.]+s", lines[2])


def test_tries_count_in_their_round_and_only_what_is_charged() -> None:
    watched = Watched(run(), [task("a", max_attempts=3)])
    (a,) = watched.tasks
    seen = []
    for number, state in enumerate(("LOST", "FAILED", "CANCELLED", "FAILED", "FAILED"), start=1):
        watched.apply(event("attempt.started", number, task="a", attempt=number, worker="w"))
        seen.append(a.tries)
        watched.apply(event("attempt.finished", number, task="a", attempt=number, state=state))
    assert (seen, a.tries) == ([1, 1, 2, 2, 3], 3)
    # The next round resets the tries, although attempt numbers continue.
    watched.apply(event("task.reset", 6, task="a"))
    watched.apply(event("attempt.started", 7, task="a", attempt=6, worker="w"))
    assert (a.tries, a.attempt) == (1, 6)
    # A run that was watched from the start continues with the new round.
    (b,) = Watched(run(), [task("b", 0, "RUNNING", max_attempts=3, tries=2)]).tasks
    b.apply(event("attempt.finished", 8, task="b", attempt=9, state="FAILED"))
    assert b.tries == 2


def test_a_task_that_ended_before_it_was_told_took_only_as_long_as_it_took() -> None:
    watched = Watched(run(), [task("a")])
    ended = T0 + timedelta(seconds=4)
    assert told(
        watched,
        event("attempt.started", 1, task="a", attempt=1, worker="w1"),
        event("task.finished", 8.8, task="a", state="SUCCEEDED", ended=ended),
    ) == ["a                 SUCCEEDED   after 3.0s"]
    assert watched.tasks[0].ended == round(ended.timestamp() * 1000)


@pytest.mark.parametrize(
    ("ended", "expected"),
    [
        (
            run(
                RunState.FAILED,
                started=T0 + timedelta(days=1),
                ended=T0 + timedelta(days=1, seconds=2),
            ),
            "FAILED in 2.0s",
        ),
        (run(RunState.CANCELLED, started=None, ended=T0 + timedelta(seconds=9)), "CANCELLED"),
    ],
)
def test_the_last_line_has_the_time_since_the_start_not_that_in_the_queue_or_before_a_retry(
    ended: Run, expected: str, capsys: pytest.CaptureFixture[str]
) -> None:
    class NoTasks:
        def tasks(self, run: str) -> list[TaskRun]:
            return []

    print_summary(NoTasks(), ended)  # type: ignore[arg-type]
    assert capsys.readouterr().err == f"run {ended.id} of w {expected}\n"


class WithoutOrigins:
    def version_origin(self, name: str, version: int) -> None:
        return None


def test_a_failed_task_that_has_written_only_its_reason_shows_it_once(
    capsys: pytest.CaptureFixture[str],
) -> None:
    attempt = Attempt(task="a", attempt=1, state=AttemptState.FAILED, worker="w", started=T0)
    failed = task("a", state="FAILED", reason="no file matches x.csv", attempts=[attempt])

    class OneTask(WithoutOrigins):
        def tasks(self, run: str) -> list[TaskRun]:
            return [failed]

        def logs(self, *place: Any, **options: Any) -> list[Any]:
            return [SimpleNamespace(text="no file matches x.csv\n")]

    print_summary(OneTask(), run(RunState.FAILED))  # type: ignore[arg-type]
    assert capsys.readouterr().err.count("no file matches") == 1


def test_a_run_that_failed_by_a_cancelled_task_says_why(
    capsys: pytest.CaptureFixture[str],
) -> None:
    class OneTask(WithoutOrigins):
        def tasks(self, run: str) -> list[TaskRun]:
            return [task("a", state="CANCELLED", reason="run b was cancelled by user")]

    ended = run(RunState.FAILED, reason="a failed: run b was cancelled by user")
    print_summary(OneTask(), ended)  # type: ignore[arg-type]
    assert "a failed: run b was cancelled by user" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("fields", "elements", "expected"),
    [
        ({"sub_run": "b" * 12}, [], ["its run:  grampus run explain bbbbbbbbbbbb"]),
        (
            {"elements": ElementCounts(total=9, done=8, failed=2, open=0, places=9)},
            [Element(name="a.3", number=3, state=TaskState.FAILED)],
            [
                "the end of a.3",
                "full log: grampus run logs aaaaaaaaaaaa a.3",
                "all:      grampus run elements aaaaaaaaaaaa a --state failed",
            ],
        ),
        (
            {"elements": ElementCounts(total=9, done=8, failed=1, open=0, places=9)},
            [Element(name="a.3", number=3, state=TaskState.FAILED, sub_run="c" * 12)],
            ["its run:  grampus run explain cccccccccccc"],
        ),
    ],
)
def test_a_failure_in_a_list_or_another_run_says_where_to_read_on(
    capsys: pytest.CaptureFixture[str],
    fields: dict[str, Any],
    elements: list[Element],
    expected: list[str],
) -> None:
    class OneTask(WithoutOrigins):
        def tasks(self, run: str) -> list[TaskRun]:
            return [task("a", state="FAILED", reason="exit code 1", **fields)]

        def elements(self, run: str, task: str, *, state: object) -> Iterator[Element]:
            return iter(elements)

        def task(self, run: str, name: str) -> TaskRun:
            attempt = Attempt(
                task=name, attempt=1, state=AttemptState.FAILED, worker="w", started=T0
            )
            return task(name, state="FAILED", attempts=[attempt])

        def logs(self, run: str, task: str, **options: Any) -> list[Any]:
            return [SimpleNamespace(text=f"the end of {task}\n")]

    print_summary(OneTask(), run(RunState.FAILED))  # type: ignore[arg-type]
    lines = [line.strip() for line in capsys.readouterr().err.splitlines()]
    details = lines[: lines.index("", 2)]
    assert details[-len(expected) :] == expected


def next_steps(
    capsys: pytest.CaptureFixture[str], tasks: list[TaskRun], file: str = "", **fields: Any
) -> dict[str, str]:
    """Returns each hint's command without `grampus run`, and with RUN for the run's ID."""
    client = Mock()
    origins = {1: Origin(file="flows/my w.py"), 2: Origin()}
    client.version_origin.side_effect = lambda name, version: origins.get(version)
    client.workflow.return_value = SimpleNamespace(version=1, definition={"from": "a newer server"})
    client.elements.return_value = [Element(name="m.3", number=3, state=TaskState.FAILED)]
    ended = replace(run(RunState.FAILED), **fields)
    print_next_steps(client, ended, tasks, file)
    lines = capsys.readouterr().err.replace(ended.id, "RUN").strip().splitlines()
    pairs = (line.partition(":") for line in lines)
    return {label.strip(): text.strip().removeprefix("grampus run ") for label, _, text in pairs}


def failed_task(name: str, **fields: Any) -> TaskRun:
    attempt = Attempt(task=name, attempt=1, state=AttemptState.FAILED, worker="w", started=T0)
    return replace(task(name, state="FAILED", attempts=[attempt]), **{"kind": "python"} | fields)


def test_a_failure_leads_to_the_debugger_and_to_a_trial_from_its_tasks(
    capsys: pytest.CaptureFixture[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    tasks = [failed_task("spare", optional=True), failed_task("a"), failed_task("b")]
    trial = "start '{}flows/my w.py:w' --trial --like RUN --from a --from b --wait"
    assert next_steps(capsys, tasks) == {
        "debug it": "debug RUN a",
        "try your edit": trial.format(""),
        "retry unchanged": "retry RUN",
        "after you deploy a fix": "retry RUN --latest",
    }
    (tmp_path / "flows").mkdir()
    (tmp_path / "flows/my w.py").touch()
    (tmp_path / "tests").mkdir()
    monkeypatch.chdir(tmp_path / "tests")
    assert next_steps(capsys, tasks)["try your edit"] == trial.format("../")
    assert next_steps(capsys, tasks, state=RunState.CANCELLED) == {}
    assert next_steps(capsys, tasks[:1]) == {}


def test_a_failed_trial_leads_to_the_next_one(capsys: pytest.CaptureFixture[str]) -> None:
    tasks = [failed_task("a")]
    typed = next_steps(capsys, tasks, "new.py", trial=True, version=2)
    assert typed["try your edit"] == "start new.py --trial --like RUN --from a --wait"
    assert "my w.py:w" in next_steps(capsys, tasks, trial=True, version=2)["try your edit"]


@pytest.mark.parametrize("fields", [{"version": 2}, {"version": 3}, {"job": object()}])
def test_no_trial_is_suggested_without_a_file(
    capsys: pytest.CaptureFixture[str], fields: dict[str, Any]
) -> None:
    assert "try your edit" not in next_steps(capsys, [failed_task("a")], **fields)


@pytest.mark.parametrize(
    ("fields", "debugged"),
    [
        ({"kind": "shell"}, "debug RUN m"),
        ({"kind": "sql"}, None),
        ({"operator": "PythonOperator"}, None),
        ({"rules": ("dynamic",)}, None),
        ({"attempts": ()}, None),
        (
            {
                "attempts": (),
                "elements": ElementCounts(total=9, done=8, failed=1, open=0, places=9),
            },
            "debug RUN m.3",
        ),
    ],
)
def test_the_debugger_is_only_suggested_for_what_it_accepts(
    capsys: pytest.CaptureFixture[str], fields: dict[str, Any], debugged: str | None
) -> None:
    assert next_steps(capsys, [failed_task("m", **fields)]).get("debug it") == debugged


def test_a_dynamic_run_is_tried_from_its_failed_call(capsys: pytest.CaptureFixture[str]) -> None:
    tasks = [failed_task("w", rules=("dynamic",)), failed_task("a")]
    assert next_steps(capsys, tasks)["try your edit"].endswith("RUN --from a --wait")
    assert next_steps(capsys, tasks[:1])["try your edit"].endswith("RUN --from w --wait")


@pytest.mark.parametrize(("tick", "warns"), [(T0, False), (T0 + timedelta(days=1), True)])
def test_a_run_for_a_tick_that_is_still_to_come_is_probably_a_mistake(
    tick: datetime, warns: bool, capsys: pytest.CaptureFixture[str]
) -> None:
    warn_of_future(run(tick=tick))
    assert ("is still to come" in capsys.readouterr().err) == warns


@pytest.mark.parametrize(
    ("local", "text"),
    [
        ("2026-11-21T06:00:00+01:00", "2026-11-21 06:00"),
        ("2026-11-21T06:00:06+01:00", "2026-11-21 06:00:06"),
    ],
)
def test_ticks_of_a_backfill_differ_also_within_a_minute(local: str, text: str) -> None:
    assert short_time(datetime.fromisoformat(local)) == text


def test_a_failure_in_a_cluster_names_its_worker(capsys: pytest.CaptureFixture[str]) -> None:
    client = SimpleNamespace(tasks=lambda run: [task(name, state="FAILED") for name in "ab"])
    client.version_origin = WithoutOrigins().version_origin
    ended = run(RunState.FAILED, failure=Failure(task="a", worker="w1"))
    print_summary(client, ended)  # type: ignore[arg-type]
    assert capsys.readouterr().err.count("worker:   w1") == 1


@pytest.mark.parametrize(
    ("state", "reason", "is_error"),
    [
        ("RETRYING", "not yet: no file", False),
        ("RETRYING", "exit code 3", True),
        ("FAILED", "not yet: no file", True),
    ],
)
def test_only_a_task_between_two_looks_has_no_error(state, reason, is_error) -> None:
    watched = Watched(run(), [task("a", state=state, reason=reason, due=T0)])
    lines = [text.plain.strip() for text in LiveView(watched, FixedClock(2)).lines(80, 24)]
    assert (reason in lines) == is_error
