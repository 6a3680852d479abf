"""Rollbacks of services and aliases: where they lead, and that they hold."""

from __future__ import annotations

from typing import Any

import pytest

from grampus.domain.workflow import Score, StepwiseUpdate, Task, Workflow
from grampus.ledger.models.commands import DeleteModelVersion, RollBackModelAlias
from grampus.ledger.models.queries import explain_rejection, read_model, run_model
from grampus.ledger.runs.commands import ApplyWorkflow2, SubmitRun, pack_definition
from grampus.ledger.services.commands import (
    ControlUpdate,
    DeleteService,
    RollBackService,
    StopService,
)
from grampus.ledger.services.queries.rollbacks import explain_unchanged, read_rollback_plan
from grampus.ledger.services.queries.services import list_model_users
from grampus.ledger.services.queries.story import read_service_story
from tests.support.worlds.model_services_book import ModelServices
from tests.support.worlds.runs_book import refused
from tests.support.worlds.services_book import BROKEN, ServiceBook, definition

STEPS = StepwiseUpdate(steps=(25, 100))


class Book(ModelServices):
    """Services that follow `m@prod`, and serve `m@1`."""

    def __init__(self, *names: str, steps: StepwiseUpdate | None = None, version: int = 0) -> None:
        super().__init__(steps, version)
        self.names = names
        for name in names:
            self.serve(name, alias="prod")
        self.settle()

    def promote(self, *versions: int) -> None:
        for version in versions:
            self.set(version)
            self.settle()
            for name in self.names if self.steps else ():
                control(self, "finish", name)
            self.settle()

    def back(self, to: int | None = None) -> Any:
        return self.do(RollBackModelAlias(self.at, "m", "prod", to, None, "eve"))

    def serving(self) -> list[list[int | None]]:
        self.settle()
        return [self.answering(name) for name in self.names]

    @property
    def prod(self) -> int:
        return read_model(self.queries, "m").aliases[0].version

    def why_unchanged(self, name: str = "web") -> str:
        newest = self.queries.graph(name, self.service(name).version).workflow
        return explain_unchanged(self.queries, newest)


def roll_back(book: ServiceBook, name: str = "web") -> Any:
    return book.do(RollBackService(book.at, name, "eve"))


def control(book: ServiceBook, action: str, name: str = "web") -> Any:
    return book.do(ControlUpdate(book.at, name, 0, 0, 0, action, "it fails", "ann"))


def story(book: ServiceBook) -> list[str]:
    return [line.text for line in read_service_story(book.queries, "web", 200)]


def command_of(book: ServiceBook) -> str:
    book.settle()
    return book.queries.graph("web", book.service().live).tasks[0].action.command


@pytest.mark.parametrize("steps", [None, STEPS])
def test_the_same_file_does_not_undo_a_rollback(steps: StepwiseUpdate | None) -> None:
    book = Book("web", steps=steps)
    book.promote(2)
    plan = read_rollback_plan(book.queries, "web")
    assert (plan.change, plan.alias) == ("m@2 → m@1", "m@prod")
    roll_back(book)
    assert book.service().note.startswith("rolling back, m@2 → m@1: 0 of 1 ready")
    assert (book.serving(), book.prod) == ([[1]], 1)
    assert book.serve(alias="prod") == (3, False)
    assert book.serving() == [[1]]
    assert "eve rolled web back (m@2 → m@1), and m@prod is version 1" in book.why_unchanged()
    assert "rollback by eve: m@2 → m@1, as revision 3" in story(book)
    assert "replica is stopping: replaced by revision 3 (m@1)" in story(book)
    assert not [line for line in story(book) if "CANCELLED" in line]
    book.promote(2)
    assert book.serving() == [[2]]


@pytest.mark.parametrize("lift", ["alias", "file", "retry"])
def test_one_of_several_services_is_held_and_the_alias_stays(lift: str) -> None:
    book = Book("web", "other")
    book.promote(2)
    roll_back(book)
    assert (book.serving(), book.prod) == ([[1], [2]], 2)
    assert "eve rolled web back from m@2" in explain_rejection(book.queries, "m@prod")
    assert explain_rejection(book.queries, "m@2") == ""
    assert book.serve(alias="prod", replicas=2) == (3, False)
    assert book.serving() == [[1, 1], [2]]
    assert "so it stays on m@1 until its alias moves" in book.why_unchanged()
    match lift:
        case "alias":
            book.set(3)
        case "file":
            book.serve(alias="prod", description="mended")
        case "retry":
            control(book, "retry")
    assert book.serving()[0] == [book.prod] * 2
    assert explain_rejection(book.queries, "m@prod") == ""


@pytest.mark.parametrize("how", [roll_back, Book.back])
def test_each_rollback_goes_further_back(how: Any) -> None:
    book = Book("web", steps=STEPS)
    book.promote(2, 3)
    how(book)
    assert "already being rolled back (m@3 → m@2)" in refused(how(book), "conflict")
    assert (book.serving(), book.prod) == ([[2]], 2)
    how(book)
    assert (book.serving(), book.prod) == ([[1]], 1)
    for again in (roll_back, Book.back):
        assert "no earlier" in refused(again(book), "conflict")


