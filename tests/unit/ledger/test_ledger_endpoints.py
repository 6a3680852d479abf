"""Endpoints without a service, the guards of their keys, and commands that refuse services."""

from __future__ import annotations

import json
from typing import Any

import pytest

from grampus.domain.run import AttemptState, RunState
from grampus.domain.workflow import Endpoint, Param, Shell, Task, Workflow
from grampus.ledger.keys.commands import (
    Delete,
    Deleted,
    DeleteOp,
    GetOp,
    Put,
    PutOp,
    Txn,
    TxnDone,
    Written,
)
from grampus.ledger.runs.commands import (
    ApplyWorkflow2,
    CancelRun,
    DeclareLost,
    DeleteWorkflow,
    EndWorkerSession,
    OpenWorkerSession,
    PauseRun,
    PauseWorkflow,
    RetryRun,
    SubmitRun,
    SubmitTrial,
    pack_definition,
)
from grampus.ledger.runs.queries.run_list import RunFilter
from grampus.ledger.services.commands import DeleteService
from grampus.ledger.services.queries.services import list_endpoints
from tests.support.worlds.runs_book import refused
from tests.support.worlds.services_book import ServiceBook, definition

KERNEL = "0b2f3c1e-0000-4000-8000-000000000001"
KEY = f"/grampus/interpreters/{KERNEL}".encode()
RUN = "kkkkkkkkkkkk"


def interpreter_book(workers: int = 2, endpoints: int = 100) -> ServiceBook:
    book = ServiceBook(workers, endpoints)
    endpoint = Endpoint(ready_within=None, unhealthy_for=None, restart="never")
    task = Task("main", Shell("kernel"), slots=0, lease=-1, endpoint=endpoint)
    flow = Workflow("grampus.interpreter", (task,), params=(Param("id", "str"),))
    book.do(ApplyWorkflow2(book.at, flow.name, 3, pack_definition(flow.content())))
    return book


def submit(book: ServiceBook, run: str = RUN, id: str = KERNEL) -> Any:
    params = f'{{"id":"{id}"}}'.encode()
    return book.do(SubmitRun(book.at, run, "grampus.interpreter", 1, params, "r", 0, book.at))


def state(book: ServiceBook, run: str = RUN) -> RunState:
    view = book.queries.run(run)
    assert view is not None
    return view.state


def has_key(book: ServiceBook) -> bool:
    return book.ledger.database.value("SELECT 1 FROM kv WHERE key = ?", (KEY,)) is not None


@pytest.mark.parametrize("end", ["stopped", "crashed", "lost", "declared lost"])
def test_an_interpreter_that_began_never_starts_anew(end: str) -> None:
    book = interpreter_book()
    submit(book)
    book.settle()
    assert has_key(book)
    assert [each.name for each in list_endpoints(book.queries)] == [KERNEL]
    ((session, n),) = book.live
    if end == "stopped":
        book.end((session, n), AttemptState.CANCELLED, None)
    elif end == "crashed":
        book.end((session, n))
    elif end == "lost":
        book.do(EndWorkerSession(book.at, session, "its machine was rebooted"))
    else:
        book.do(DeclareLost(book.at, RUN, "main", "ann", 1))
    assert (state(book), book.ready, has_key(book)) == (RunState.FAILED, {}, False)
    (task,) = book.queries.tasks(RUN)
    assert task.reason.startswith("not started again, because its memory is gone")
    assert "is an interpreter" in refused(book.do(RetryRun(book.at, RUN, "", "ann")), "conflict")


def test_an_interpreter_has_no_key_while_its_worker_is_silent() -> None:
    book = interpreter_book()
    submit(book)
    book.settle()
    ((session, _),), db = book.live, book.ledger.database
    before = json.loads(db.value("SELECT value FROM kv WHERE key = ?", (KEY,)))
    assert (before["host"], before["start_time"] <= book.at) == (f"h{session}", True)
    book.fall_silent(session)
    assert not has_key(book)
    book.open(before["worker"])
    after = json.loads(db.value("SELECT value FROM kv WHERE key = ?", (KEY,)))
    assert after | {"heartbeat": 0} == before | {"heartbeat": 0}


