"""Mapped task groups, and the limits of single tasks in Airflow DAGs."""

import random

import pytest

from grampus.domain.airflow.requests import ReadStates
from grampus.domain.run import TaskState
from grampus.domain.validation.workflow import check_workflow
from grampus.domain.workflow import Length, Workflow
from grampus.ledger.airflow.queries import read_states
from grampus.ledger.runs import commands as c
from grampus.ledger.runs.apply import mapped_groups, maps
from grampus.ledger.runs.flow_commands import CancelTask, CollectMap, FillMap, SetTask, SubmitPart
from grampus.ledger.runs.previous_release.worker_needs import needed_for_task
from grampus.scheduler.core.waiting_reasons.explain import explain
from tests.unit.ledger.test_ledger_airflow import Dag, task

OF_SOURCE = Length("xcom", task="source")


def grouped(name, after="", length=2, group="g", **options):
    expand = Length("number", length) if isinstance(length, int) else length
    return task(name, after, expand=expand, mapped_group=group, **options)


class NewDag(Dag):
    def publish(self, *tasks, **options):
        workflow = Workflow("w", tasks, on_failure="continue", **options)
        assert check_workflow(workflow) == []
        self.do(c.ApplyWorkflow2, "w", 10, c.pack_definition(workflow.content()))

    def do(self, command, *fields):
        super().do(command, *fields)
        self.do_work()

    def do_work(self):
        while work := self.db.one("SELECT kind, run, idx, opened FROM work"):
            kind, *key = work
            if kind == "fill":
                self.propose(FillMap(self.now, self.scheduler.epoch, *key))
            else:
                self.propose(CollectMap(self.now, self.scheduler.epoch, *key, None, ""))
        self.turn()

    def finish(self, failing=(), **skips):
        """Ends attempts until none is left. Returns their names."""
        ended = []
        while self.live:
            ended.append(name := min(self.live))
            skipped = skips.get(name.replace(".", "_"), ())
            self.end(name, "failed" if name in failing else "success", skips=skipped)
        return " ".join(ended)

    def explain(self, name=None, run="r"):
        return str(explain(self.scheduler, self.queries().run_status(run, name), self.now))


def test_an_element_only_waits_for_the_elements_with_its_number():
    dag = NewDag(
        task("source"), task("other"), grouped("a", "source", OF_SOURCE),
        grouped("b", "a other", OF_SOURCE), grouped("c", "b", OF_SOURCE), task("sum", "c"),
    )  # fmt: skip
    dag.end("source", lengths={"return_value": 2})
    dag.end("a.1")
    assert set(dag.live) == {"other", "a.0"}
    dag.end("other")
    dag.end("b.1", xcom=b'{"k":1}')
    assert (set(dag.live), dag.xcoms("b")) == ({"a.0", "c.1"}, {1: b'{"k":1}'})
    assert "waits for b.0 (WAITING)" in dag.explain("c.0")
    assert "waits for a.0 (RUNNING)" in dag.explain()
    assert (dag.finish(), dag.run.state) == ("a.0 b.0 c.0 c.1 sum", "SUCCEEDED")


def test_failures_skips_and_rules_apply_to_each_element():
    dag = NewDag(
        grouped("a", length=3), grouped("b", "a", 3, decides=True),
        grouped("alarm", "a", 3, rule="one_failed", empty=True),
        grouped("join", "b alarm", 3, rule="none_failed_min_one_success", empty=True),
    )  # fmt: skip
    for name, ending in {"a.0": "failed", "a.1": "skipped", "a.2": "success"}.items():
        dag.end(name, ending)
    assert dag.finish() == "b.2"
    assert dag.states("b") == dag.states("join") == "upstream_failed skipped success"
    assert dag.states("alarm") == "success skipped skipped"
    assert dag.run.state == "FAILED"
    assert dag.db.one("SELECT state, reason FROM task_run WHERE idx = 1") == (
        "UPSTREAM_FAILED",
        "1 of 3 elements couldn't run: b.0: a.0 failed",
    )


def test_another_group_waits_for_all_elements():
    dag = NewDag(grouped("a"), grouped("b", "a", group="h"))
    dag.end("a.0")
    assert list(dag.live) == ["a.1"]


@pytest.mark.parametrize(
    ("ending", "state"), [("success", "skipped"), ("failed", "upstream_failed")]
)
def test_a_group_without_elements_never_runs(ending, state):
    dag = NewDag(
        task("source"), grouped("a", "source", OF_SOURCE),
        grouped("b", "a", OF_SOURCE, rule="all_done"),
    )  # fmt: skip
    dag.end("source", ending, lengths={"return_value": 0})
    assert (dag.states("a", "b"), dag.run.state) == (f"{state} {state}", "SUCCEEDED")


def branching():
    return (
        grouped("pick", length=3), grouped("left", "pick", 3), grouped("right", "pick", 3),
        grouped("join", "left right", 3, rule="none_failed_min_one_success"),
        task("end", "join", decides=True),
    )  # fmt: skip


CHOICES = {"pick_0": ("left",), "pick_1": ("right",), "pick_2": ("right",)}


@pytest.mark.parametrize(
    ("selection", "again"),
    [
        ("", "left.1 join.1 end"),
        ("left.2", "left.1 join.1 left.2 join.2 end"),
        ("right", "left.1 right.0 join.0 join.1 join.2 end"),
    ],
)
def test_a_retry_repeats_only_the_elements_that_need_it(selection, again):
    dag = NewDag(*branching())
    dag.finish(["left.1"], **CHOICES)
    assert dag.states("left") == "skipped failed success"
    assert dag.states("join") == "success upstream_failed success"
    dag.do(c.RetryRun, "r", selection, "ada")
    assert sorted(dag.finish().split()) == sorted(again.split())
    assert (dag.states("left"), dag.run.state) == ("skipped success success", "SUCCEEDED")


