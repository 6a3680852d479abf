"""Two servers and real workers in virtual time: each fault is listed, alerts once, and clears."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from grampus.domain.cluster.worker_trouble import STOPPING
from grampus.domain.health import work_rules
from grampus.domain.workflow import Resources, Retry, Schedule, Shell, Task, Workflow
from grampus.ledger.alerts.commands import AddAlertRule, MuteAlerts
from grampus.ledger.bucket.commands import ReportBucket, SetBucket
from grampus.ledger.runs.commands import (
    ApplyWorkflow,
    CancelRun,
    DrainWorker,
    PauseRun,
    SubmitRun,
    SubmitTrial,
    pack_definition,
)
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.versions import newest
from grampus.scheduler.health.board import HealthBoard
from grampus.scheduler.health.driver import HealthDriver
from grampus.scheduler.trusted_clock import TrustedClock
from grampus.scheduler.workers.connections import WorkerConnections
from tests.support.simulators.node.leadership import SimReads
from tests.support.simulators.node.processes import NODE_PORT, simulated
from tests.support.simulators.node.worker_fleet import SERVERS, WorkerFleet
from tests.support.simulators.world.world import current

DELAY_MS = 30_000


class Fleet(WorkerFleet):
    durations = ((0.1,),)

    def start(self, version):
        self.disk.program_version, self.boards = version, []
        self.db = self.disk.ledger.database
        for number, name in enumerate(SERVERS):
            self._start_server(name, NODE_PORT + number)
        for name, server in self.servers.items():
            self._add_health(name, server)
        self._start_worker("w1")
        self.after(5)
        self.do(AddAlertRule, ("worker",), "*", "team", "ann")

    def _add_health(self, name, server):
        queries = RunQueries(self.db, GraphCache())
        board = HealthBoard(name, queries, TrustedClock(self.world))
        for each in self.servers.values():  # They share a ledger, and only its writer gets events.
            each._log.subscribe(board.on_commit)
        self.boards.append(board)
        parts = server.proposer, SimReads(queries), self.world, server._workers, board, DELAY_MS
        usual = server._leadership._make_services
        server._leadership._make_services = lambda: [*usual(), HealthDriver(*parts)]

    def do(self, command, *fields):
        self._send(lambda: command(self.world.now(), *fields), lambda: None)
        self.world.run(self.world.time + 1)

    def publish(self, task, **options):
        self.do(ApplyWorkflow, "w", pack_definition(Workflow("w", (task,), **options).content()))

    def submit(self, **options):
        retry = Retry(max=9, delay=0)  # Simulated attempts fail at random.
        self.publish(Task("t", Shell("true"), retry=retry, **options))
        self.do(SubmitRun, "r", "w", 1, b"{}", "r", 0, self.world.now())

    def terminate_worker(self):
        worker = self.workers["w1"]
        worker.loop.start_task(worker.stop(1_000))
        self.after(3)
        self.kill_worker()

    def kill_worker(self):
        self.world.kill(self.workers.pop("w1").loop)

    def after(self, seconds):
        """Returns the kinds and subjects on the leader's list."""
        self.world.run(self.world.time + seconds)
        return [(c.kind, c.subject) for board in self.boards for c in board.decided or ()]

    def survives_a_failover(self):
        listed, alerts = self.boards[0].conditions(), self.alerts()
        self.election.replace_leader()
        for _ in range(12):
            self.after(5)
            assert [board.conditions() for board in self.boards] == [listed, listed]
        return self.alerts() == alerts

    def alerts(self):
        return [text for (text,) in self.db.query("SELECT text FROM alert ORDER BY revision")]


@pytest.fixture
def fleet(tmp_path, request):
    fleet = Fleet(1, tmp_path)
    with simulated(fleet.world, lambda: fleet.machines[current().name], fleet.invariants):
        try:
            fleet.start(getattr(request, "param", newest()))
            yield fleet
        finally:
            fleet.world.close()


@pytest.fixture
def reported(monkeypatch):
    """Fields that replace those of the loads which workers send."""
    fields, on_load = {}, WorkerConnections._on_load

    def changed(self, session, load):
        on_load(self, session, replace(load, **fields))

    monkeypatch.setattr(WorkerConnections, "_on_load", changed)
    return fields


def test_a_stopped_worker_is_missed_once_work_waits(fleet):
    fleet.terminate_worker()
    assert fleet.after(40) == []
    fleet.submit()
    assert (fleet.after(20), fleet.alerts()) == ([("no_worker", "default")], [])
    fleet.after(35)
    [alert] = fleet.alerts()
    assert "Start w1 again" in alert
    assert fleet.survives_a_failover()
    fleet._start_worker("w1")
    assert fleet.after(15) == fleet.boards[0].conditions() == fleet.boards[1].conditions() == []
    assert fleet.db.value("SELECT state FROM run") == "SUCCEEDED"
    fleet.after(35)
    assert fleet.alerts() == [alert, f"resolved: {alert.partition('. ')[0]}"]


def test_a_drained_worker_raises_nothing(fleet, reported):
    fleet.do(DrainWorker, "w1", True, "ann")
    reported["trouble"] = "full"
    fleet.submit()
    assert fleet.after(30) == []
    fleet.kill_worker()
    assert fleet.after(30) == []
    fleet.do(DrainWorker, "w1", False, "ann")
    assert fleet.after(10) == [("worker_unreachable", "w1"), ("no_worker", "default")]


def test_work_does_not_wait_forever_for_a_drained_worker(fleet, monkeypatch):
    monkeypatch.setattr(work_rules, "PLANNED_MS", 60_000)
    fleet.do(DrainWorker, "w1", True, "ann")
    fleet.submit()
    assert fleet.after(55) == []
    assert fleet.after(15) == [("no_worker", "default")]
    assert "grampus worker undrain w1" in fleet.boards[0].conditions()[0].remedy
    fleet.do(DrainWorker, "w1", False, "ann")
    assert fleet.after(10) == []


