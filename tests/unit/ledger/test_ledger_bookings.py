"""Booked tasks in the ledger: starts, preemption, more memory, outcomes, checkpoints and gangs."""

import math

import pytest

from grampus.domain.run import AttemptState, Value
from grampus.domain.training.gang_files import UNMATCHED
from grampus.domain.training.outcome import KeptFiles, MetricSummary, Summary, Usage
from grampus.domain.workflow import PoolClaim, Resources, Retry, Shell, Task, Workflow
from grampus.ledger.bookings.commands import Placed, Preempt, ReportAttempt2, StartBooked
from grampus.ledger.bookings.queries import read_membership, tasks_and_members
from grampus.ledger.pools.commands import SetPool
from grampus.ledger.runs.commands import (
    ApplyWorkflow2,
    CancelRun,
    DeclareLost,
    DeleteRun,
    EndWorkerSession,
    OpenWorkerSession,
    RetryRun,
    SubmitRun,
    pack_definition,
)
from grampus.ledger.runs.events import AttemptStarted, AttemptStopping, TaskReady
from grampus.ledger.runs.flow_commands import CancelTask, SetTask
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.work.tracking import files_of_attempt
from grampus.protocol import Report
from grampus.scheduler.state_loader import StateLoader
from grampus.scheduler.workers.gang_warnings import GangWarnings
from tests.support.worlds.runs_book import Book, refused

SUCCEEDED, FAILED, TIMED_OUT, CANCELLED, LOST = (
    AttemptState[name] for name in ("SUCCEEDED", "FAILED", "TIMED_OUT", "CANCELLED", "LOST")
)
GIB = 2**30


class Jobs(Book):
    """Three workers, and a run `r` whose first task is `train`."""

    def __init__(self, *others, **options):
        super().__init__()
        self.do(SetPool(0, "db", 1, "admin"))
        self.sessions = [
            self.do(OpenWorkerSession(0, name, name, "m", "b", True, "default", 4, leased=True))
            for name in ("a", "b", "c")
        ]
        self.train = Task("train", Shell("true"), **options)
        content = Workflow("w", (self.train, *others)).content()
        self.do(ApplyWorkflow2(0, "w", 8, pack_definition(content)))
        self.now = 10
        self.submit("r")

    def submit(self, run):
        self.do(SubmitRun(5, run, "w", 2, b"{}", run, 0, 5))

    def book(self, *members, run="r", folder="f"):
        """Starts the next attempt, by default on the first workers."""
        self.now += 100_000
        members = members or [
            Placed(session, (), f"10.0.0.{session}", folder)
            for session in self.sessions[: self.train.nodes]
        ]
        attempt = len(self.queries.task(run, "train").attempts) + 1
        answer = self.do(StartBooked(self.now, self.epoch, run, 0, attempt, tuple(members)))
        if isinstance(answer, list):
            self.live = self.of(AttemptStarted)
        return answer

    def finish(self, rank, state, error="", output=None, ago=0, **more):
        self.now += 10
        started, exit = self.live[rank], int(state != SUCCEEDED)
        return self.do(
            ReportAttempt2(
                self.now, started.session, started.n, state, self.now - ago, exit, error, (),
                output, 0, 0, **more,
            )
        )  # fmt: skip

    def preempt(self, rank=0, for_whom="x/big"):
        started = self.live[rank]
        return self.do(Preempt(self.now, self.epoch, started.session, started.n, for_whom))

    def of(self, kind):
        return [event for event in self.events if isinstance(event, kind)]

    def membership(self, rank=0):
        each, graph = self.live[rank], self.queries.graph("w", 2)
        return read_membership(self.ledger.database, graph, "r", each.index, each.session, each.n)

    def loaded(self):
        return StateLoader(self.ledger.database, GraphCache()).load_state()

    @property
    def view(self):
        return self.queries.task("r", "train")

    @property
    def counts(self):
        return self.ledger.database.one("SELECT failures, lost FROM task_run WHERE idx = 0")


def value(text):
    return Value("json", text.encode(), None, len(text))


def test_a_booked_task_needs_a_booking():
    jobs = Jobs(resources=Resources(memory=GIB))
    assert "needs a booking" in refused(jobs.start("r"), "not-due")
    assert jobs.book() == [1]
    assert jobs.live[0].booking.memory == GIB
    assert jobs.loaded().live[0].booking == jobs.live[0].booking


def test_shares_of_a_gpu_add_up_to_one():
    jobs = Jobs(resources=Resources(gpu=400))
    first = Placed(jobs.sessions[0], ("GPU-1",))
    for run in ("s", "t"):
        jobs.submit(run)
    assert "needs 1 different GPUs" in refused(jobs.book(), "no-slot")
    assert (jobs.book(first, run="s"), jobs.book(first)) == ([1], [2])
    assert "GPU-1 of a is in use" in refused(jobs.book(first, run="t"), "no-slot")
    jobs.finish(0, SUCCEEDED)
    assert jobs.book(first, run="t") == [3]