def test_an_interpreter_that_never_began_is_tried_again() -> None:
    book = interpreter_book()
    submit(book)
    (attempt,) = book.start(RUN, 1, book.sessions[0])
    book.end((book.sessions[0], attempt), AttemptState.CANCELLED, None, took=None)
    book.settle()
    assert (state(book), len(book.live), has_key(book)) == (RunState.RUNNING, 1, True)


def test_an_interpreter_that_ends_by_itself_has_succeeded() -> None:
    book = interpreter_book()
    submit(book)
    book.settle()
    (key,) = book.live
    book.end(key, AttemptState.SUCCEEDED, 0)
    assert (state(book), has_key(book)) == (RunState.SUCCEEDED, False)


def test_an_interpreter_stays_where_it_is_and_can_be_stopped_while_unreachable() -> None:
    book = interpreter_book()
    submit(book)
    book.settle()
    ((session, _),) = book.live
    book.drain(session)
    book.fall_silent(session)
    book.lease_is_over(session)  # it has none
    book.settle()
    assert (len(book.live), has_key(book)) == (1, False)
    assert book.do(CancelRun(book.at, RUN, "ann")) == RunState.CANCELLED
    assert (book.live, has_key(book)) == ({}, False)


def test_the_key_of_an_interpreter_is_that_of_the_first_run_with_its_id() -> None:
    book = interpreter_book()
    submit(book)
    book.settle()
    submit(book, "llllllllllll")
    book.settle()
    assert [each.run for each in list_endpoints(book.queries)] == [RUN]
    (key,) = [key for key, run in book.live.items() if run != RUN]
    book.end(key)
    assert has_key(book)


@pytest.mark.parametrize("id", ["", "a/b", "a" * 101, "ä"])
def test_an_interpreter_without_a_proper_id_has_no_key(id: str) -> None:
    book = interpreter_book()
    submit(book, id=id)
    book.settle()
    assert len(book.live) == 1
    assert list_endpoints(book.queries) == []


def test_a_worker_has_room_for_so_many_endpoints() -> None:
    book = interpreter_book(workers=1, endpoints=1)
    submit(book)
    submit(book, "llllllllllll", "other")
    (session,) = book.sessions
    assert book.start(RUN, 1, session) == [1]
    again = book.start("llllllllllll", 1, session)
    assert refused(again, "no-slot") == "w1 runs 1 of 1 endpoints"
    book.end((session, 1))
    assert book.start("llllllllllll", 1, session) == [2]
    # A worker of an earlier release runs none.
    old = book.do(OpenWorkerSession(1, "old", "i", "m", "b", True, "default", 4))
    submit(book, "mmmmmmmmmmmm", "third")
    assert refused(book.start("mmmmmmmmmmmm", 1, old), "no-slot") == "old runs no endpoints"


def test_only_apply_writes_the_keys_of_endpoints() -> None:
    book = ServiceBook()
    book.apply()
    book.settle()
    ((run, _),) = book.keys().items()
    mine = f"/grampus/services/web/{run}".encode()
    user = [b"/grampus/a", b"/grampus/servicesx", b"/grampus/z"]
    for key in user:
        assert isinstance(book.do(Put(1, key, b"v")), Written)
    low, high = b"/grampus/services/", b"/grampus/services0"
    for command in (
        Put(1, mine, b"v"),
        Put(1, KEY, b"v"),
        Delete(1, mine),
        Delete(1, low, high),
        Txn(1, (), (PutOp(KEY, b"v"),), ()),
        Txn(1, (), (), (DeleteOp(mine),)),
        Txn(1, (), (DeleteOp(low, high),), ()),
    ):
        assert "only the cluster changes them" in refused(book.do(command), "reserved")
    read = book.do(Txn(1, (), (GetOp(mine),), ()))
    assert isinstance(read, TxnDone)
    deleted = book.do(Delete(1, b"/grampus/", b"/grampus0"))
    assert isinstance(deleted, Deleted)
    assert (deleted.count, list(book.keys())) == (len(user), [run])
    wide = book.do(Txn(1, (), (DeleteOp(b"/", b"0"),), ()))
    assert isinstance(wide, TxnDone)
    assert list(book.keys()) == [run]


