"""Explanations that no recorded scenario shows: of the scheduler itself, of starts under way, and
with long lists.

The others are in `tests/scenarios/scheduler/explain_*.txt`."""

from __future__ import annotations

import typing
from pathlib import Path

import msgspec
import pytest

from grampus.domain.airflow.tasks import airflow_task
from grampus.domain.definition.requirements import environment_key
from grampus.domain.run import AttemptState
from grampus.domain.workflow import Airflow, Notebook, Shell, Task, Workflow
from grampus.ledger.commands import RaiseVersion
from grampus.ledger.runs import graph_cache
from grampus.ledger.runs.commands import (
    ApplyWorkflow,
    CancelRun,
    OpenWorkerSession,
    PauseRun,
    ResumeRun,
    SubmitRun,
    pack_definition,
)
from grampus.ledger.runs.reason_codes import Code, Explanation
from grampus.ledger.runs.story import listed, span
from grampus.ledger.versions import newest
from grampus.scheduler.core.inputs import (
    EnvironmentsReported,
    ReadyTask,
    SecretsLocked,
    Stopping,
    WorkerConnected,
)
from grampus.scheduler.core.placement.placement import WorkerCapacity
from grampus.scheduler.core.ready_queue import ReadyQueue
from grampus.scheduler.core.waiting_reasons.explain import explain
from tests.support.worlds.family import Family, start, step
from tests.support.worlds.runs_book import Book
from tests.support.worlds.world import World


def a_world(*tasks: Task, slots: int = 1, **options: typing.Any) -> World:
    world = World(slots)
    tasks = tasks or (Task("a", Shell("x")), Task("b", Shell("x"), after=("a",)))
    flow = Workflow("w", tasks, **options)
    world.propose(ApplyWorkflow(1, "w", pack_definition(flow.content())))
    submit(world, "r1")
    return world


def submit(world: World, run: str) -> None:
    world.propose(SubmitRun(world.now, run, "w", 1, b"{}", "x", 0, world.now))


def told(world: World, run: str, task: str | None = None, master: bool = True) -> Explanation:
    standing = world.queries().run_status(run, task)
    assert standing is not None
    return explain(world.scheduler if master else None, standing, world.now)


def codes(found: Explanation) -> list[list[str]]:
    return [[r.code for r in found.reasons], *([r.code for r in t.reasons] for t in found.tasks)]


def test_nothing_starts_without_a_scheduler() -> None:
    world = a_world()
    found = told(world, "r1", master=False)
    assert codes(found) == [["no-master"], ["no-master"], ["upstream", "no-master"]]


def test_a_stopping_server_starts_nothing() -> None:
    world = a_world()
    world.pending.append(Stopping())
    world.turn()
    assert codes(told(world, "r1")) == [["stopping"], ["stopping"], ["upstream"]]


def test_a_start_that_is_being_committed_is_explained() -> None:
    world = a_world()
    turn = world.scheduler.step(world.now, world.pending)
    assert turn.commands
    found = told(world, "r1", "a")
    assert codes(found) == [[], ["starting"]]
    assert "being committed" in found.tasks[0].reasons[0].text


def test_a_task_with_a_free_slot_is_about_to_start() -> None:
    world = a_world()
    world.turn()
    # The first attempt ends, and the scheduler has made no step since.
    ((session, n),) = world.attempts
    world.report(session, n, AttemptState.SUCCEEDED)
    world.scheduler.step(world.now, world.pending[:-1])
    assert codes(told(world, "r1", "b")) == [[], ["starting"]]