@pytest.mark.parametrize("state", [SUCCEEDED, FAILED, TIMED_OUT, CANCELLED])
def test_a_preempted_attempt_is_cancelled_and_not_charged(state):
    jobs = Jobs(preemptible=60_000)
    jobs.book()
    assert jobs.preempt() is True
    assert [event.notice for event in jobs.of(AttemptStopping)] == [True]
    assert (jobs.preempt(), jobs.events) == (False, [])
    assert jobs.loaded().live[0].notice
    jobs.finish(0, state, output=value("1"))
    [ready] = jobs.of(TaskReady)
    assert (ready.state, ready.restart.since, jobs.counts) == ("READY", 5, (0, 0))
    assert jobs.loaded().ready[0].restart == ready.restart
    jobs.finish(0, state, output=value("1"))  # A repeated success is not a late one.
    [attempt] = jobs.view.attempts
    assert (jobs.view.state, jobs.view.output) == ("READY", False)
    assert (attempt.state, attempt.error) == (CANCELLED, "preempted for x/big")
    assert attempt.outcome.cause == "preempted"


@pytest.mark.parametrize(
    ("for_whom", "shown"),
    [
        ("other/train", "a job that is ahead in the queue"),
        ("deleted/train", "a job that is ahead in the queue"),
        ("own/train", "own/train"),
        ("the drain of a", "the drain of a"),
    ],
)
def test_with_users_a_preemption_names_no_run_of_another_workflow(for_whom, shown):
    jobs = Jobs(preemptible=0)
    jobs.do(ApplyWorkflow2(0, "v", 8, pack_definition(Workflow("v", (jobs.train,)).content())))
    jobs.do(SubmitRun(5, "other", "v", 1, b"{}", "other", 0, 5))
    jobs.submit("own")
    jobs.ledger.database.execute("INSERT INTO meta (key, value) VALUES ('has_users', 1)")
    jobs.book()
    jobs.preempt(for_whom=for_whom)
    jobs.finish(0, CANCELLED)
    assert jobs.view.attempts[0].error == f"preempted for {shown}"


def test_only_preemptible_tasks_give_way():
    jobs = Jobs(checkpoints=True)
    jobs.book()
    assert "not preemptible" in refused(jobs.preempt(), "conflict")