@pytest.mark.parametrize(
    "sign",
    [
        "worker_size VALUES ('spot', x'7b7d', 0)",
        "join_token VALUES ('t', '', 'worker', '', 0, 1 << 60, NULL, '', '', 1)",
    ],
)
def test_a_group_that_scales_from_zero_gets_time(fleet, sign, monkeypatch):
    monkeypatch.setattr(work_rules, "PLANNED_MS", 60_000)
    fleet.db.execute(f"INSERT INTO {sign}")
    fleet.submit(group="spot")
    assert fleet.after(55) == []
    assert fleet.after(15) == [("no_worker", "spot")]


@pytest.mark.parametrize(
    "needs", [{"resources": Resources(gpu=1_000)}, {"nodes": 2}, {"slots": 99}]
)
def test_work_that_suits_no_worker(fleet, needs):
    fleet.submit(**needs)
    assert fleet.after(25) == [("no_worker", "default")]
    assert "too few workers" in fleet.boards[0].conditions()[0].cause
    fleet.do(CancelRun, "r", "ann")
    assert fleet.after(6) == []


def test_booked_work_that_waits_for_a_busy_worker_raises_nothing(fleet):
    fleet.machines["w1"].durations = (1e9,)
    fleet.submit(resources=Resources(cpu=1), slots=fleet.db.value("SELECT slots FROM session"))
    fleet.do(SubmitRun, "next", "w", 1, b"{}", "next", 0, fleet.world.now())
    assert fleet.after(20) == []
    assert fleet.db.value("SELECT count(*) FROM run WHERE state = 'RUNNING'") == 2
    assert fleet.db.value("SELECT count(*) FROM attempt WHERE ended IS NULL") == 1


def test_trials_and_paused_runs_miss_no_worker(fleet):
    trial = pack_definition(Workflow("x", (Task("t", Shell("true"), group="typo"),)).content())
    fleet.do(SubmitTrial, "trial", "x", 1, trial, b"{}", "trial", 0, fleet.world.now())
    assert fleet.after(20) == []
    assert fleet.db.value("SELECT state FROM run") == "RUNNING"
    fleet.submit(group="typo")
    assert fleet.after(20) == [("no_worker", "typo")]
    fleet.do(PauseRun, "r", "ann")
    assert fleet.after(6) == []


def test_a_hung_run_makes_a_schedule_skip_ticks(fleet):
    fleet.machines["w1"].durations = (1e9,)
    fleet.publish(Task("t", Shell("true")), schedule=Schedule(every=4_000))
    fleet.do(MuteAlerts, "w", fleet.world.now() + 60_000, "ann")  # It only delays the alert.
    assert fleet.after(25) == [("skipped_ticks", "w")]
    fleet.after(42)
    run = fleet.db.value("SELECT id FROM run")
    [alert] = fleet.alerts()
    assert run in alert
    assert fleet.survives_a_failover()
    fleet.machines["w1"].durations = (0.1,)
    fleet.do(CancelRun, run, "ann")
    fleet.do(MuteAlerts, "w", fleet.world.now() + 48_000, "ann")
    assert fleet.after(20) == fleet.after(35) == []
    assert fleet.db.value("SELECT count(*) FROM run WHERE state = 'SUCCEEDED'")
    assert [text[:8] for text in fleet.alerts()[1:]] == ["resolved"]


def test_a_bucket_outage_alerts_once_while_small_work_carries_on(fleet):
    fleet.do(SetBucket, "s3://team")
    for server in SERVERS:
        fleet.do(ReportBucket, server, "it responded with 503", False)
    fleet.submit()
    assert fleet.after(20) == [("bucket", "")]
    assert fleet.db.value("SELECT state FROM run") == "SUCCEEDED"
    assert fleet.survives_a_failover()
    fleet.do(ReportBucket, SERVERS[0], "", False)
    assert fleet.after(45) == []
    assert [text.startswith("resolved") for text in fleet.alerts()] == [False, True]


def test_a_worker_reports_its_disk_before_it_is_full(fleet, reported):
    reported["short_of"] = 3 << 30
    assert fleet.after(55) == [("worker_low_disk", "w1")]
    [alert] = fleet.alerts()
    assert "less than 3 GiB" in alert
    assert fleet.survives_a_failover()
    reported.clear()
    assert fleet.after(55) == []


def test_a_troubled_worker_has_not_recovered_by_vanishing(fleet, reported):
    reported["trouble"] = STOPPING
    assert fleet.after(20) == []
    reported["trouble"] = "full"
    assert fleet.after(25) == [("worker_troubled", "w1")]
    assert len(fleet.alerts()) == 1
    fleet.kill_worker()
    assert fleet.after(55) == [("worker_troubled", "w1"), ("worker_unreachable", "w1")]
    assert fleet.survives_a_failover()
    reported.clear()
    fleet._start_worker("w1")
    assert fleet.after(55) == []
    assert [text.startswith("resolved") for text in fleet.alerts()] == [False, False, True, True]


@pytest.mark.parametrize(
    "reason",
    [
        "INSERT INTO ephemeral_worker VALUES ('w1')",
        "INSERT OR REPLACE INTO meta VALUES ('members', 'a cluster that has no key for it')",
    ],
)
def test_an_ephemeral_or_removed_worker_is_not_missed(fleet, reason):
    fleet.kill_worker()
    assert fleet.after(25) == [("worker_unreachable", "w1")]
    fleet.db.execute(reason)
    assert fleet.after(6) == []
