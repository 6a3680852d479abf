"""A try of an Airflow task goes on in further attempts, which occupy only what Airflow counts."""

import pytest

from grampus.domain.airflow.requests import HandOver, ReadStates
from grampus.domain.airflow.waiting import lasting_waiters, max_waiters
from grampus.domain.run import AttemptState
from grampus.domain.workflow import Length, PoolClaim, Retry
from grampus.ledger.airflow.commands import HandOverTry
from grampus.ledger.airflow.queries import read_position, read_states
from grampus.ledger.elastic.demand import read_demand
from grampus.ledger.runs import commands as c
from grampus.ledger.runs.apply.hand_overs import KEPT_ATTEMPTS, MAX_CRASHES
from grampus.ledger.runs.flow_commands import CancelTask, EndCleanup
from grampus.scheduler.core.scheduler import Scheduler
from grampus.scheduler.core.waiting_reasons.explain import explain
from tests.unit.ledger.test_ledger_airflow import HOUR, Dag, task

POOL = PoolClaim("db", 5)


def waiting(name, count=None, **options):
    expand = None if count is None else Length("number", number=count)
    return task(name, settings={"frees_slots": True}, decides=True, expand=expand, **options)


class Waits(Dag):
    def __init__(self, *tasks, **options):
        super().__init__(*tasks, airflow_rules=3, **options)

    def send(self, name, phase, **more):
        asked = HandOver(phase, phase and f"next: {phase}", **more)
        self.do(HandOverTry, "r", name, self.live[name].attempt, asked)

    def stop(self, name, state="FAILED", exit=75):
        live = self.live[name]
        del self.attempts[live.session, live.n]
        state = AttemptState(state)
        self.do(c.ReportAttempt, live.session, live.n, state, self.now, exit, "", (), None, 0, 0)

    def hand_over(self, name, phase="trigger", **more):
        self.send(name, phase, **more)
        self.stop(name)

    def position(self, name):
        return read_position(self.queries(), "r", self.graph.find(name))

    def wait(self, ms):
        self.now += ms
        self.turn()

    def explained(self):
        return str(explain(self.scheduler, self.queries().run_status("r", None), self.now))

    @property
    def used(self):
        """The slots, and the places in the pool."""
        return self.db.one("SELECT busy, used FROM session, pool WHERE ended IS NULL")


@pytest.mark.parametrize("poll", [None, 60_000])
def test_a_deferred_task_frees_its_slot_and_pool_and_needs_them_to_resume(poll):
    dag = Waits(waiting("a", pool=POOL, poll=poll), waiting("b", pool=POOL), max_active_tasks=1)
    dag.hand_over("a")
    assert (dag.states(), dag.used, set(dag.live)) == ("deferred running", (1, 5), {"a", "b"})
    dag.hand_over("a", "resume")
    assert dag.states() == "scheduled running"
    dag.end("b")
    assert (dag.position("a").phase, dag.used) == ("resume", (1, 5))
    dag.send("a", "")
    dag.end("a")
    assert (dag.run.state, dag.used) == ("SUCCEEDED", (0, 0))
    assert [each.tries for each in read_states(dag.queries(), ReadStates("r"))] == [1, 1]
    assert not dag.db.one("SELECT 1 FROM airflow_wait")


@pytest.mark.parametrize("crowd", [1, 32])
@pytest.mark.parametrize(
    ("held", "limit"), [("pool", {"pool": POOL}), ("limits", {"max_per_dag": 1})]
)
def test_nothing_takes_the_places_that_a_deferred_task_holds(held, limit, crowd):
    dag = Waits(waiting("a", 3, **limit), waiting("sensor", crowd, slots=0, max_parallel=crowd))
    dag.wait(1)
    dag.hand_over("a.0", holds=(held,))
    dag.end("sensor.0")
    assert dag.states("a") == "deferred scheduled scheduled"
    dag.hand_over("a.0", "resume", holds=(held,))
    assert dag.states("a") == "running scheduled scheduled"


@pytest.mark.parametrize("phase", ["start", "trigger", "resume"])
@pytest.mark.parametrize("end", [("LOST", None), ("CANCELLED", -15), ("FAILED", -9)])
def test_losing_an_attempt_uses_a_try_only_while_the_operator_runs(phase, end):
    dag = Waits(waiting("a", retry=Retry(1, 0)))
    dag.send("a", phase)
    for _ in range(2):
        dag.stop("a", *end)
        dag.wait(10_000)
        assert (dag.position("a").phase, dag.position("a").try_number) == (phase, 1)
    dag.send("a", "")
    dag.stop("a", *end)
    found = dag.position("a")
    assert (found.phase, found.try_number, bool(found.killed), dag.used) == ("", 2, True, (1, 0))
    dag.hand_over("a")
    assert not dag.position("a").killed


def test_a_trigger_that_always_crashes_fails_its_try():
    dag = Waits(waiting("a"))
    dag.hand_over("a")
    for crashes in range(MAX_CRASHES + 1):
        dag.stop("a", exit=-11)
        assert bool(dag.live) == (crashes == 0)
        dag.wait(60_000)
    assert dag.run.state == "FAILED"


