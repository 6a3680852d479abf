"""A pause ends by itself, as a resume at that moment would, and never revives another one."""

import pytest

from grampus.domain.workflow import Workflow
from grampus.ledger.airflow.commands import TakeOverSchedule
from grampus.ledger.pauses.commands import EndPause, PauseProject, PauseUntil
from grampus.ledger.pauses.queries import list_ends, schedules_of_project
from grampus.ledger.runs.commands import DeleteWorkflow, PauseSchedule, PauseWorkflow, Refusal
from grampus.scheduler.starts.pause_ends import plan_ends
from tests.support.worlds.dates_world import Dates, tick
from tests.support.worlds.waiting_world import LOAD, at

DAILY = at(2, missed="all")
END, LATER = tick("11-23 02:00"), tick("11-25 12:00")
KINDS = pytest.mark.parametrize("kind", ["schedule", "workflow"])


def flow(name, schedule=DAILY, **more):
    more["schedules" if isinstance(schedule, dict) else "schedule"] = schedule
    return Workflow(name, (LOAD,), **more)


class Pauses(Dates):
    def work(self):
        while not self.is_down and (due := plan_ends(self.queries(), self.now, self.epoch)[1]):
            self.propose(*due)
        super().work()

    def pause(self, kind="schedule", name="load", until=END, force=False):
        return self.propose(PauseUntil(self.now, kind, name, until, "ann", force))[0]

    def by_hand(self, kind, paused):
        if kind == "workflow":
            return self.do(PauseWorkflow(self.now, "load", paused))
        return self.do(PauseSchedule(self.now, "load", paused, "bob"))

    def project(self, paused, until=None):
        names = schedules_of_project(self.queries(), "shop")
        return self.do(PauseProject(self.now, "shop", names, paused, until, "ann"))

    def paused(self):
        """Returns the end of each schedule's pause."""
        return {x.workflow: x.paused_until for x in self.queries().schedules(100) if x.paused}

    def ran(self):
        return [run.tick for run in self.of("load")]

    def outage(self, until):
        self.is_down = True
        self.until(until)
        self.is_down = False
        self.lead()
        self.work()


@pytest.fixture
def world(monkeypatch):
    world = Pauses(monkeypatch)
    world.deploy(flow("load"))
    return world


@KINDS
@pytest.mark.parametrize("passing", [Pauses.until, Pauses.outage])
def test_ticks_run_from_the_end_on_even_if_the_cluster_was_down(world, kind, passing):
    world.pause(kind)
    passing(world, "11-24 12:00")
    assert world.ran() == [END, tick("11-24 02:00")]
    skipped = world.queries().ticks("load", 10, None)[-1]
    reason = "schedule paused by ann" if kind == "schedule" else "workflow load is paused"
    assert (skipped.outcome, skipped.count, skipped.reason) == ("paused", 2, reason)
    assert list_ends(world.queries(), 10) == []


def test_both_pauses_hold_their_ticks_through_an_outage_after_a_deploy(world):
    world.pause("schedule", until=tick("11-21 12:00"))
    world.pause("workflow")
    world.is_down = True
    world.deploy(flow("load", description="new"))
    world.outage("11-23 12:00")
    assert world.ran() == [END]


def test_the_end_starts_queued_runs(world):
    world.pause("workflow")
    run = world.run_for("load", "11-01 02:00")
    world.until("11-23 01:59")
    assert world.state(run) == "QUEUED"
    world.until("11-23 02:00")
    assert world.state(run) == "RUNNING"


@KINDS
def test_the_newest_decision_counts(world, kind):
    world.pause(kind)
    world.pause(kind, until=LATER)
    assert isinstance(world.propose(EndPause(END, kind, "load", END))[0], Refusal)
    assert list_ends(world.queries(), 10) == [(LATER, kind, "load")]
    world.by_hand(kind, False)
    assert list_ends(world.queries(), 10) == []
    world.pause(kind)
    world.by_hand(kind, True)
    world.until("11-26 12:00")
    assert world.ran() == []


