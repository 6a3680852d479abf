"""Frequent queries never read a whole table: SQLite plans every statement of a busy node with an
index.

The statements are not listed here. They are recorded while the tests use all features of a ledger.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager

import apsw
import pytest

from grampus.domain.run import AttemptState
from grampus.domain.workflow import Retry, Shell, Task, Workflow
from grampus.ledger.alerts.queries import (
    count_waiting,
    list_notifications,
    list_troubled,
    list_waiting,
    read_notification,
)
from grampus.ledger.commands import RaiseVersion
from grampus.ledger.models.commands import DeleteModel, DeleteModelAlias, DeleteModelVersion
from grampus.ledger.models.queries import list_models, list_versions, read_model, read_version
from grampus.ledger.runs.commands import (
    ApplyWorkflow,
    CancelRun,
    DeleteRun,
    EndWorkerSession,
    Retain,
    SubmitRun,
    pack_definition,
)
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.measures import read_measures
from grampus.ledger.runs.queries.run_list import RunFilter
from grampus.ledger.runs.queries.sub_runs import due_sub_runs, passing_runs, read_child
from grampus.ledger.services.commands import DeleteService
from grampus.ledger.services.queries.services import list_endpoints, list_model_users, list_services
from grampus.ledger.services.queries.story import read_service_story
from grampus.ledger.versions import newest
from grampus.scheduler.state_loader import StateLoader
from grampus.storage.sqlite import Database
from tests.support.worlds.alerts_book import Alerts
from tests.support.worlds.services_book import ServiceBook
from tests.support.worlds.world import World
from tests.unit.ledger.test_ledger_model_services import ModelServices
from tests.unit.ledger.test_ledger_models import add_command

#: Tables that stay small on every node, and parts of `run` with a limit (`candidate`, `family`).
SMALL = (
    "service", "meta", "workflow", "session", "schedule", "alert_rule", "alert_mute",
    "alert_channel", "pool", "pool_version", "passing", "candidate", "reserved_group", "quota",
    "service_probation", "gateway", "dataset_writer", "dataset_hold", "family",
)  # fmt: skip
#: Run rarely, on a thread of its own: count all runs and notifications for `/metrics`.
RARE = (
    "SELECT state, count(*) FROM run GROUP BY state ORDER BY state",
    "SELECT channel, state, count(*) FROM notification GROUP BY channel, state"
    " ORDER BY channel, state",
)
#: Read from the end of an index, and limited by LIMIT.
ORDERED = ("run_by_seq", "run_by_end")
#: Finds the runs of one owner, which are few enough to sort.
OWNED = "id IN (SELECT run FROM origin WHERE owner = ? AND owner != '')"
#: Indexes that contain only live attempts, active backfills and messages that are under way.
LIVE = {
    "attempt_live",
    "backfill_open",
    "notification_open",
    "partition_claim_held",
    "work_for_dates",
}
#: Reads all attempts that a worker has ever run in its session, although it uses a key.
WHOLE_SESSION = re.compile(r"SEARCH (a|attempt) USING PRIMARY KEY \(session=\?\)")


@pytest.fixture(scope="module")
def world() -> Iterator[tuple[Database, list[str]]]:
    world = World(slots=2)
    db, seen = world.ledger.database, dict[str, None]()

    def note(cursor: apsw.Cursor, sql: str, values: object) -> bool:
        seen[sql] = None
        return True

    db._connection.exec_trace = note  # type: ignore[assignment]
    play(world)
    ask(world)
    # Some statements are different after the newest apply version. Those that lead to it run once.
    db._connection.exec_trace = None
    world.propose(RaiseVersion(world.now, newest()))  # type: ignore[arg-type]
    db._connection.exec_trace = note  # type: ignore[assignment]
    ask(world)
    world.propose(Retain(world.now, 2_000, 10))
    db._connection.exec_trace = None
    yield db, [sql for sql in seen if sql.split()[0] in ("SELECT", "UPDATE", "DELETE", "INSERT")]
    world.ledger.close()


def play(world: World) -> None:
    tasks = (Task("a", Shell("x"), retry=Retry(1)), Task("b", Shell("x"), after=("a",)))
    flow = Workflow("w", (*tasks, Task("c", Shell("x"))), on_failure="stop", max_active_runs=2)
    world.propose(ApplyWorkflow(1, "w", pack_definition(flow.content())))
    for number in range(6):
        run = f"run{number}"
        world.propose(SubmitRun(world.now, run, "w", 1, b"{}", "r", 0, world.now))
    ends = [AttemptState.SUCCEEDED] * 3 + [AttemptState.FAILED] * 6
    for state in [*ends, AttemptState.LOST, AttemptState.TIMED_OUT]:
        world.turn()
        session, n = next(iter(world.attempts))
        world.report(session, n, state)
        world.now += 60_000
    world.propose(
        CancelRun(world.now, "run5", "me"), EndWorkerSession(world.now, world.session, "x")
    )
    for number in range(5):
        world.propose(CancelRun(world.now, f"run{number}", "me"))
    world.propose(DeleteRun(world.now, "run5"), Retain(world.now, 2_000, 10))


def ask(world: World) -> None:
    queries = world.queries()
    queries.workflows(50)
    queries.workflow("w")
    queries.versions("w", 50)
    for workflow in (None, "w"):
        for states in ((), ("FAILED", "RUNNING")):
            for since in (None, 1):
                wanted = RunFilter(workflow=workflow, states=states, since=since, until=since)
                queries.runs(50, wanted=wanted)
    queries.runs(50, wanted=RunFilter(has_unlisted=True, active_since=1))
    queries.runs(50, wanted=RunFilter(workflow="w", params=(("x", "1"),)))
    queries.runs(50, wanted=RunFilter(parent="run0"))
    queries.runs(50, wanted=RunFilter(backfill="bf-1"))
    passing_runs(queries.database)
    due_sub_runs(queries.database)
    read_child(queries.database, "run0", 0)
    for run in (*queries.resolve_run("run"), *queries.resolve_run("last")):
        queries.run(run)
        queries.tasks(run)
        queries.task_columns(run)
        queries.output(run, "a")
        queries.events(run, 0, 100)
        queries.run_inputs(run)
    queries.overview()
    queries.grid("w", 60)
    queries.workers()
    queries.live_attempts()
    queries.counts()
    read_measures(queries, world.now, ["run1"], [1])
    queries.referenced_blobs(["0" * 64])
    loading = StateLoader(world.ledger.database, GraphCache())
    loading.load_run("run1")


def count_parameters(sql: str) -> int:
    return max(map(int, re.findall(r"\?(\d+)", sql)), default=sql.count("?"))


def test_every_statement_is_planned_by_an_index(world: tuple[Database, list[str]]) -> None:
    db, statements = world
    assert len(statements) > 40
    wrong = []
    for sql in statements:
        for *_, step in db.query("EXPLAIN QUERY PLAN " + sql, (0,) * count_parameters(sql)):
            if WHOLE_SESSION.match(step):
                wrong.append((sql, step))
            words = step.split()
            is_literal = step.endswith(("-ROW VALUES CLAUSE", "CONSTANT ROW"))
            scanned = words[1] if words[0] == "SCAN" and not is_literal else ""
            if scanned.startswith("(subquery") or not LIVE.isdisjoint(words):
                continue
            ordered = " LIMIT " in sql and any(index in words for index in ORDERED)
            if scanned and not ordered and scanned not in SMALL and sql not in RARE:
                wrong.append((sql, step))
            if step == "USE TEMP B-TREE FOR ORDER BY" and "FROM run" in " ".join(sql.split()):
                if OWNED in sql:
                    continue
                wrong.append((sql, step))
    assert not wrong, wrong


#: Tables, or their aliases, of which a cluster with services has at most 2,000 rows.
SMALL_TABLES_OF_SERVICES = ("service", "v", "replica", "p", "endpoint", "e", "keyspace", "u")


@contextmanager
def scans_nothing_large(db: Database, *small: str) -> Iterator[None]:
    """Records the statements within the block. Fails if one of them reads a whole table that is not
    `small`."""
    seen: dict[str, None] = {}

    def note(cursor: apsw.Cursor, sql: str, values: object) -> bool:
        seen[sql] = None
        return True

    db._connection.exec_trace = note  # type: ignore[assignment]
    yield
    db._connection.exec_trace = None
    wrong = []
    for sql in seen:
        if sql.split()[0] not in ("SELECT", "UPDATE", "DELETE"):
            continue
        numbers = [int(number) for number in re.findall(r"\?(\d+)", sql)]
        values = (0,) * max(numbers, default=sql.count("?"))
        for *_, step in db.query("EXPLAIN QUERY PLAN " + sql, values):
            words = step.split()
            allowed = (*SMALL, *small, "CONSTANT")
            is_scan = words[0] == "SCAN" and words[1] not in allowed and LIVE.isdisjoint(words)
            if is_scan or WHOLE_SESSION.match(step):
                wrong.append((sql, step))
    assert not wrong, wrong


def test_every_statement_for_services_is_planned_by_an_index() -> None:
    book = ServiceBook()
    with scans_nothing_large(book.ledger.database, *SMALL_TABLES_OF_SERVICES):
        for text in ("serve 1", "serve 2"):
            book.apply(text=text, replicas=2)
            book.settle()
            for _ in range(52):
                book.end(next(iter(book.live)))
                book.at += 60_000
                book.settle()
        book.drain(book.sessions[0])
        book.fall_silent(book.sessions[1])
        book.settle()
        list_services(book.queries)
        list_endpoints(book.queries)
        read_service_story(book.queries, "web", 100)
        book.do(CancelRun(1, next(iter(book.keys())), "ann"))
        book.do(DeleteService(1, "web", "ann"))


def test_every_statement_for_models_is_planned_by_an_index() -> None:
    book = ModelServices()
    queries = book.queries
    with scans_nothing_large(book.ledger.database, *SMALL_TABLES_OF_SERVICES, "model"):
        book.serve(alias="prod")
        book.set(2)
        book.do(add_command("m", "four", alias="other"))
        book.do(DeleteModelAlias(1, "m", "other", None, "ann"))
        book.do(DeleteModelVersion(1, "m", 3, "ann"))
        assert len(list_models(queries, 10)) == 1
        assert read_model(queries, "m") is not None
        assert read_version(queries, "m", "prod") == list_versions(queries, "m", 10)[1]
        assert len(list_model_users(queries)) == 1
        queries.live_attempt("r", 1)
        queries.referenced_blobs(["0" * 64])
        book.do(DeleteService(1, "web", "ann"))
        assert book.do(DeleteModel(1, "m", "ann")) == 0


def test_queries_for_copies_of_logs_take_as_many_steps_after_a_long_history() -> None:
    """A plan can use an index and still read all attempts of a session, so steps are counted."""
    world = World(slots=2)
    connection = world.ledger.database._connection
    flow = Workflow("w", (Task("a", Shell("x")),))
    world.propose(ApplyWorkflow(1, "w", pack_definition(flow.content())))

    def steps_after(runs: range) -> int:
        for number in runs:
            world.propose(SubmitRun(world.now, f"run{number}", "w", 1, b"{}", "r", 0, world.now))
            world.turn()
            world.report(*next(iter(world.attempts)), AttemptState.SUCCEEDED)
        queries, steps = world.queries(), list[None]()
        queries.attempt_names(world.session, [1])  # Reads the workflow.
        connection.set_progress_handler(lambda: bool(steps.append(None)), 1)
        names = queries.attempt_names(world.session, [2, 3, 1000])
        existing = queries.existing_runs(["run1", "none"])
        connection.set_progress_handler(None)
        assert {n: name.run for n, name in names.items()} == {2: "run1", 3: "run2"}
        assert existing == {"run1"}
        return len(steps)

    early = steps_after(range(5))
    assert 0 < steps_after(range(5, 100)) <= early + 10
    world.ledger.close()


def test_the_runs_of_one_workflow_are_found_without_those_of_others(
    world: tuple[Database, list[str]],
) -> None:
    db, statements = world
    listed = [s for s in statements if "workflow = ?" in s and "ORDER BY seq DESC" in s]
    assert len(listed) >= 4
    for sql in listed:
        plan = db.query("EXPLAIN QUERY PLAN " + sql, (0,) * sql.count("?"))
        assert plan[0][3].startswith("SEARCH run USING "), (sql, plan)
        assert " INDEX run_by_workflow" in plan[0][3], (sql, plan)


def test_every_statement_for_alerts_is_planned_by_an_index() -> None:
    book = Alerts()
    with scans_nothing_large(book.ledger.database, "c"):
        book.rule("failed", "succeeded", "recovered")
        book.fail("r1")
        id = book.open()
        list_waiting(book.queries)
        book.end_try(id, 1, "undeliverable", error="refused", at=10**12)
        book.run("r2", AttemptState.SUCCEEDED)
        list_troubled(book.queries)
        list_notifications(book.queries, 10, channel="team")
        read_notification(book.queries, id, 10)
        count_waiting(book.queries)
