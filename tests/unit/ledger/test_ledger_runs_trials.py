"""Trials: runs of definitions that are not published, on a ledger in memory."""

from __future__ import annotations

from typing import Any

import pytest

from grampus.domain.run import AttemptState
from grampus.domain.workflow import Schedule, Shell, Task, Workflow
from grampus.ledger.runs.commands import (
    ApplyWorkflow,
    CancelRun,
    DeleteRun,
    DeleteWorkflow,
    FireTick,
    PauseWorkflow,
    PlanSchedule,
    Retain,
    RetryRun,
    SubmitRun,
    SubmitTrial,
    pack_definition,
)
from tests.support.worlds.runs_book import Book, refused

BUNDLE = "b" * 64


class Trials(Book):
    """A ledger at apply version 2, with a workflow `w` that has one task `a`."""

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)

    def attempt(self, run: str, name: str = "w", request: str = "t", **options: Any) -> Any:
        tasks = (Task("new", Shell("true")), Task("last", Shell("true"), after=("new",)))
        packed = pack_definition(Workflow(name, tasks, **options).content())
        return self.do(SubmitTrial(1, run, name, 2, packed, b"{}", request, 0, 1))

    def apply(self, name: str = "w", command: str = "other", **options: Any) -> Any:
        workflow = Workflow(name, (Task("a", Shell(command)),), **options)
        return self.do(ApplyWorkflow(1, name, pack_definition(workflow.content())))

    def finish(self, run: str, *states: AttemptState) -> None:
        for index, state in enumerate(states):
            (n,) = self.start(run, index)
            self.end(n, state)

    def versions(self, name: str = "w") -> list[int]:
        return [
            version
            for (version,) in self.ledger.database.query(
                "SELECT version FROM workflow_version WHERE name = ? ORDER BY version", (name,)
            )
        ]


def test_a_trial_changes_neither_the_workflow_nor_its_schedule() -> None:
    book = Trials(schedule=Schedule(every=60_000))
    before = book.queries.workflow("w"), book.queries.schedule("w")
    assert book.attempt("t1") == "created"
    (workflow, schedule), now = before, book.queries
    assert workflow is not None
    assert schedule is not None
    shown = now.workflow("w")
    assert shown is not None
    assert (shown.version, shown.definition) == (1, workflow.definition)
    assert [each.version for each in now.workflows(10)] == [1]
    planned = now.schedule("w")
    assert planned is not None
    assert (planned.version, planned.since) == (schedule.version, schedule.since)
    run = now.run("t1")
    assert run is not None
    assert (run.workflow, run.version, run.trial, run.tasks) == ("w", 2, True, 2)
    book.submit("r1")
    assert [(r.id, r.trial, r.version) for r in now.runs(9)] == [
        ("r1", False, 1),
        ("t1", True, 2),
    ]


def test_the_same_request_is_the_same_trial_and_each_trial_has_its_own_version() -> None:
    book = Trials()
    assert [book.attempt("t1"), book.attempt("t1")] == ["created", "exists"]
    refused(book.attempt("t1", request="other"), "conflict")
    assert book.attempt("t2") == "created"
    assert book.versions() == [1, 2, 3]


def test_a_number_is_never_given_twice() -> None:
    """Caches identify versions by number, so they would confuse two versions with the same
    number."""
    book = Trials()
    book.attempt("t1")
    book.finish("t1", *[AttemptState.SUCCEEDED] * 2)
    assert book.do(DeleteRun(30, "t1")) == "deleted"
    assert book.versions() == [1]
    book.attempt("t2")
    assert tuple(book.apply()) == (4, True)
    assert tuple(book.apply()) == (4, False)
    assert book.versions() == [1, 3, 4]


@pytest.mark.parametrize("way", ["delete", "retain"])
def test_a_trial_and_its_version_go_together(way: str) -> None:
    book = Trials()
    book.attempt("t1", name="new", bundle=BUNDLE)
    book.submit("r1")
    assert book.queries.referenced_blobs([BUNDLE]) == [BUNDLE]
    book.finish("t1", *[AttemptState.SUCCEEDED] * 2)
    book.finish("r1", AttemptState.SUCCEEDED)
    if way == "delete":
        refused(book.do(DeleteRun(30, "nobody")), "not-found")
        assert book.do(DeleteRun(30, "t1"), DeleteRun(30, "r1")) == ["deleted", "deleted"]
    else:
        assert book.do(Retain(30, 25, 10)) == ["r1", "t1"]
    assert book.versions("new") == []
    assert book.versions("w") == [1], "what was published stays"
    assert book.queries.referenced_blobs([BUNDLE]) == []