@pytest.mark.parametrize(("name", "count"), [("a", None), ("a.0", 1)])
@pytest.mark.parametrize("has_process", [False, True])
def test_a_cancelled_task_does_not_go_on(name, count, has_process):
    dag = Waits(waiting("a", count, pool=POOL))
    dag.hand_over(name, due=0 if has_process else HOUR)
    dag.propose(CancelTask(dag.now, "r", "a", "ada"))
    assert dag.states() != "deferred"
    if has_process:
        dag.stop(name)
    assert (dag.db.value("SELECT state FROM task_run"), dag.used) == ("CANCELLED", (0, 0))
    assert not dag.db.one("SELECT 1 FROM airflow_wait")


@pytest.mark.parametrize(("name", "count"), [("a", None), ("a.0", 1)])
@pytest.mark.parametrize("trigger", ["pauses", "starts", "cleans up", "is a timer"])
def test_a_cancel_that_the_trigger_has_missed_gives_a_warning(name, count, trigger):
    dag, has_process = Waits(waiting("a", count)), trigger in ("starts", "cleans up")
    more = {"is_timer": True} if trigger == "is a timer" else {}
    dag.hand_over(name, due=0 if has_process else HOUR, **more)
    dag.propose(CancelTask(dag.now, "r", "a", "ada"))
    if trigger == "cleans up":
        dag.propose(HandOverTry(dag.now, "r", name, 2, HandOver("")))
    if has_process:
        dag.stop(name, "CANCELLED", -15)
    assert dag.db.value("SELECT count(*) FROM run_warning") == (trigger in ("pauses", "starts"))


def test_a_deferred_teardown_sees_only_a_cancel_that_ends_it():
    dag = Waits(waiting("a", role="teardown"))
    dag.hand_over("a")
    dag.propose(c.CancelRun(dag.now, "r", "ada"))
    assert dag.states() == "deferred"
    dag.propose(EndCleanup(dag.now, "r", "ada"))
    assert dag.states() != "deferred"


def test_a_timer_has_no_process_and_many_turns_leave_few_rows():
    dag = Waits(waiting("a"))
    for _ in range(3 * KEPT_ATTEMPTS):
        dag.hand_over("a", due=dag.now + 1000)
        assert "a waits without a process: next: trigger" in dag.explained()
        dag.wait(1000)
    assert dag.db.one("SELECT min(attempt), count(*) FROM attempt") == (1, 2 * KEPT_ATTEMPTS + 1)
    (late,) = dag.propose(HandOverTry(dag.now, "r", "a", 1, HandOver("")))
    assert late.code == "conflict"


def test_sensors_beyond_the_lasting_places_take_turns_whatever_their_priority():
    dag = Waits(waiting("many", 40, slots=0, priority=5, max_parallel=40), waiting("last", slots=0))
    assert (len(dag.live), dag.used) == (32, (0, 0))
    assert "already runs 32 sensors and triggers" in dag.explained()
    seen = set(dag.live)
    for _ in range(2):
        crowded = [name for name in dag.live if dag.position(name).is_crowded]
        assert len(crowded) == 8
        dag.wait(1)
        for name in crowded:
            dag.hand_over(name, "start")
        seen.update(dag.live)
    assert len(seen) == 41


@pytest.mark.parametrize(("gib", "most", "lasting"), [(0, 32, 24), (16, 204, 153), (512, 320, 240)])
def test_a_workers_memory_bounds_its_waiting_tasks(gib, most, lasting):
    assert (max_waiters(4, gib << 30), lasting_waiters(4, gib << 30)) == (most, lasting)


def test_a_try_sees_what_the_one_before_has_saved():
    dag = Waits(waiting("a", poll=60_000, retry=Retry(1, 0)))
    dag.end("a", "later", saved="first look", due=1)
    assert not dag.position("a").saved_before
    dag.stop("a", "LOST", None)
    assert (dag.position("a").saved, dag.position("a").saved_before) == ("", "first look")


@pytest.mark.parametrize("limit", [None, 10])
def test_tasks_without_a_slot_pass_those_that_wait_for_one(limit):
    dag = Waits(
        waiting("a", priority=2), waiting("work", 12, priority=1), waiting("sensor", slots=0),
        max_active_tasks=limit,
    )  # fmt: skip
    dag.hand_over("a")
    assert ({"a", "sensor"} <= set(dag.live), dag.used) == (True, (8, 0))
    assert read_demand(dag.queries(), dag.now)["default"].slots == 12


def test_a_new_leader_counts_the_same():
    dag = Waits(waiting("a", pool=POOL), waiting("b", pool=POOL), max_active_tasks=1)
    dag.hand_over("a")
    dag.hand_over("b", due=HOUR)
    (epoch,) = dag.propose(c.BeginLeadership(dag.now, "n2", 2))
    dag.scheduler = Scheduler(epoch)
    dag.pending = [dag.loader.load_state()]
    dag.turn()
    assert (dag.scheduler.workers[dag.session].waiters, dag.scheduler.pools.used) == (1, {})
    ready = dag.scheduler.queue.find("r", 1)
    assert (ready.slots, ready.claims) == (0, ())