@pytest.mark.parametrize("how", [roll_back, Book.back])
def test_a_rollback_skips_what_was_rejected(how: Any) -> None:
    book = Book("web", steps=STEPS)
    book.set(2)
    book.settle()
    control(book, "reject")
    book.promote(3)
    how(book)
    assert (book.serving(), book.prod) == ([[1]], 1)


def test_an_alias_goes_back_with_all_its_services() -> None:
    book = Book("web", "other", "idle", steps=STEPS)
    book.promote(2)
    book.do(StopService(book.at, "idle", "ann"))
    assert book.back() == (2, 1)
    assert book.serving() == [[1], [1], []]
    assert book.service("idle").model == "m@1"
    assert book.service("other").rolled_back.change == "m@2 → m@1"
    assert read_model(book.queries, "m").aliases[0].rolled_back
    assert book.back(1) == (1, 1)
    refused(book.back(9), "not-found")


def test_a_rollback_ends_the_steps_of_an_alias_that_was_moved_back() -> None:
    book = Book("web", steps=STEPS)
    book.promote(2)
    book.set(1)
    assert book.serving() == [[1, 2]]
    book.back(1)
    assert book.serving() == [[1]]
    refused(roll_back(book), "conflict")


def test_an_alias_that_moved_during_the_update_does_not_undo_the_rollback() -> None:
    book = Book("web", steps=STEPS)
    book.set(2)
    book.settle()
    book.set(3)
    roll_back(book)
    assert not book.serve(alias="prod")[1]
    assert (book.serving(), book.prod) == ([[1]], 3)
    assert book.back() == (3, 1)


def test_an_alias_without_services_skips_deleted_versions() -> None:
    book = Book()
    book.promote(2, 3)
    book.do(DeleteModelVersion(book.at, "m", 2, "ann"))
    assert book.back() == (3, 1)
    refused(book.back(), "conflict")


def test_a_rejected_version_reaches_neither_the_service_nor_batch_jobs() -> None:
    book = Book("web", steps=STEPS)
    flow = Workflow("nightly", (Task("score", Score("m@prod", ("in.csv",), "out")),))
    book.do(ApplyWorkflow2(book.at, "nightly", 4, pack_definition(flow.content())))

    def scored_with(run: str) -> int | None:
        assert book.do(SubmitRun(book.at, run, "nightly", 1, b"{}", "ann", 0, book.at))
        book.ready.pop((run, 1))
        found = run_model(book.queries, run, 0)
        return found and found[1]

    book.set(2)
    book.settle()
    control(book, "reject")
    assert [(user.version, user.serving) for user in list_model_users(book.queries)] == [(2, 1)]
    assert book.serve(alias="prod") == (2, False)
    assert book.serving() == [[1]]
    assert book.why_unchanged().startswith("web rejected m@2 (it fails), so it is not tried again")
    assert scored_with("aaaaaaaaaaaa") is None
    control(book, "retry")
    assert book.serving() == [[1, 2]]
    control(book, "reject")
    assert book.back() == (2, 1)
    assert (book.service().rejected, scored_with("bbbbbbbbbbbb")) == ("", 1)


def test_a_rejected_file_does_not_count_against_its_model() -> None:
    book = Book("web", steps=STEPS)
    book.serve(alias="prod", description="other")
    book.settle()
    control(book, "reject")
    assert explain_rejection(book.queries, "m@prod") == ""


@pytest.mark.parametrize("which", [{"version": 3}, {}])
def test_a_file_that_names_no_alias_is_held_too(which: dict[str, int]) -> None:
    book = Book()
    book.serve(version=1)
    book.settle()
    book.serve(**which)
    book.settle()
    roll_back(book)
    assert book.serve(**which) == (3, False)
    assert book.serve(version=2) == (4, True)


def test_a_file_that_was_rolled_back_stays_held_when_the_alias_moves() -> None:
    book = Book("web")
    book.serve(alias="prod", description="bad")
    book.settle()
    roll_back(book)
    book.promote(2)
    assert book.serve(alias="prod", description="bad") == (4, False)
    assert book.serving() == [[2]]


def test_a_service_without_a_model_is_held_until_its_file_changes() -> None:
    book = ServiceBook()
    for text in ("serve 1", "serve 2", BROKEN, "serve 3"):
        book.apply(text=text)
        book.settle()
    roll_back(book)
    assert book.service().rolled_back.change == "revision 4 → revision 2"
    assert book.apply(text="serve 3") == (5, False)
    assert "service rollout web retry" in explain_unchanged(
        book.queries, definition("web", "serve 3")
    )
    assert command_of(book) == "serve 2"
    control(book, "retry")
    assert command_of(book) == "serve 3"
    refused(control(book, "retry"), "conflict")
    roll_back(book)
    assert command_of(book) == "serve 2"
    roll_back(book)
    assert command_of(book) == "serve 1"
    book.do(DeleteService(book.at, "web", "ann"))
    book.settle()
    assert book.apply(text="serve 3")[1]
