"""Leases grow, an outage of the servers is not charged, and a late success counts."""

import pytest

from grampus.domain.cluster.lease import KEEP
from grampus.domain.run import AttemptState
from grampus.domain.workflow import PoolClaim
from grampus.ledger.pools.commands import SetPool
from grampus.ledger.runs.commands import CancelRun, GrantLeases, ReportAttempt, RetryRun
from grampus.ledger.runs.events import AttemptSucceededLate
from grampus.protocol import Sync
from grampus.scheduler.core.inputs import ResultsTaken, WorkerConnected
from tests.support.worlds.flow_world import FlowWorld, task

SUCCEEDED = AttemptState.SUCCEEDED


class Aging(FlowWorld):
    """Remembers the leases that its worker was told."""

    told = ()

    def carry_out(self, messages):
        super().carry_out(messages)
        for message in messages:
            if isinstance(message, Sync):
                self.told = message.leases

    def connect(self, **fields):
        self.pending.append(WorkerConnected(self.session, definitions=8, **fields))
        self.turn()

    def wait(self, seconds):
        for _ in range(seconds // 10):
            self.now += 10_000
            self.turn()

    def leases(self):
        return [lease for (lease,) in self.ledger.database.query("SELECT lease FROM attempt")]

    def come_back_with_results(self):
        self.fall_silent()
        self.pending.pop()
        self.connect(has_results=True)

    def succeed(self, n=1):
        answer = self.report(self.session, n, SUCCEEDED)
        late = [each.counts for each in self.events if isinstance(each, AttemptSucceededLate)]
        self.pending.append(ResultsTaken(self.session))
        self.turn()
        return answer, late


class Pooled(Aging):
    def apply(self, *tasks):
        self.do(SetPool(self.now, "db", 1, "ann"))
        super().apply(*tasks)


def test_only_the_default_lease_grows_with_the_age():
    world = Aging(task("a"), task("b", lease=30_000), task("c", lease=KEEP))
    world.connect()
    world.wait(120)
    assert world.leases() == [30_000, 30_000, KEEP]
    world.wait(3480)
    lease = world.leases()[0]
    assert 0.9 * 900_000 <= lease <= 900_000
    assert world.told == [(1, lease)]
    world.change_leader()
    assert world.scheduler.leases.lease(world.session, 1) == lease
    world.connect()
    entries = len(world.log)
    world.wait(3 * 3600)
    assert world.leases() == [1_800_000, 30_000, KEEP]
    assert len(world.log) - entries < 10
    assert world.do(GrantLeases(0, world.scheduler.epoch, ((world.session, 1, 40_000),))) == 0


@pytest.mark.parametrize(("has_new_leader", "state"), [(True, "RUNNING"), (False, "FAILED")])
def test_a_loss_without_a_leader_is_not_charged(has_new_leader, state):
    world = Aging(task("a", max_lost=0))
    world.wait(100)
    fenced = world.now
    world.now += 60_000
    if has_new_leader:
        world.change_leader()
    lost = AttemptState.LOST, fenced, -15, "fenced: no server confirmed its worker"
    world.do(ReportAttempt(world.now, world.session, 1, *lost, (), None, 0, 0))
    world.turn()
    assert world.state() == state


def test_a_late_success_counts_and_releases_nothing_twice():
    world = Pooled(task("a", pool=PoolClaim("db", 1)), task("b", "a", pool=PoolClaim("db", 1)))
    world.come_back_with_results()
    assert world.states()["a"] == "READY"
    assert world.succeed() == ("done", [True])
    assert world.succeed() == ("done", [])
    assert world.started == [("r", 0, 1), ("r", 1, 1)]
    assert world.ledger.database.value("SELECT busy FROM session") == 1
    assert world.ledger.database.value("SELECT used FROM pool") == 1
    world.end("b")
    assert world.state() == "SUCCEEDED"


def test_a_late_success_of_an_element_counts():
    world = Aging(task("a", map="{{ [1, 2] }}"))
    world.decide(total=2)
    world.come_back_with_results()
    assert world.succeed(1) == ("done", [True])
    assert [attempt for _, _, attempt in world.started] == [1, 1, 2]
    world.succeed(3)
    assert world.ledger.database.one("SELECT open, done FROM map") == (0, 2)


@pytest.mark.parametrize("decided", ["started", "failed", "retried", "cancelled"])
def test_a_success_after_a_decision_is_only_recorded(decided):
    world = Aging(task("a", max_lost=0 if decided in ("failed", "retried") else 3))
    world.come_back_with_results()
    if decided == "started":
        world.wait(10)  # The worker has not sent its result in time.
    elif decided == "retried":
        world.do(RetryRun(world.now, "r", "", "ann"))
    elif decided == "cancelled":
        world.do(CancelRun(world.now, "r", "ann"))
    assert world.succeed() == ("stale", [False])
    assert world.succeed() == ("stale", [])
    assert world.states()["a"] != "SUCCEEDED"
    assert "had succeeded" in world.queries().tasks("r")[0].attempts[0].error