def test_a_rerun_with_a_new_version_keeps_the_other_elements():
    dag = NewDag(*branching())
    dag.finish(["left.1"], **CHOICES)
    dag.publish(*branching(), description="fixed")
    dag.do(SubmitPart, "new", "w", 2, b"{}", "y", 0, dag.run.tick, "r", "left.1,right.0")
    states = [x.state for x in read_states(dag.queries(), ReadStates("new"))]
    assert " ".join(states[3:]) == (
        "skipped running success running skipped skipped none none success none"
    )


def test_a_retry_sets_up_and_tears_down_in_pairs():
    dag = NewDag(
        grouped("up", role="setup"), grouped("work", "up", setups=("up",), decides=True),
        grouped("down", "up work", role="teardown", rule="all_done_setup_success"),
    )  # fmt: skip
    dag.finish(["work.1"])
    dag.do(c.RetryRun, "r", "", "ada")
    assert dag.finish() == "up.0 down.0 up.1 work.1 down.1"


def test_elements_go_on_after_a_cancelled_task_if_theirs_has_succeeded():
    dag = NewDag(grouped("a"), grouped("b", "a"))
    dag.end("a.0", xcom=b'{"k":1}')
    dag.do(CancelTask, "r", "a", "ada")
    assert (dag.states("b"), dag.xcoms("a")[0]) == ("running upstream_failed", b'{"k":1}')


def test_long_groups_are_opened_in_parts(monkeypatch):
    monkeypatch.setattr(maps, "MAX_PLACES", 2)
    monkeypatch.setattr(mapped_groups, "MAX_PASSED", 3)
    dag = NewDag(grouped("a", length=10, empty=True), grouped("b", "a", 10))
    assert len(dag.live) == 2
    assert (len(dag.finish().split()), dag.run.state) == (10, "SUCCEEDED")


@pytest.mark.parametrize("seed", range(12))
def test_a_run_with_groups_ends_whatever_attempts_and_users_do(seed, monkeypatch):
    monkeypatch.setattr(maps, "MAX_PLACES", 2)
    monkeypatch.setattr(mapped_groups, "MAX_PASSED", 2)
    rng, tasks = random.Random(seed), []
    for n in range(6):
        after = " ".join(f"t{up}" for up in range(n) if rng.random() < 0.5)
        options = {
            "rule": rng.choice(["all_success", "all_done", "none_failed"]),
            "empty": rng.random() < 0.2,
            "role": rng.choice(["", "", "", "teardown"]),
            "decides": True,
        }
        group = rng.choice(["", "g", "g", "g", "h"])
        name = f"t{n}"
        tasks.append(grouped(name, after, 4, group, **options) if group else task(name, after))
    dag = NewDag(*tasks, timeout=1000)
    for step in range(200):
        name, state = f"t{rng.randrange(6)}", TaskState(rng.choice(["SUCCEEDED", "SKIPPED"]))
        commands = [
            c.RetryRun(dag.now, "r", rng.choice([name, "", f"{name}.1"]), "ada"),
            CancelTask(dag.now, "r", name, "ada"), SetTask(dag.now, "r", name, state, None, "ada"),
        ]  # fmt: skip
        if step < 60 and rng.random() < 0.3:
            dag.propose(rng.choice(commands))
        if step == 50 and seed % 2:
            dag.propose(c.CancelRun(dag.now, "r", "ada"))
        if step == 4 and seed % 3 == 0:
            dag.now += 1000
            dag.propose(c.ExpireRun(dag.now, dag.scheduler.epoch, "r"))
        dag.do_work()
        if dag.live:
            dag.end(
                rng.choice(sorted(dag.live)), rng.choice(["success"] * 4 + ["failed", "skipped"])
            )
    assert dag.run.state in ("SUCCEEDED", "FAILED", "CANCELLED")
    assert not dag.db.value("SELECT sum(open) FROM map")


def test_a_limit_for_the_dag_counts_in_all_runs():
    dag = NewDag(task("a", max_per_dag=1), grouped("b", length=3, max_per_run=2))
    dag.start("other")
    assert sorted(dag.live) == ["a", "b.0", "b.1"]
    assert len(dag.attempts) == 5
    assert "max_active_tis_per_dag: 1 of 1 active in run r" in dag.explain("a", "other")
    assert "max_active_tis_per_dagrun: 2 of 2 active in this run" in dag.explain()
    dag.end("a")
    assert [x.run for x in dag.attempts.values() if x.index == 0] == ["other"]


@pytest.mark.parametrize("options", [{}, {"max_active_tasks": 100}])
def test_a_worker_runs_a_limited_number_of_tasks_without_a_slot(options):
    waiting = task("wait", expand=Length("number", 40), slots=0, priority=1)
    dag = NewDag(waiting, task("work"), **options)
    assert (len(dag.live), "work" in dag.live) == (33, True)
    assert "already runs 32 sensors and triggers" in dag.explain("wait.32")
    dag.end("wait.0")
    assert (len(dag.live), "wait.32" in dag.live) == (33, True)


@pytest.mark.parametrize(
    "new", [grouped("a"), task("a", max_per_dag=1), task("a", max_per_run=1), task("a", slots=0)]
)
def test_older_workers_never_get_them(new):
    assert needed_for_task(new) == 10


@pytest.mark.parametrize(
    "other",
    [grouped("b", length=3), grouped("b", max_parallel=1), task("b", mapped_group="h"),
     task("b", max_per_dag=0)],
)  # fmt: skip
def test_invalid_groups_and_limits_are_refused(other):
    assert check_workflow(Workflow("w", (grouped("a"), other), on_failure="continue"))
