"""What a restore warns about and holds, and what an admin's decisions do."""

from contextlib import suppress
from unittest.mock import AsyncMock, Mock

import pytest

from grampus.api.routes.runs import control
from grampus.domain.access.caller import Caller, CallerKind
from grampus.domain.access.roles import Grant, Role
from grampus.domain.workbench import interpreter_workflow
from grampus.domain.workflow import Schedule, Shell, Task
from grampus.errors import Forbidden
from grampus.ledger.backfills.commands import SteerBackfill
from grampus.ledger.commands import Refusal
from grampus.ledger.restores.commands import DecideHeld, EndHold, MarkRestored, NotePeers
from grampus.ledger.restores.queries import list_held, read_peers
from grampus.ledger.runs.commands import (
    ApplyWorkflow2,
    ExpireRun,
    OpenWorkerSession,
    PauseRun,
    ResumeRun,
    SubmitRun,
    pack_definition,
)
from grampus.ledger.runs.events import RunResumed
from grampus.ledger.topics.commands import FireEvent, PublishEvent
from grampus.scheduler.core.scheduler import Scheduler
from tests.support.looped import looped
from tests.support.worlds.backfill_world import BackfillWorld, day
from tests.support.worlds.deadline_world import HOUR
from tests.support.worlds.following_world import Flows
from tests.support.worlds.runs_book import Book
from tests.support.worlds.services_book import ServiceBook
from tests.unit.ledger.test_ledger_sub_runs import begun


def held(queries):
    return [each.id for each in list_held(queries)]


def warned(ledger):
    sql = "SELECT DISTINCT run FROM run_warning WHERE text LIKE '%may run twice%'"
    return {run for (run,) in ledger.database.query(sql)}


def release(name, at=50):
    return DecideHeld(at, name, True, "ann")


def test_without_a_hold_unfinished_runs_only_get_a_warning():
    book = Book(overlap="allow")
    book.submit("done")
    book.end(*book.start("done"))
    book.submit("open")
    book.do(MarkRestored(30, False))
    book.submit("new")
    assert (warned(book.ledger), held(book.queries)) == ({"open"}, [])
    assert book.state("open") == "RUNNING"


@pytest.mark.parametrize("role", ["admin", "author"])
@looped
async def test_only_an_admin_can_resume_a_held_run(role):
    book = Book()
    book.submit("a" * 12)
    book.do(MarkRestored(30, True))
    reads = Mock(query=AsyncMock(side_effect=lambda query: query(book.queries)))
    backend = Mock(reads=reads, propose=AsyncMock(return_value=["RUNNING"]))
    caller = Caller(kind=CallerKind.TOKEN, name="ada", grants=(Grant(Role(role), "*"),))
    with suppress(Forbidden):
        await control.resume_run(backend, Mock(caller=caller), "a" * 12)
    assert backend.propose.await_count == (role == "admin")


def test_running_and_queued_runs_are_held_and_paused_ones_stay_paused():
    book = Book(max_active_runs=2, overlap="queue")
    for run in ("paused", "running", "queued", "last"):
        book.submit(run)
    book.do(PauseRun(5, "paused", "bob"), MarkRestored(30, True))
    assert held(book.queries) == ["running", "queued", "last"]
    assert isinstance(book.start("running"), Refusal)
    assert book.do(release("paused"), release("last"), release("running")) == [False, True, True]

    book.end(*book.start("running"))
    assert [book.state(run) for run in ("paused", "queued")] == ["PAUSED", "PAUSED"]
    assert "grampus cluster held release queued" in book.queries.run("queued").reason
    book.do(ResumeRun(60, "queued", "bob"))
    assert held(book.queries) == []
    book.end(*book.start("queued"))
    assert book.state("last") == "RUNNING"


def test_a_held_run_does_not_time_out_until_it_is_released():
    book = Book(timeout=100)
    book.submit("r")
    book.do(MarkRestored(500, True))
    assert isinstance(book.do(ExpireRun(600, book.epoch, "r")), Refusal)
    book.do(release("r", at=700))
    assert [each.expires for each in book.events if isinstance(each, RunResumed)] == [800]
    assert book.do(ExpireRun(800, book.epoch, "r")) == "FAILED"


def test_a_run_that_leaves_the_queue_while_held_does_not_time_out():
    book = Book(timeout=100, max_active_runs=1, overlap="queue")
    book.submit("first")
    book.submit("r")
    book.do(MarkRestored(30, True), DecideHeld(40, "first", False, "ann"))
    assert book.state("r") == "PAUSED"
    assert isinstance(book.do(ExpireRun(600, book.epoch, "r")), Refusal)


def test_the_leader_watches_the_timeout_of_a_released_run():
    scheduler = Scheduler(1)
    resumed = RunResumed(revision=1, at=700, run="r", by="ann", expires=800)
    assert not scheduler.step(700, [resumed], uptime=700).commands
    assert list(scheduler.step(800, [], uptime=800).commands) == [ExpireRun(800, 1, "r")]


def test_cancelling_a_backfill_runs_no_cleanup():
    cleanup = Task("drop", Shell("x"), cleanup="a", after=("a",))
    world = BackfillWorld(
        tasks=(Task("a", Shell("x")), cleanup, Task("b", Shell("x"), after=("a",)))
    )
    backfill = world.start("2026-11-01", "2026-11-01")[0]
    world.settle()
    ((run, _, _),) = world.runs()
    world.end(run)
    world.propose(MarkRestored(world.now, True))
    world.propose(DecideHeld(world.now, backfill, False, "ann"))
    world.settle()
    assert [state for _, _, state in world.runs()] == ["CANCELLED"]