def test_commands_for_workflows_and_runs_name_the_command_for_services() -> None:
    book = ServiceBook()
    book.apply()
    book.settle()
    (run,) = book.keys()
    packed = pack_definition(definition("web").content())
    plain = pack_definition(Workflow("web", (Task("a", Shell("x")),)).content())
    for command, text in (
        (PauseWorkflow(1, "web", True), "grampus service stop"),
        (PauseWorkflow(1, "web", False), "grampus service restart"),
        (DeleteWorkflow(1, "web"), "grampus service delete"),
        (ApplyWorkflow2(1, "web", 2, plain), "there is a service web: delete it first"),
        (ApplyWorkflow2(1, "other", 3, packed), "grampus service apply"),
        (SubmitTrial(1, RUN, "web", 3, packed, b"{}", "r", 0, 1), "grampus service apply"),
        (SubmitRun(1, RUN, "web", 1, b"{}", "r", 0, 1), "grampus service scale"),
        (PauseRun(1, run, "ann"), "grampus service stop web"),
        (RetryRun(1, run, "", "ann"), "grampus service restart web"),
    ):
        assert text in refused(book.do(command), "conflict")
        assert book.events == []
    book.do(ApplyWorkflow2(1, "flow", 2, pack_definition(
        Workflow("flow", (Task("a", Shell("x")),)).content())))  # fmt: skip
    assert "there is a workflow flow" in refused(book.apply("flow"), "conflict")


def test_cancelling_a_replica_starts_another_one() -> None:
    book = ServiceBook()
    book.apply()
    book.settle()
    (run,) = book.keys()
    assert book.do(CancelRun(book.at, run, "ann")) == RunState.CANCELLING
    assert (book.keys(), book.states()) == ({}, ["STARTING", "STOPPING"])
    book.settle()
    assert len(book.keys()) == 1
    assert run not in book.keys()


def test_lists_of_workflows_and_runs_leave_out_services() -> None:
    book = interpreter_book()
    flow = Workflow("flow", (Task("a", Shell("x")),))
    book.do(ApplyWorkflow2(book.at, "flow", 2, pack_definition(flow.content())))
    book.do(SubmitRun(book.at, "ffffffffffff", "flow", 1, b"{}", "r", 0, book.at))
    submit(book)
    book.apply(replicas=2)
    book.settle()
    queries = book.queries
    assert [each.name for each in queries.workflows(10)] == ["flow"]
    assert [each.id for each in queries.runs(10)] == ["ffffffffffff"]
    assert queries.resolve_run("last") == ["ffffffffffff"]
    assert len(queries.runs(10, wanted=RunFilter(workflow="web"))) == 2
    assert len(queries.runs(10, wanted=RunFilter(has_unlisted=True))) == 4  # Also the interpreter.
    overview = queries.overview()
    assert [each.name for each in overview.workflows] == ["flow"]
    assert [each.id for each in overview.runs] == ["ffffffffffff"]
    assert overview.running.count + overview.waiting.count == 1
    # Its name can be that of a workflow when it is deleted.
    book.do(DeleteService(book.at, "web", "ann"))
    book.settle()
    assert len(queries.runs(10)) == 1
    flow = Workflow("web", (Task("a", Shell("x")),))
    assert book.do(ApplyWorkflow2(book.at, "web", 2, pack_definition(flow.content()))) == (2, True)
    assert [each.name for each in queries.workflows(10)] == ["flow", "web"]