@KINDS
def test_a_pause_without_an_end_gets_one_only_by_force(world, kind):
    world.by_hand(kind, True)
    assert "--force" in world.pause(kind).reason
    assert list_ends(world.queries(), 10) == []
    assert world.pause(kind, force=True) == "paused"
    assert list_ends(world.queries(), 10) == [(END, kind, "load")]
    assert world.pause(kind, "nothing").code == "not-found"


def test_a_schedule_that_began_paused_never_gets_an_end(world):
    world.deploy(flow("imported", at(2, paused=True)))
    assert "began paused" in world.pause(name="imported", force=True).reason
    assert world.project(True, END) == world.project(False) == ["imported"]
    assert world.paused() == {"imported": None}


def test_deploys_and_renames_keep_the_end(world):
    world.pause("schedule")
    world.pause("workflow", until=LATER)
    world.deploy(flow("load", at(3)))
    assert world.paused() == {"load": END}
    world.deploy(flow("load", {"eu": at(3), "us": at(4)}))
    world.pause(name="load/us", until=END + 1)
    world.deploy(flow("new", {"eu": at(3), "all": at(5)}, renamed_from="load"))
    assert world.paused() == {"new/eu": END, "new/all": END + 1}
    assert world.queries().workflow("new").paused_until == LATER
    world.do(PauseSchedule(world.now, "new/eu", True, "bob"))
    world.deploy(flow("new"))
    assert world.paused() == {"new": None}


def test_a_pruned_or_deleted_workflow_has_no_end(world):
    world.run_for("load", "11-01 02:00")
    world.pause("workflow")
    world.deploy(flow("other"))
    assert world.queries().workflow("load").paused
    world.pause("workflow", "other")
    world.do(DeleteWorkflow(world.now, "other"))
    assert list_ends(world.queries(), 10) == []


def test_a_project_never_shortens_or_resumes_a_pause_by_name(world):
    world.deploy(flow("load"), flow("long"), flow("short"), flow("two", {"a": at(1), "b": at(2)}))
    world.add("outside", DAILY)
    world.by_hand("schedule", True)
    world.pause(name="long", until=LATER)
    world.pause(name="short", until=END - 1)
    own = {"load": None, "long": LATER, "short": END}
    assert world.project(True, END) == list(own)
    assert world.paused() == own | {"two/a": END, "two/b": END}
    world.project(True, END - 5)
    assert world.paused() == own | {"two/a": END - 5, "two/b": END - 5}
    world.do(PauseSchedule(world.now, "two/b", True, "bob"))
    world.project(False)
    assert world.paused() == own | {"two/b": None}
    world.project(True)
    assert world.paused() == dict.fromkeys([*own, "two/a", "two/b"])


def test_a_renamed_schedule_resumes_with_its_project(world):
    world.project(True)
    world.deploy(flow("load", {"eu": at(3)}))
    assert world.paused() == {"load/eu": None}
    world.project(False)
    assert world.paused() == {}


def test_a_project_whose_schedule_is_gone_changes_nothing(world):
    command = PauseProject(world.now, "shop", ("load", "gone"), True, None, "ann")
    assert isinstance(world.propose(command)[0], Refusal)
    assert world.paused() == {}


@KINDS
def test_an_airflow_dag_keeps_the_ticks_of_its_pause(world, kind):
    world.is_down = True
    world.deploy(flow("load", airflow_rules=3))
    world.pause(kind)
    due = plan_ends(world.queries(), END, world.epoch)
    assert due == (END, [EndPause(END, kind, "load", END)])


def test_resuming_a_dag_after_a_given_run_clears_the_end(world):
    """The leader would try to end that pause again and again, and start no tick meanwhile."""
    world.is_down = True
    world.deploy(flow("load", airflow_rules=3))
    world.pause()
    version = world.queries().schedule("load").version
    assert world.do(TakeOverSchedule(world.now, "load", version, None, b"", END, True)) == "active"
    assert list_ends(world.queries(), 10) == []


@KINDS
def test_a_pause_that_ends_at_its_first_tick_skips_none(world, kind):
    world.pause(kind, until=tick("11-21 02:00"))
    world.until("11-21 12:00")
    assert world.ran() == [tick("11-21 02:00")]