def test_a_task_that_waits_for_its_environment_uses_no_slot() -> None:
    world = a_world(Task("a", Shell("x"), requires=("duckdb==1.4",)), Task("b", Shell("x")))
    world.turn()
    (session,) = world.scheduler.workers
    assert codes(told(world, "r1", "a")) == [[], ["environment"]]  # The worker has said nothing.
    world.pending.append(EnvironmentsReported(session, {}, {}))
    world.turn()
    world.now += 5_000
    (reason,) = told(world, "r1", "a").tasks[0].reasons
    assert reason.text == "waits for w1 to install its packages (5.0s so far)"
    assert [each.index for each in world.attempts.values()] == [1]

    key = environment_key(("duckdb==1.4",))
    ((_, n),) = world.attempts
    world.report(session, n, AttemptState.SUCCEEDED)
    world.pending.append(EnvironmentsReported(session, {key: "ready"}, {}))
    world.turn()
    assert told(world, "r1", "a").tasks[0].state == "RUNNING"
    world.pending.append(
        EnvironmentsReported(session, {}, {n + 1: "its environment is being made"})
    )
    world.turn()
    (reason,) = told(world, "r1", "a").tasks[0].reasons
    assert reason.code == "environment"
    assert reason.text.endswith("ago: its environment is being made")


@pytest.mark.parametrize(
    ("operator", "slots", "told_codes"),
    [("ExternalTaskSensor", 2, ["no-free-slot"]), ("ExternalTaskSensor", 4, []), ("@task", 2, [])],
)
def test_tasks_that_wait_for_other_dags_in_all_slots_are_explained(operator, slots, told_codes):
    world = World(slots)
    operators = {"a": "TriggerDagRunOperator", "b": operator}
    tasks = [airflow_task(x, Airflow("d.py", "w", x, operator=operators[x])) for x in operators]
    world.propose(ApplyWorkflow(1, "w", pack_definition(Workflow("w", tuple(tasks)).content())))
    for run in ("r1", "r2"):
        submit(world, run)
        world.turn()
    assert codes(told(world, "r1"))[0] == codes(told(world, "r2"))[0] == told_codes


def test_up_to_ten_tasks_that_use_the_slots_are_named() -> None:
    world = a_world(*(Task(f"t{i}", Shell("x")) for i in range(30)), slots=20)
    world.turn()
    (reason,) = told(world, "r1", "t25").tasks[0].reasons[:1]
    assert reason.code == "no-free-slot"
    assert len(reason.names) == 10
    assert reason.names[0] == "r1/t0"
    assert "20 of 20 busy with r1/t0" in reason.text
    assert reason.text.endswith("and 11 more")


def test_a_run_of_many_tasks_is_explained_in_part() -> None:
    world = a_world(*(Task(f"t{i}", Shell("x")) for i in range(200)))
    world.turn()
    found = told(world, "r1")
    assert len(found.tasks) == 50
    assert found.tasks_left == 150
    assert found.tasks[0].state == "RUNNING"


def test_the_overlap_of_a_schedule_is_explained_with_the_active_run() -> None:
    world = a_world(max_active_runs=1)
    submit(world, "r2")
    db = world.ledger.database
    db.execute("UPDATE run SET alone = 1 WHERE id = 'r2'")
    (reason,) = told(world, "r2", "a").reasons
    assert reason.code == "overlap"
    assert reason.names == ("r1",)
    assert "r1 (RUNNING)" in reason.text


def test_a_timeout_held_back_by_a_doubted_clock_is_explained() -> None:
    world = a_world(timeout=1_000)
    standing = world.queries().run_status("r1", None)
    assert standing is not None
    late = world.now + 5_000
    doubt = "the clock is suddenly 1h ahead; they wait for 9m more"
    (reason,) = explain(world.scheduler, standing, late, doubt).reasons
    assert reason.code == "run-timeout"
    assert reason.text == f"the run's own timeout has passed by a clock that is doubted: {doubt}"
    (reason,) = explain(world.scheduler, standing, late).reasons
    assert reason.text == "the run's own timeout passes in 0.000s"


