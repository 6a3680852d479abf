"""Elements of a `map` that wait for something, each by itself."""

from __future__ import annotations

import json

from grampus.domain.flow.elements import element_index
from grampus.domain.run import AttemptState
from grampus.domain.workflow import Shell, Task, Wait, Workflow
from grampus.ledger.commands import RaiseVersion
from grampus.ledger.runs import commands as c
from grampus.ledger.runs.flow_commands import (
    AddItems,
    CancelTask,
    CollectMap,
    DecideTasks,
    DecideWaits,
    Decision,
    ExpireLooks,
    MarkBatches,
)
from grampus.ledger.runs.queries.work.looks import look_times
from grampus.ledger.runs.queries.work.waits import wait_times
from grampus.ledger.versions import newest
from grampus.scheduler.core.waiting_reasons.explain import explain
from grampus.scheduler.work.wait_driver import look
from tests.support.worlds.world import World

MINUTE, HOUR = 60_000, 3_600_000


class Lists(World):
    """The run `r` of a workflow whose first task has a literal `map`."""

    def __init__(self, *tasks):
        super().__init__()
        self.propose(RaiseVersion(0, newest()))
        packed = c.pack_definition(Workflow("w", tasks).content())
        self.propose(c.ApplyWorkflow2(self.now, "w", newest(), packed))
        self.propose(c.SubmitRun(self.now, "r", "w", 1, b"{}", "x", 0, self.now))
        self.list_items(tasks[0].map)

    def list_items(self, items):
        ((*key,),) = self.rows("SELECT run, idx, opened FROM work")
        epoch = self.scheduler.epoch
        pieces = ((len(items), json.dumps(items).encode()),)
        self.propose(AddItems(self.now, epoch, *key, 0, pieces))
        self.propose(DecideTasks(self.now, epoch, (Decision(*key, "go", total=len(items)),)))
        self.turn()

    def rows(self, sql):
        return list(self.ledger.database.query(sql))

    def states(self, table):
        return [state for (state,) in self.rows(f"SELECT state FROM {table} ORDER BY idx")]

    def end(self, number, exit):
        (key,) = [k for k, each in self.attempts.items() if each.index == element_index(0, number)]
        self.report(*key, AttemptState.FAILED if exit else AttemptState.SUCCEEDED, exit)
        self.turn()

    def wait(self, ms):
        self.now += ms
        self.turn()


def polling(**options):
    each = Task("each", Wait(file="/in/{{ item }}"), map=["a", "b"], timeout=HOUR, **options)
    return Lists(each, Task("load", Shell("load"), after=("each",)))


def test_each_element_looks_again_by_itself_also_in_a_paused_run():
    world = polling()
    world.end(0, 0)
    world.end(1, 75)
    assert world.states("element") == ["SUCCEEDED", "RETRYING"]
    found = explain(world.scheduler, world.queries().run_status("r", None), world.now)
    assert "each.1: not yet" in str(found)
    world.propose(c.PauseRun(world.now, "r", "ann"))
    world.wait(MINUTE)
    world.end(1, 0)
    assert world.rows("SELECT kind FROM work") == [("collect",)]
    assert world.rows("SELECT count(*) FROM attempt") == [(2,)]
    assert not world.rows("SELECT * FROM look")


def test_an_optional_list_of_waits_that_gives_up_skips_what_needs_it():
    world = polling(optional=True)
    world.end(0, 75)
    world.end(1, 75)
    world.now += HOUR
    over = look_times(world.queries(), world.now, 10).over
    assert world.propose(ExpireLooks(world.now, world.scheduler.epoch, over)) == [[True, False]]
    assert world.states("element") == ["TIMED_OUT", "SKIPPED"]
    assert world.states("task_run") == ["SKIPPED", "SKIPPED"]
    assert world.rows("SELECT state FROM run") == [("SUCCEEDED",)]


def test_an_element_of_a_cancelled_task_does_not_look_again():
    world = polling()
    world.end(0, 75)
    world.propose(CancelTask(world.now, "r", "each", "ann"))
    world.end(1, 75)
    assert world.states("element") == ["CANCELLED", "CANCELLED"]
    assert not world.rows("SELECT * FROM look")


def test_each_element_waits_until_its_own_time():
    times = ["1970-01-01T00:00:00Z", "2200-01-01T00:00:00Z"]
    world = Lists(Task("each", Wait(until="{{ item }}"), map=times, timeout=HOUR))

    def decide():
        due = wait_times(world.queries(), world.now, 10).due
        decisions = tuple(look(wait, world.now) for wait in due)
        world.propose(DecideWaits(world.now, world.scheduler.epoch, decisions))

    decide()
    assert world.states("element") == ["SUCCEEDED", "WAITING"]
    found = explain(world.scheduler, world.queries().run_status("r", None), world.now)
    assert "each.1 waits until 2200" in str(found)
    world.wait(HOUR)
    decide()
    assert world.states("element") == ["SUCCEEDED", "TIMED_OUT"]
    assert world.states("task_run") == ["FAILED"]


def collect(world):
    """Ends the map, and returns the warnings of its run."""
    ((*key,),) = world.rows("SELECT run, idx, opened FROM work")
    world.propose(CollectMap(world.now, world.scheduler.epoch, *key, None, ""))
    assert world.rows("SELECT state FROM run") == [("SUCCEEDED",)]
    return [text for (text,) in world.rows("SELECT text FROM run_warning")]


def test_tolerated_failures_warn_until_they_are_repaired():
    world = Lists(Task("each", Shell("x"), map=[1, 2, 3], max_failed=2))
    for number, exit in enumerate([1, 0, 1]):
        world.end(number, exit)
    text = "as `max_failed` allows, {} of 3 elements failed, and left null in its result: {}"
    assert collect(world) == [text.format(2, "each.0, each.2")]
    for number, left in [(0, [text.format(1, "each.2")]), (2, [])]:
        world.propose(c.RetryRun(world.now, "r", f"each.{number}", "ann"))
        world.list_items([1, 2, 3])
        world.end(number, 0)
        if left:
            world.end(2, 1)
        assert collect(world) == left


def test_max_failed_never_covers_a_whole_batch():
    world = Lists(Task("each", Shell("x"), map=[1, 2], max_failed=5, batch=3))
    world.end(0, 0)
    world.end(1, 1)
    ((state, reason),) = world.rows("SELECT state, reason FROM task_run")
    assert (state, reason.partition(":")[0]) == ("FAILED", "1 of 2 batches failed")


def test_batches_with_failed_elements_are_marked_only_while_they_are_collected():
    world = Lists(Task("each", Shell("x"), map=[1, 2, 3], max_failed=5, batch=3))
    for number in range(3):
        world.end(number, 0)
    ((*key,),) = world.rows("SELECT run, idx, opened FROM work")
    head = world.now, world.scheduler.epoch, *key
    world.propose(MarkBatches(*head, b"\0\1\1", ("element 4: bad",), "two failed"))
    assert collect(world) == ["two failed"]
    world.propose(MarkBatches(*head, b"\1\1\1", (), "late"))
    assert world.rows("SELECT state, reason FROM element ORDER BY idx") == [
        ("SUCCEEDED", ""),
        ("FAILED", "element 4: bad"),
        ("FAILED", "an element failed: see its log"),
    ]
    assert world.rows("SELECT done, failed FROM map") == [(1, 2)]