def test_memory_doubles_up_to_max_memory_without_a_retry():
    jobs, had = Jobs(resources=Resources(memory=GIB, max_memory=3 * GIB)), []
    while jobs.view.state == "READY":
        jobs.book()
        had.append((jobs.membership().memory // GIB, jobs.counts))
        jobs.finish(0, FAILED, "ran out of memory", cause="memory")
    assert had == [(1, (0, 0)), (2, (0, 0)), (3, (0, 0))]
    assert (jobs.view.state, jobs.view.reason) == ("FAILED", "ran out of memory")


def test_a_broken_gpu_counts_as_lost():
    jobs = Jobs(resources=Resources(gpu=1_000))
    jobs.book(Placed(jobs.sessions[0], ("GPU-1",)))
    jobs.finish(0, FAILED, "GPU 0 is broken", cause="gpu")
    assert (jobs.view.state, jobs.view.attempts[0].state, jobs.counts) == ("READY", LOST, (0, 1))


def test_usage_summary_and_files_are_kept_until_the_run_is_deleted():
    jobs, hash = Jobs(checkpoints=True), "f" * 64
    jobs.book()
    usage, files = Usage(GIB, 1_500), KeptFiles(hash, 100, 2)
    summary = Summary({"loss": MetricSummary(0.2, 0.1, math.inf, 7)}, {"lr": "0.1"})
    jobs.finish(0, FAILED, usage=usage, summary=summary, files=files)
    jobs.finish(0, FAILED, usage=Usage())
    outcome = jobs.view.attempts[0].outcome
    assert (outcome.usage, outcome.summary, outcome.files) == (usage, summary, files)
    assert files_of_attempt(jobs.queries, "r", "train", None) == (1, files)
    assert jobs.queries.referenced_blobs([hash]) == jobs.queries.named_blobs("", 9) == [hash]
    jobs.do(DeleteRun(jobs.now, "r"))
    assert jobs.queries.named_blobs("", 9) == []
    assert jobs.ledger.database.value("SELECT count(*) FROM restart") == 0


def test_checkpoints_stay_for_a_retry_and_are_new_from_a_task_on():
    jobs, folders = Jobs(checkpoints=True), []
    for task in ("", "train", ""):
        jobs.book()
        folders.append(jobs.membership().checkpoints)
        jobs.finish(0, FAILED)
        jobs.do(RetryRun(jobs.now, "r", task, "admin"))
        assert bool(jobs.of(TaskReady)[0].restart) == (task == "")
    assert folders[0] == folders[1] != folders[2]
    assert folders[0].startswith("r/train-")
    assert "another directory" in refused(jobs.book(folder="other"), "no-slot")


def test_a_gang_starts_whole_or_not_at_all():
    jobs = Jobs(nodes=3, checkpoints=True, pool=PoolClaim("db", 1))
    a, b, c = (Placed(session, (), "h", "f") for session in jobs.sessions)
    for members in ((a, b), (a, b, b), (a, b, Placed(99)), (a, b, Placed(c.session, folder="g"))):
        assert not isinstance(jobs.book(*members), list)
        assert (jobs.events, jobs.loaded().live) == ([], ())
    assert jobs.book() == [1, 1, 1]
    assert [event.task for event in jobs.live] == ["train", "train.1", "train.2"]
    assert {(event.lease, bool(event.grows)) for event in jobs.live} == {(600_000, False)}
    assert [len(each.claims) for each in jobs.loaded().live] == [1, 0, 0]
    first, last = jobs.membership(0), jobs.membership(2)
    assert (first.rank, last.rank, len(set(first.members))) == (0, 2, 3)
    assert first._replace(rank=2) == last
    assert last.fencing_token == jobs.live[0].revision


def test_a_gang_succeeds_with_its_last_member_and_the_result_of_the_first():
    jobs = Jobs(Task("next", Shell("true"), after=("train",)), nodes=2, pool=PoolClaim("db", 1))
    jobs.book()
    jobs.finish(0, SUCCEEDED, output=value("0"))
    assert (jobs.view.state, jobs.task("r", 1)) == ("RUNNING", "WAITING")
    jobs.finish(1, SUCCEEDED, output=value("1"))
    assert (jobs.view.state, jobs.task("r", 1)) == ("SUCCEEDED", "READY")
    assert jobs.queries.output("r", "train.0").value == value("0")
    assert [member.task for member in jobs.view.members] == ["train.0", "train.1"]
    names = [task.name for task in tasks_and_members(jobs.queries, "r")]
    assert names == ["train", "train.1", "next"]
    assert jobs.queries.task("r", "train.1").attempts[0].worker == "b"
    assert jobs.queries.task("r", "train.2") is None
    assert jobs.ledger.database.value("SELECT used FROM pool") == 0


@pytest.mark.parametrize("has_new_leader", [False, True])
@pytest.mark.parametrize(
    ("first", "second", "shared"),
    [("a, b", "b, c", ["b"]), ("a", "b", []), ("a and 2 more", "c", ["c"])],
)
def test_a_gang_warns_of_patterns_that_no_member_matched(first, second, shared, has_new_leader):
    jobs = Jobs(nodes=2)
    jobs.book()
    early, late = (
        Report(each.session, each.n, SUCCEEDED, 0, files=KeptFiles(None, 0, 0, f"{x}: {UNMATCHED}"))
        for each, x in zip(jobs.live, (first, second), strict=True)
    )
    leader = GangWarnings(jobs.queries)
    assert leader.settle_unmatched(early).warnings == ()
    if has_new_leader:
        jobs.finish(0, SUCCEEDED, files=early.files)
        leader = GangWarnings(jobs.queries)
    expected = tuple(f"did not keep {each}: {UNMATCHED}" for each in shared)
    assert leader.settle_unmatched(late).warnings == expected


@pytest.mark.parametrize(
    ("nodes", "sent", "expected"),
    [(1, (f"a: {UNMATCHED}",), f"a: {UNMATCHED}"), (2, (f"a: {UNMATCHED}", "other"), "other")],
)
def test_other_warnings_about_files_remain(nodes, sent, expected):
    jobs = Jobs(nodes=nodes, checkpoints=True)
    jobs.book()
    first, files = jobs.live[0], KeptFiles(None, 0, 0, f"a: {UNMATCHED}")
    report = Report(first.session, first.n, SUCCEEDED, 0, files=files, warnings=sent)
    assert GangWarnings(jobs.queries).settle_unmatched(report).warnings == (expected,)


def test_a_failure_stops_the_others_and_all_start_again():
    jobs = Jobs(nodes=3, retry=Retry(max=1))
    jobs.book()
    ports = jobs.membership().members
    jobs.finish(0, SUCCEEDED, output=value("0"))
    jobs.finish(2, FAILED, "exit code 1")
    assert [(e.task, e.notice) for e in jobs.of(AttemptStopping)] == [("train.1", False)]
    assert [each.stopping for each in jobs.loaded().live] == [True]
    refused(jobs.book(), "not-due")
    jobs.finish(1, CANCELLED, cause="asked")
    assert (jobs.view.state, jobs.view.output, jobs.counts) == ("RETRYING", False, (1, 0))
    assert jobs.view.reason == "try 1 of 2 failed: train.2 on c: exit code 1"
    assert [member.outcome.blamed for member in jobs.view.members] == [False, False, True]
    assert jobs.book() == [2, 2, 2]
    assert not set(ports) & set(jobs.membership().members)


@pytest.mark.parametrize(
    ("last", "more", "state", "counts"),
    [
        (LOST, {}, "READY", (0, 1)),
        (FAILED, {"cause": "gpu"}, "READY", (0, 1)),
        (CANCELLED, {"cause": "worker"}, "RETRYING", (0, 0)),
        (FAILED, {"cause": "memory"}, "READY", (0, 0)),
        (TIMED_OUT, {}, "TIMED_OUT", (1, 0)),
        (FAILED, {"ago": 50}, "FAILED", (1, 0)),
    ],
)
def test_the_cause_is_decided_when_the_last_member_has_ended(last, more, state, counts):
    jobs = Jobs(nodes=2, resources=Resources(memory=GIB, max_memory=2 * GIB))
    jobs.book()
    jobs.now += 1_000
    jobs.finish(0, FAILED, "connection reset")
    assert jobs.view.state == "RUNNING"
    jobs.finish(1, last, "the cause", **more)
    assert (jobs.view.state, jobs.counts) == (state, counts)
    assert [member.outcome.blamed for member in jobs.view.members] == [False, True]


def test_a_gang_that_workers_keep_returning_waits_longer_each_time():
    jobs, delays = Jobs(nodes=2), []
    for _ in range(3):
        jobs.book()
        jobs.finish(1, CANCELLED, "its port is taken", cause="worker")
        jobs.finish(0, CANCELLED, cause="asked")
        delays.append(jobs.view.due - jobs.now)
    assert delays == [1_000, 2_000, 4_000]


def test_a_preemption_gives_all_members_their_whole_notice():
    jobs = Jobs(nodes=2, preemptible=60_000)
    jobs.book()
    jobs.preempt(1)
    assert [event.notice for event in jobs.of(AttemptStopping)] == [True, True]
    jobs.finish(1, SUCCEEDED)
    assert jobs.of(AttemptStopping) == []
    jobs.finish(0, SUCCEEDED)
    assert (jobs.view.state, jobs.counts) == ("READY", (0, 0))
    assert jobs.view.reason == "attempt 1 was cancelled: preempted for x/big"


@pytest.mark.parametrize("cancel", [CancelRun(1, "r", "admin"), CancelTask(1, "r", "train", "a")])
def test_a_cancel_counts_before_the_failures_that_it_causes(cancel):
    jobs = Jobs(nodes=3, retry=Retry(max=3))
    jobs.book()
    jobs.finish(0, SUCCEEDED)
    jobs.do(cancel)
    jobs.finish(1, CANCELLED, cause="asked")
    assert jobs.view.state == "RUNNING"
    jobs.finish(2, FAILED, "connection reset")
    assert jobs.view.state == "CANCELLED"


def test_a_late_success_of_one_member_does_not_count():
    jobs = Jobs(nodes=2)
    jobs.book()
    jobs.do(EndWorkerSession(jobs.now, jobs.sessions[0], "its machine is gone"))
    jobs.finish(1, CANCELLED)
    assert (jobs.finish(0, SUCCEEDED), jobs.finish(1, SUCCEEDED)) == ("stale", "stale")
    assert (jobs.view.state, jobs.counts) == ("READY", (0, 1))


def test_the_failure_of_a_run_has_the_exit_code_of_the_member_that_caused_it():
    jobs = Jobs(nodes=2)
    jobs.book()
    jobs.finish(0, SUCCEEDED)
    jobs.finish(1, FAILED, "a bad batch")
    failure = jobs.queries.run("r").failure
    assert (failure.exit, failure.error) == (1, "train.1 on b: a bad batch")


def test_a_member_can_be_declared_lost():
    jobs = Jobs(nodes=2)
    jobs.book()
    jobs.finish(0, FAILED, "connection reset")
    [status] = jobs.queries.run_status("r", "train.1").tasks
    assert (status.name, status.last.worker) == ("train", "b")
    assert jobs.do(DeclareLost(jobs.now, "r", "train.1", "admin", 1)) == "READY"
    assert jobs.counts == (0, 1)


def test_a_gang_can_be_set_unless_it_runs():
    jobs = Jobs(nodes=2, retry=Retry(max=1))
    skip = SetTask(jobs.now, "r", "train", "SKIPPED", None, "admin")
    jobs.book()
    jobs.finish(0, FAILED)
    refused(jobs.do(skip), "conflict")
    jobs.finish(1, CANCELLED)
    assert jobs.do(skip) == "SKIPPED"