def test_the_event_that_started_a_run_is_named() -> None:
    world = a_world()
    status = world.queries().run_status("r1", None)
    assert status is not None
    status = msgspec.structs.replace(status, event=(812, "hook/orders"))
    (reason,) = explain(world.scheduler, status, world.now).reasons
    assert (reason.code, reason.text) == ("event", "event 812 of hook/orders started the run")


def test_suitable_workers_without_new_attempts_are_listed_with_the_reason() -> None:
    world = a_world(Task("a", Shell("x"), slots=6), slots=2)
    world.turn()
    for name, slots in (("deaf", 6), ("dry", 8), ("full", 7), ("small", 1)):
        world.propose(OpenWorkerSession(1, name, name, "m", "b", True, "default", slots))
    world.turn()
    places = {place.name: place for place in world.scheduler.workers.values()}
    for name in ("dry", "full", "small"):
        places[name].connected = True
    places["dry"].draining, places["full"].trouble = True, "no room"
    (reason,) = told(world, "r1", "a").tasks[0].reasons
    assert reason.text == (
        "needs 6 slots, the largest worker that takes tasks of group default has 2; deaf would do,"
        " but does not respond, dry would do, but is draining and full would do, but starts nothing"
        " now (no room)"
    )
    for name in ("small", "full", "w1"):
        places[name].draining = True
    (reason,) = told(world, "r1", "a").tasks[0].reasons
    assert reason.code == "worker-draining"
    assert reason.text.endswith("its workers are draining: dry, full, small and w1; deaf is silent")


def test_a_failed_run_names_what_failed() -> None:
    world = a_world()
    world.turn()
    ((session, n),) = world.attempts
    world.report(session, n, AttemptState.FAILED, 1)
    found = told(world, "r1")
    assert (
        found.reasons[0].text
        == "it is FAILED: a failed (on worker w1): 1 FAILED, 1 UPSTREAM_FAILED"
    )
    assert [task.task for task in found.tasks] == ["a"]


def test_unknown_runs_and_tasks_have_no_explanation() -> None:
    world = a_world()
    assert world.queries().run_status("nope", None) is None
    assert world.queries().run_status("r1", "nope") is None
    assert world.queries().story("nope", None, None, 5) is None
    assert world.queries().story("r1", "nope", None, 5) is None


def test_a_task_names_the_run_that_it_has_started() -> None:
    clean = Workflow("clean", (step("load"),), max_active_runs=1)
    family = Family(clean, Workflow("report", (start("clean"),)))
    family.submit("clean", "alone")
    family.submit("report", "top")
    family.decide()
    child = family.child("top")
    found = told(family, "top")
    assert codes(found) == [[], ["sub-run"]]
    text = f"clean runs as {child} (clean), which is QUEUED: max_active_runs: 1 of 1 active"
    assert found.tasks[0].reasons[0].text == text
    family.propose(CancelRun(family.now, "top", "ada"))
    reason = told(family, "top").reasons[0]
    assert reason.text == f"cancelled by ada: waits for the end of {child}"


def test_every_reason_code_occurs_in_a_test() -> None:
    here = Path(__file__)
    played = here.parents[2].glob("scenarios/scheduler/explain_*.txt")
    others = [
        *here.parents[1].glob("ledger/test_ledger_*.py"),
        here.parents[2] / "simulation/test_failing_workers.py",
    ]
    text = here.read_text() + "".join(path.read_text() for path in (*played, *others))
    missing = [code for code in typing.get_args(Code) if code not in text]
    assert missing == []


def test_the_queue_position_counts_only_current_entries_of_the_group() -> None:
    queue = ReadyQueue()
    tasks = [ReadyTask("r", i, 1, 5, "g", 1, priority) for i, priority in enumerate((0, 3, 0, 9))]
    for task in tasks:
        queue.put(10, task)
    queue.put(10, ReadyTask("other", 0, 1, 5, "h", 1, 99))
    assert queue.count_ahead(tasks[2]) == (3, 2)
    queue.remove("r", 3)
    queue.put(10, tasks[0])
    assert queue.count_ahead(tasks[2]) == (1, 1)
    assert queue.find("r", 3) is None