def test_cancelling_runs_no_cleanup():
    book = Book(Task("a", Shell("x")), Task("drop", Shell("x"), cleanup="a", after=("a",)),
                Task("b", Shell("x"), after=("a",)))  # fmt: skip
    book.submit("r")
    book.end(*book.start("r"))
    book.do(MarkRestored(30, True), DecideHeld(40, "r", False, "ann"))
    assert (book.state("r"), book.task("r", 1)) == ("CANCELLED", "CANCELLED")


def test_a_sub_run_is_paused_at_once_and_follows_its_parent():
    family = begun()
    child = family.child()
    family.propose(MarkRestored(family.now, True))
    assert (family.state(child), held(family.queries())) == ("PAUSED", ["top"])
    family.propose(release("top", family.now))
    family.pass_on()
    assert family.state(child) == "RUNNING"


@pytest.mark.parametrize("hold", [True, False])
def test_ticks_until_the_first_start_are_marked_and_later_ones_are_not(hold):
    world = BackfillWorld(schedule=Schedule(cron="0 0 * * *", missed="all", overlap="allow"))
    world.settle()
    world.propose(MarkRestored(day("2026-12-02") + 1, hold))
    for start in ("2026-12-03", "2026-12-04"):
        world.now = day(start) + 1
        world.lead()
        world.settle()
    old, new = [run for run, _, _ in world.runs()[:2]], world.runs()[2:]
    assert warned(world.ledger) == set(old)
    assert held(world.queries) == (old if hold else [])
    assert [state for _, _, state in new] == ["RUNNING"]


def test_a_schedule_that_the_snapshot_lacks_is_never_held():
    world = BackfillWorld(schedule=None)
    world.propose(MarkRestored(world.now, True))
    world.publish()
    world.now = day("2026-12-03")
    world.lead()
    world.settle()
    assert (len(world.runs("RUNNING")), warned(world.ledger)) == (1, set())


def test_the_follower_of_a_released_run_is_held_too():
    world = Flows()
    world.go("2026-11-21 12:00", HOUR)
    world.propose(MarkRestored(world.now, True))
    load = world.runs("load")[0].id
    world.propose(release(load, world.now))
    world.turn()
    world.end("load")
    assert world.runs("report")[0].id in held(world.queries())


def test_a_backfill_is_held_as_a_whole_unless_it_was_paused():
    world = BackfillWorld()
    paused = world.start("2026-10-01", "2026-10-02")[0]
    world.propose(SteerBackfill(world.now, paused, "pause", "bob"))
    running = world.start("2026-11-01", "2026-11-02", max_parallel=1)[0]
    world.settle()
    ((first, _, _),) = world.runs()
    world.propose(MarkRestored(world.now, True))
    assert held(world.queries) == [first, running]
    world.propose(release(first, world.now))
    world.end(first)
    world.settle()
    assert len(world.runs()) == 1
    world.propose(release(running, world.now))
    world.settle()
    ((second, _, _),) = world.runs("RUNNING")
    assert (warned(world.ledger), world.show(paused).state) == ({first, second}, "PAUSED")


def test_only_the_events_of_the_snapshot_are_held_and_only_until_the_hold_ends():
    world = BackfillWorld(schedule=Schedule(event="orders", overlap="allow"))
    events = [world.propose(PublishEvent(world.now, "orders", "", b"{}"))[0] for _ in range(2)]
    world.propose(MarkRestored(world.now, True))
    events.append(world.propose(PublishEvent(world.now, "orders", "", b"{}"))[0])
    for run, event in zip("abc", events, strict=True):
        world.propose(FireEvent(world.now, world.epoch, "load", 1, event, run, b"{}", "run", ""))
        world.propose(EndHold(world.now))
    assert (warned(world.ledger), held(world.queries)) == ({"a", "b"}, ["a"])


def test_the_ledger_knows_the_peers_of_the_newest_leader():
    book = Book()
    for peers in (("a:1", "b:1"), ()):
        book.do(NotePeers(1, peers))
        assert read_peers(book.ledger.database) == peers


@pytest.mark.parametrize(
    ("work", "folder", "is_admitted"),
    [
        ("kernel", "new", True),
        ("replica", "new", True),
        ("exclusive", "new", False),
        ("kernel", "f-w1", False),
    ],
)
def test_endpoints_without_a_lease_do_not_keep_a_workers_name(work, folder, is_admitted):
    book = ServiceBook(workers=1)
    (session,) = book.sessions
    if work == "kernel":
        flow = interpreter_workflow("default")
        book.do(ApplyWorkflow2(book.at, flow.name, 10, pack_definition(flow.content())))
        book.do(SubmitRun(book.at, "k", flow.name, 1, b"{}", "k", 0, book.at))
        book.start("k", 1, session)
    else:
        book.apply(replicas=1, exclusive=work == "exclusive")
        book.settle()
    assert book.live
    book.do(MarkRestored(book.at, False))
    joining = OpenWorkerSession(book.at, "w1", "i2", "m2", "b2", True, "default", 4, folder, True)
    assert isinstance(book.do(joining), Refusal)
    book.fall_silent(session)
    assert isinstance(book.do(joining), int) == is_admitted == (not book.live)
