"""What runs after an outage, for each combination of `missed` and `overlap`."""

import pytest

from grampus.domain.workflow import Schedule, Shell, Task, Workflow
from grampus.ledger import versions
from grampus.ledger.commands import RaiseVersion
from grampus.ledger.runs.commands import ApplyWorkflow, CancelRun, pack_definition
from tests.unit.scheduler.test_scheduler_core_triggers import START, Office

OVERLAPS = ["skip", "queue", "latest", "cancel_old", "allow"]


class Outage(Office):
    """Times are in intervals of the schedule, so tick 3 is due at 3."""

    def __init__(self, missed, overlap, seconds=600):
        super().__init__()
        self.do(RaiseVersion(START, versions.newest()))
        self.interval, self.db = seconds * 1000, self.ledger.database
        schedule = Schedule(every=self.interval, missed=missed, overlap=overlap)
        workflow = Workflow("w", (Task("a", Shell("true")),), (), schedule)
        self.do(ApplyWorkflow(START, "w", pack_definition(workflow.content())))
        self.go()
        #: The ticks whose runs got to their end, and how many runs were active at most.
        self.done, self.most = [], 0

    def jump(self, time):
        self.go(START + round(time * self.interval))

    def work(self, until, takes):
        while self.now < START + until * self.interval:
            self.go(self.now + self.interval // 10)
            sql = "SELECT id, tick, started FROM run WHERE state = 'RUNNING' ORDER BY seq"
            active = list(self.db.query(sql))
            self.most = max(self.most, len(active))
            for run, tick, started in active:
                if self.now - started >= takes * self.interval:
                    self.do(CancelRun(self.now, run, "done"))  # The shortest way to end a run.
                    self.done.append((tick - START) // self.interval)

    def queued(self):
        return self.db.value("SELECT count(*) FROM run WHERE state = 'QUEUED'")


@pytest.mark.parametrize("was_running", [False, True])
@pytest.mark.parametrize("overlap", OVERLAPS)
@pytest.mark.parametrize(("missed", "first"), [("all", 2), ("latest", 8), ("none", 9)])
def test_the_ticks_that_missed_asks_for_run_in_order(missed, first, overlap, was_running):
    outage = Outage(missed, overlap)
    outage.work(until=1.1 if was_running else 1.8, takes=0.6)
    outage.jump(8.2)
    outage.work(until=22.9, takes=0.6)
    is_cancelled = was_running and (missed, overlap) == ("latest", "cancel_old")
    assert outage.done == [*([] if is_cancelled else [1]), *range(first, 23)]
    if overlap != "allow":
        assert outage.most == 1
    elif missed == "all":
        assert outage.most == 7 + was_running
    assert outage.queries.ticks("w", 1)[0].reason == ""
    assert not outage.db.value("SELECT count(*) FROM run_warning")


@pytest.mark.parametrize("ticks", [2, 8])
@pytest.mark.parametrize("overlap", OVERLAPS)
@pytest.mark.parametrize("missed", ["all", "latest", "none"])
def test_the_newest_of_frequent_ticks_always_runs(missed, overlap, ticks):
    outage = Outage(missed, overlap, seconds=20)
    outage.jump(ticks)
    outage.work(until=ticks + 0.9, takes=0.1)
    assert outage.done[-1] == ticks
    if missed == "all":
        assert outage.done == list(range(1, ticks + 1))


def test_the_latest_frequent_tick_waits_for_the_run_that_the_outage_interrupted():
    outage = Outage("latest", "skip", seconds=20)
    outage.jump(1)
    outage.jump(8)
    outage.work(until=8.9, takes=0.1)
    assert outage.done == [1, 8]


@pytest.mark.parametrize("overlap", ["skip", "latest", "cancel_old"])
@pytest.mark.parametrize("hangs", [False, True])
def test_overlap_applies_again_if_the_queue_would_never_end(overlap, hangs):
    outage = Outage("all", overlap)
    outage.jump(4.2)
    outage.work(until=8, takes=0.8 if hangs else 1.5)
    outage.work(until=30, takes=99 if hangs else 1.5)
    assert outage.done[:4] == [1, 2, 3, 4]
    assert outage.queued() <= (8 if hangs and overlap == "skip" else 1)


def test_the_workflows_own_overlap_drops_no_missed_tick():
    outage = Outage("all", "allow")
    schedule = Schedule(every=600_000, missed="all", overlap="allow")
    tasks = (Task("a", Shell("true")),)
    workflow = Workflow("w", tasks, (), schedule, max_active_runs=2, overlap="skip")
    outage.do(ApplyWorkflow(START, "w", pack_definition(workflow.content())))
    outage.jump(5.2)
    outage.work(until=7.9, takes=0.5)
    assert (outage.done, outage.most) == ([1, 2, 3, 4, 5, 6, 7], 2)


def test_ticks_beyond_the_limit_give_a_warning():
    outage = Outage("all", "skip")
    outage.jump(103)
    ((text,),) = outage.db.query("SELECT text FROM run_warning")
    assert "3 before this one got no run" in text