def test_a_workflow_that_was_never_applied_can_be_tried_and_is_nowhere() -> None:
    book = Trials()
    assert book.attempt("t1", name="new", max_active_runs=1) == "created"
    assert book.attempt("t2", name="new", max_active_runs=1) == "created"
    assert [book.state("t1"), book.state("t2")] == ["RUNNING", "RUNNING"]
    assert book.queries.workflow("new") is None
    assert [each.name for each in book.queries.workflows(10)] == ["w"]
    refused(book.do(SubmitRun(1, "r1", "new", 1, b"{}", "x", 0, 1)), "conflict")
    refused(book.do(PauseWorkflow(1, "new", True)), "not-found")
    refused(book.do(DeleteWorkflow(1, "new")), "not-found")
    assert book.queries.run_status("t1", None) is not None
    book.finish("t1", AttemptState.FAILED)
    assert book.do(RetryRun(30, "t1", "", "ann")) == (2, ["new", "last"])
    assert book.state("t1") == "RUNNING"
    assert book.do(CancelRun(31, "t1", "ann")) == "CANCELLED"
    assert tuple(book.apply("new")) == (3, True)


def test_a_trial_of_a_deleted_workflow_does_not_bring_it_back() -> None:
    book = Trials(max_active_runs=1)
    book.do(DeleteWorkflow(1, "w"))
    book.attempt("t1")
    book.finish("t1", AttemptState.SUCCEEDED, AttemptState.FAILED)
    assert tuple(book.do(RetryRun(30, "t1", "new", "ann"))) == (2, ["new", "last"])
    assert book.queries.workflow("w") is None
    assert tuple(book.apply()) == (3, True)


def test_a_trial_waits_its_turn_and_ends_nobody() -> None:
    for overlap in ("queue", "skip", "cancel_old"):
        book = Trials(max_active_runs=1, overlap=overlap)
        book.submit("r1")
        assert book.attempt("t1") == "created"
        assert [book.state("r1"), book.state("t1")] == ["RUNNING", "QUEUED"]
        book.finish("r1", AttemptState.SUCCEEDED)
        assert book.state("t1") == "RUNNING"
        book.finish("t1", AttemptState.FAILED)
        book.submit("r2")
        assert book.do(RetryRun(30, "t1", "", "ann"))[0] == 2
        assert [book.state("r2"), book.state("t1")] == ["RUNNING", "QUEUED"]
    book = Trials()
    book.do(PauseWorkflow(1, "w", True))
    book.attempt("t1")
    assert book.state("t1") == "QUEUED"
    book.do(PauseWorkflow(1, "w", False))
    assert book.state("t1") == "RUNNING"


def test_nobody_else_runs_the_version_of_a_trial() -> None:
    book = Trials()
    book.attempt("t1")
    said = refused(book.do(SubmitRun(1, "r1", "w", 2, b"{}", "x", 0, 1)), "conflict")
    assert "version 2 of w was tried and not published" in said


@pytest.mark.parametrize("overlap", ["skip", "queue", "cancel_old", "allow"])
def test_a_planned_run_comes_as_if_there_were_no_trial(overlap: Any) -> None:
    book = Trials(schedule=Schedule(every=60_000, overlap=overlap))
    book.attempt("t1")
    book.do(PlanSchedule(1, book.epoch, "w", 1, 60_000))
    fire = FireTick(60_000, book.epoch, "w", 1, 60_000, 120_000, "p1", b"{}", "")
    assert book.do(fire) == "run"
    assert [book.state("t1"), book.state("p1")] == ["RUNNING", "RUNNING"]
    # A run of a published version still counts as overlapping.
    fire = FireTick(120_000, book.epoch, "w", 1, 120_000, 180_000, "p2", b"{}", "")
    assert book.do(fire) == ("skipped" if overlap == "skip" else "run")
    assert book.state("t1") == "RUNNING"
    assert book.state("p1") == ("CANCELLED" if overlap == "cancel_old" else "RUNNING")


def test_a_trial_does_not_decide_whether_the_workflow_fails() -> None:
    book = Trials()
    book.submit("r1")
    book.finish("r1", AttemptState.FAILED)
    book.attempt("t1")
    book.finish("t1", AttemptState.SUCCEEDED, AttemptState.SUCCEEDED)
    book.attempt("t2")
    book.finish("t2", AttemptState.FAILED)
    (shown,) = book.queries.overview().workflows
    assert shown.failing is not None
    assert (shown.failing.run.id, shown.failing.in_a_row) == ("r1", 1)
    book.submit("r2")
    book.finish("r2", AttemptState.SUCCEEDED)
    book.attempt("t3")
    book.finish("t3", AttemptState.FAILED)
    (shown,) = book.queries.overview().workflows
    assert shown.failing is None
    assert [run.id for run in shown.history] == ["t3", "r2", "t2", "t1", "r1"]