@pytest.mark.parametrize(
    ("names", "text"),
    [
        (["a"], "a"),
        (["a", "b"], "a and b"),
        (["a", "b", "c"], "a, b and c"),
        (list("abcdef"), "a, b, c and 3 more"),
    ],
)
def test_lists_read_like_sentences(names: list[str], text: str) -> None:
    assert listed(names) == text


def test_durations_are_rounded_to_useful_units() -> None:
    assert [span(ms) for ms in (0, 12, 3_210, 48_400, 330_000)] == [
        "0.000s", "0.012s", "3.2s", "48s", "5m30s",
    ]  # fmt: skip


def test_pages_of_a_story_together_equal_the_whole() -> None:
    book = Book(*(Task(f"t{i}", Shell("x")) for i in range(12)))
    book.submit("r1")
    book.do(PauseRun(5, "r1", "ann"))
    book.do(ResumeRun(6, "r1", "ann"))
    whole = book.queries.story("r1", None, None, 1_000)
    assert whole is not None
    assert whole.after is None
    lines, after = [], None
    while True:
        page = book.queries.story("r1", None, after, 4)
        assert page is not None
        lines += page.lines
        after = page.after
        if after is None:
            break
    assert tuple(lines) == whole.lines
    assert [line.text for line in lines][-1] == "t11 can start again: the run was resumed"


def test_a_task_waits_for_its_spark_service() -> None:
    world = a_world(Task("a", Shell("x"), spark="lake"))
    world.turn()
    (reason,) = told(world, "r1", "a").tasks[0].reasons
    assert reason.code == "no-service"
    assert "waits for a worker of group default that runs the Spark service lake" in reason.text


def test_a_notebook_waits_for_a_worker_with_jupyter() -> None:
    world = a_world(Task("a", Notebook(path="june.ipynb")))
    world.turn()
    (first,) = world.scheduler.workers.values()
    first.lacks_jupyter = True
    second = world.scheduler.workers[99] = WorkerCapacity(99, "w9", first.group, 1, 1)
    second.connected = second.draining = True
    submit(world, "r2")
    (reason,) = told(world, "r2", "a").tasks[0].reasons
    assert reason.code == "no-worker"
    assert "needs a worker of group default with JupyterLab: w9 is draining" in reason.text


def test_a_task_says_which_worker_is_too_old_for_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(graph_cache, "needed_definitions", lambda task: newest())
    world, flow = World(2), Workflow("w", (Task("a", Shell("x")),))
    world.propose(RaiseVersion(1, newest()), ApplyWorkflow(1, "w", pack_definition(flow.content())))
    submit(world, "r1")
    world.pending.append(WorkerConnected(world.session, definitions=newest() - 1))
    world.turn()
    (reason,) = told(world, "r1", "a").tasks[0].reasons
    assert reason.code == "worker-old"
    assert "the Grampus release of w1 does not know: upgrade a worker of group default" in (
        reason.text
    )
    assert "old warden: stop it without --detach" in reason.text
    assert world.started == []
    world.pending.append(WorkerConnected(world.session, definitions=newest()))
    world.turn()
    assert world.started == [("r1", 0, 1)]


def test_a_task_with_secrets_says_what_has_to_be_unlocked() -> None:
    world = a_world(Task("a", Shell("x"), env={"TOKEN": "{{ secrets.crm_token }}"}))
    world.pending += [WorkerConnected(world.session), SecretsLocked(True)]
    world.turn()
    (reason,) = told(world, "r1", "a").tasks[0].reasons
    assert reason.code == "secrets-locked"
    assert "grampus secret unlock FILE.key" in reason.text
    world.pending.append(SecretsLocked(False))
    world.turn()
    assert world.started == [("r1", 0, 1)]
