"""Datasets together with trials, sub-runs, maps, explanations, placement and waits."""

from __future__ import annotations

import msgspec
import pytest

from grampus.domain.access.visible import ALL_NAMES
from grampus.domain.flow.elements import element_index
from grampus.domain.reruns.selection import UNFINISHED
from grampus.domain.run import AttemptState
from grampus.domain.workbench import INTERPRETER
from grampus.domain.workflow import Schedule, Shell, StartWorkflow, Task, Workflow
from grampus.ledger.actor import NO_STAMP, As
from grampus.ledger.backfills.commands import (
    FireBackfill,
    StartBackfill,
    StartRepair,
    SteerBackfill,
)
from grampus.ledger.datasets.commands import DeleteDataset, PutDataset, RestoreDataset
from grampus.ledger.datasets.queries import list_datasets
from grampus.ledger.datasets.wait_cycles import Waiter, find_cycle
from grampus.ledger.elastic.demand import read_demand
from grampus.ledger.following.commands import FireFollower
from grampus.ledger.following.queries import plan_follower
from grampus.ledger.reservations.commands import ReserveGroups
from grampus.ledger.reservations.queries import list_misplaced, list_reservations
from grampus.ledger.runs.commands import (
    DeleteRun,
    OpenWorkerSession,
    RetryRun,
    StartAttempts,
    SubmitRun,
    SubmitTrialPart,
    pack_definition,
)
from grampus.ledger.runs.flow_commands import (
    AddItems,
    DecideTasks,
    Decision,
    FillMap,
    NewRun,
    SubmitPart,
)
from grampus.ledger.runs.queries.measures import read_measures
from grampus.ledger.runs.queries.work.open_work import open_work
from grampus.ledger.topics.commands import FireEvent, PublishEvent
from grampus.ledger.versions import newest
from grampus.scheduler.core.inputs import WorkerConnected
from grampus.scheduler.core.waiting_reasons.explain import explain
from tests.support.worlds.datasets_site import Site, change, reader, writer
from tests.support.worlds.runs_book import refused

PLAIN = Task("plain", Shell("true"))


@pytest.fixture
def site():
    site = Site()
    site.publish("load", writer())
    site.put("real")
    return site


def from_task(site, run, command):
    data = msgspec.msgpack.encode(command)
    return site.do(As(site.now, "task:w", "", "", NO_STAMP, run, "op", "", data))


def decide(site, **fields):
    ((run, index, opened),) = open_work(site.queries(), 9)
    epoch = site.scheduler.epoch
    if total := fields.get("total"):
        items = ((total, msgspec.json.encode(list(range(total)))),)
        site.do(AddItems(site.now, epoch, run, index, opened, 0, items))
    site.do(DecideTasks(site.now, epoch, (Decision(run, index, opened, "go", **fields),)))
    if total:
        fill(site)


def fill(site):
    for key in open_work(site.queries(), 9):
        site.do(FillMap(site.now, site.scheduler.epoch, *key))


def test_a_trial_writes_private_versions_and_does_not_hold_up_the_real_writer(site):
    site.trial("t", writer(), reader(after=("load",)))
    site.submit("a", "load")
    assert (site.given("t"), site.given("a")) == (["real"], ["real"])
    site.end("t", change("real tried"))
    assert site.given("t") == ["real tried"]
    site.end("a", change("real more"))
    assert (site.latest(), site.latest(sender="t")) == ((2, "real more"), (2, "real tried"))
    assert [each.latest.trial for each in list_datasets(site.queries(), sender="t")] == ["t"]
    site.end("t")
    assert site.warnings("t") == []
    site.do(DeleteRun(site.now, "t"))
    assert site.kept("real", "tried", "more") == ["real", "more"]
    assert site.ledger.database.value("SELECT count(*) FROM dataset WHERE trial != ''") == 0


@pytest.mark.parametrize("options", [{"is_job": True}, {"name": INTERPRETER}])
def test_jobs_and_notebooks_use_the_real_data(site, options):
    site.trial("j", writer(), **options)
    site.end("j", change("of the job"))
    assert site.latest() == (2, "of the job")


def start_sub_run(site):
    site.trial("t", Task("sub", StartWorkflow("load")))
    decide(site, start=NewRun(1, b"{}"))


def start_through_the_api(site):
    site.trial("t", PLAIN)
    from_task(site, "t", SubmitRun(site.now, "started", "load", 1, b"{}", "x", 0, site.now))
    site.end("t")
    site.do(DeleteRun(site.now, "t"))


def start_with_an_event(site, deletes_the_trial=False):
    site.publish("on_event", writer(), schedule=Schedule(event="orders"))
    site.trial("t", PLAIN)
    event, _ = from_task(site, "t", PublishEvent(site.now, "orders", "", b"{}"))
    site.end("t")
    if deletes_the_trial:
        site.do(DeleteRun(site.now, "t"))
    epoch = site.scheduler.epoch
    site.do(FireEvent(site.now, epoch, "on_event", 1, event, "started", b"{}", "run", ""))


def start_with_an_event_that_outlives_the_trial(site):
    start_with_an_event(site, deletes_the_trial=True)


@pytest.mark.parametrize(
    "start",
    [
        start_sub_run, start_through_the_api, start_with_an_event,
        start_with_an_event_that_outlives_the_trial,
    ],
)  # fmt: skip
def test_whatever_a_trial_starts_leaves_the_real_data_alone(site, start):
    start(site)
    (run,) = site.running()
    site.end(run, change("tried"))
    assert (site.latest(), site.latest(sender=run)) == ((1, "real"), (2, "tried"))
    warned = [text for text in site.warnings(run) if "the real data doesn't change" in text]
    assert len(warned) == (start is not start_sub_run)


def test_what_a_real_run_starts_writes_the_real_data(site):
    site.publish("outer", PLAIN)
    site.submit("o", "outer")
    from_task(site, "o", SubmitRun(site.now, "started", "load", 1, b"{}", "x", 0, site.now))
    site.end("started", change("new"))
    assert (site.latest(), site.warnings("started")) == ((2, "new"), [])


def test_the_client_of_a_trial_leaves_the_real_data_alone(site):
    site.trial("t", PLAIN)
    assert site.put("tried", sender="t") == (2, True)
    assert from_task(site, "t", RestoreDataset(site.now, "shop", 1, "x", "r")) == (3, True)
    assert "a trial never" in refused(site.do(DeleteDataset(site.now, "shop", "t")), "conflict")
    assert (site.versions(), site.latest(sender="t")) == ([1], (3, "real"))


@pytest.mark.parametrize("workflow", ["load", "outer", "report"])
def test_a_trial_cannot_backfill_what_writes_the_real_data(site, workflow):
    site.publish("outer", Task("sub", StartWorkflow("load")))
    site.publish("report", reader())
    site.trial("t", PLAIN)
    start = StartBackfill(site.now, "b", workflow, workflow, 1, b"{}", "all", 0, 9, 1, 1, 1, "ann")
    if workflow == "report":
        assert from_task(site, "t", start) == ("b", True)
        return
    assert "dataset shop" in refused(from_task(site, "t", start), "conflict")
    assert site.do(start) == ("b", True)
    assert from_task(site, "t", SteerBackfill(site.now, "b", "pause", "ann")) == "PAUSED"
    refused(from_task(site, "t", SteerBackfill(site.now, "b", "resume", "ann")), "conflict")


def put_from(site, run, text="new"):
    return from_task(site, run, PutDataset(site.now, "shop", change(text), "task", "", run))


def by_retry(site, send):
    site.do(SubmitRun(site.now, "real", "daily", 1, b"{}", "x", 0, 5))
    site.end("real", state=AttemptState.FAILED)
    send(RetryRun(site.now, "real", "", "ann"))


def by_rerun(site, send):
    site.submit("old", "daily")
    site.end("old", state=AttemptState.FAILED)
    send(SubmitPart(site.now, "real", "daily", 1, b"{}", "x", 0, site.now, "old", UNFINISHED))


def fire(site, again=False):
    epoch = site.scheduler.epoch
    site.do(FireBackfill(site.now, epoch, "b", again, 5, 0, 5, None, "real", b"{}", ""))


def by_backfill(site, send):
    send(StartBackfill(site.now, "b", "daily", "daily", 1, b"{}", "all", 5, 5, 1, 1, 9, "ann"))
    fire(site)


def by_retry_of_a_backfill(site, send):
    by_backfill(site, lambda command: from_task(site, "t", command))
    site.end("real", state=AttemptState.FAILED)
    send(SteerBackfill(site.now, "b", "retry", "ann"))
    fire(site, again=True)


def by_retry_of_a_parent(site, send):
    site.publish("outer", Task("sub", StartWorkflow("daily")))
    site.submit("o", "outer")
    decide(site, start=NewRun(1, b"{}"))
    site.end(site.running()[-1], state=AttemptState.FAILED)
    send(RetryRun(site.now, "o", "", "ann"))
    decide(site, start=NewRun(1, b"{}"))


def by_follower(site, send):
    site.publish("next", PLAIN, schedule=Schedule(after=("daily",)))
    by_retry(site, send)
    site.end("real")
    plan, epoch = plan_follower(site.queries(), "next", 1), site.scheduler.epoch
    revision = plan.steps[0].revision
    site.do(FireFollower(site.now, epoch, "next", 1, plan.seen, revision, 5, "n", b"{}", ""))


def by_event(site, send):
    site.publish("next", PLAIN, schedule=Schedule(event="orders"))
    by_retry(site, send)
    event, _ = from_task(site, "real", PublishEvent(site.now, "orders", "", b"{}"))
    site.end("real")
    site.do(DeleteRun(site.now, "real"))
    site.do(FireEvent(site.now, site.scheduler.epoch, "next", 1, event, "n", b"{}", "run", ""))


@pytest.mark.parametrize("is_trial", [True, False])
@pytest.mark.parametrize(
    "cause",
    [
        by_retry, by_rerun, by_backfill, by_retry_of_a_backfill, by_retry_of_a_parent, by_follower,
        by_event,
    ],
)  # fmt: skip
def test_a_real_run_that_a_trial_has_caused_changes_no_dataset(site, cause, is_trial):
    site.publish("daily", PLAIN)
    site.trial("t", PLAIN)
    cause(site, lambda command: from_task(site, "t" if is_trial else "", command))
    run = site.running()[-1]
    if is_trial:
        assert f"grampus run retry {run}" in refused(put_from(site, run), "conflict")
        refused(site.do(RestoreDataset(site.now, "shop", 1, "x", "r", run)), "conflict")
        refused(site.do(DeleteDataset(site.now, "shop", run)), "conflict")
        from_task(site, run, SubmitRun(site.now, "w", "load", 1, b"{}", "w", 0, site.now))
        assert "a trial never" in site.given("w")
        site.end("w", state=AttemptState.FAILED)
        site.end(run, state=AttemptState.FAILED)
        site.do(RetryRun(site.now, run, "", "ann"))
    assert put_from(site, run) == (2, True)
    assert site.latest() == (2, "new")


@pytest.mark.parametrize("is_job", [True, False])
def test_a_run_says_that_its_put_was_private(site, is_job):
    site.trial("t", PLAIN, is_job=is_job)
    put_from(site, "t")
    assert ("private copy of dataset shop" in str(site.warnings("t"))) == (not is_job)


def test_a_trial_can_rerun_only_its_own_writers(site):
    site.trial("t", PLAIN)
    from_task(site, "t", SubmitRun(site.now, "own", "load", 1, b"{}", "x", 0, site.now))
    site.submit("real", "load")
    for run in ("own", "real"):
        site.end(run, state=AttemptState.FAILED)
    refused(from_task(site, "t", RetryRun(site.now, "real", "", "ann")), "conflict")
    from_task(site, "t", RetryRun(site.now, "own", "", "ann"))
    assert (site.state("real"), site.state("own")) == ("FAILED", "RUNNING")


@pytest.mark.parametrize(
    ("task", "has_put", "counts"),
    [(writer(), False, False), (reader(), True, False), (reader(), False, True)],
)
def test_a_date_is_not_done_if_its_run_used_private_data(site, task, has_put, counts):
    """Otherwise backfills would skip the date, and its followers would write the real data."""
    site.publish("daily", task)
    site.trial("t", PLAIN)
    if has_put:
        site.put("tried", sender="t")
    from_task(site, "t", SubmitRun(site.now, "dated", "daily", 1, b"{}", "x", 0, site.now - 500))
    site.end("dated", *(change("new") for _ in task.writes))
    assert site.state("dated") == "SUCCEEDED"
    assert site.ledger.database.value("SELECT count(*) FROM data WHERE name = 'daily'") == counts


@pytest.mark.parametrize(("last", "counts"), [(writer(), False), (reader(), True)])
def test_a_trial_starts_no_followers_that_write_the_real_data(site, last, counts):
    site.publish("daily", PLAIN)
    site.publish("next", PLAIN, schedule=Schedule(after=("daily",)))
    site.publish("last", last, schedule=Schedule(after=("next",)))
    site.trial("t", PLAIN)
    from_task(site, "t", SubmitRun(site.now, "dated", "daily", 1, b"{}", "x", 0, site.now - 500))
    site.end("dated")
    assert site.ledger.database.value("SELECT count(*) FROM data WHERE name = 'daily'") == counts
    assert len(site.warnings("dated")) == (not counts)


@pytest.mark.parametrize("task", [reader(dataset="hr_pay"), writer(dataset="hr_pay")])
def test_a_later_reservation_keeps_datasets_from_published_tasks(site, task):
    reserve = ReserveGroups(site.now, ("safe",), ("hr_*",), "ann")
    site.put("salaries", "hr_pay")
    site.publish("outside", task)
    site.submit("a", "outside")
    assert "run a of outside" in refused(site.do(reserve), "conflict")
    site.end("a", state=AttemptState.FAILED)
    assert site.do(reserve) == "reserved"
    assert list_misplaced(site.queries(), list_reservations(site.queries())) == ["outside"]
    assert "hr_pay" in refused(site.do(RetryRun(site.now, "a", "", "ann")), "conflict")
    site.submit("b", "outside")
    site.submit("c", "load")
    assert (site.state("b"), site.running()) == ("FAILED", ["c"])


@pytest.mark.parametrize("last", [writer(), reader()])
@pytest.mark.parametrize("how", ["retry", "retry without a date", "repair", "repair alone"])
def test_a_trial_repairs_no_date_whose_followers_write_the_real_data(site, how, last):
    site.publish("daily", PLAIN)
    site.publish("last", last, schedule=Schedule(after=("daily",)))
    site.trial("t", PLAIN)
    tick = site.now if how == "retry without a date" else 5
    site.do(SubmitRun(site.now, "real", "daily", 1, b"{}", "x", 0, tick))
    site.end("real", state=AttemptState.FAILED)
    command = RetryRun(site.now, "real", "", "ann")
    if how.startswith("repair"):
        fields = "b", "daily", "daily", 1, b"{}", "all", 0, 9, 1, 1, 1, "ann", "plain"
        command = StartRepair(site.now, *fields, dependents=how == "repair")
    is_refused = "whose follower last writes dataset shop" in str(from_task(site, "t", command))
    assert is_refused == (bool(last.writes) and how in ("retry", "repair"))


def test_a_trial_cannot_continue_a_real_writer(site):
    """A run is continued only once, so its real data could never be repaired afterward."""
    site.trial("t", PLAIN)
    site.submit("real", "load")
    site.end("real", state=AttemptState.FAILED)
    again = SubmitPart(site.now, "b", "load", 1, b"{}", "b", 0, site.now, "real", UNFINISHED)
    assert "a trial never" in refused(from_task(site, "t", again), "conflict")
    assert site.do(again) == "created"
    site.end("b", change("repaired"))
    assert site.latest() == (2, "repaired")


def test_a_trials_run_has_no_date_even_before_its_writer_starts(site):
    """A backfill would continue it on the private copy, and count the date as done."""
    site.publish("daily", PLAIN, writer(after=("plain",)))
    site.trial("t", PLAIN)
    from_task(site, "t", SubmitRun(site.now, "dated", "daily", 1, b"{}", "x", 0, site.now - 500))
    site.end("dated", state=AttemptState.FAILED)
    assert site.ledger.database.value("SELECT count(*) FROM run_tick") == 0


@pytest.mark.parametrize(
    ("task", "has_put", "is_private"),
    [(writer(), False, True), (reader(), True, True), (reader(), False, False)],
)
def test_a_private_run_does_not_pass_for_a_real_one_with_its_key(site, task, has_put, is_private):
    site.publish("daily", task)
    site.trial("t", PLAIN)
    if has_put:
        site.put("tried", sender="t")
    start = SubmitRun(site.now, "keyed", "daily", 1, b"{}", "x", 0, site.now)
    assert [from_task(site, "t", start) for _ in range(2)] == ["created", "exists"]
    if not is_private:
        assert site.do(start) == "exists"
        return
    assert "grampus run delete keyed" in refused(site.do(start), "conflict")
    site.end("keyed", state=AttemptState.FAILED)
    site.do(DeleteRun(site.now, "keyed"))
    assert (site.do(start), site.given("keyed")) == ("created", ["real"])


@pytest.mark.parametrize(("task", "is_new"), [(writer(), True), (PLAIN, False)])
def test_a_trial_does_not_use_up_the_key_of_an_event_for_a_writer(site, task, is_new):
    site.publish("on_event", task, schedule=Schedule(event="orders"))
    site.trial("t", PLAIN)
    event = PublishEvent(site.now, "orders", "order-7", b"{}")
    assert [from_task(site, "t", event)[1] for _ in range(2)] == [True, False]
    assert [site.do(event)[1] for _ in range(2)] == [is_new, False]


def test_a_trial_that_reuses_a_writer_gets_what_that_has_written(site):
    tasks = writer(), reader(after=("load",))
    site.trial("t", *tasks)
    site.end("t", change("tried"))
    site.end("t")
    packed = pack_definition(Workflow("tried", tasks).content())
    again = SubmitTrialPart(
        site.now, "u", "tried", newest(), packed, b"{}", "u", 0, site.now, "t", "report"
    )
    assert site.do(again) == "created"
    site.do(DeleteRun(site.now, "t"))
    assert (site.given("u"), site.kept("tried")) == (["tried"], ["tried"])
    site.end("u")
    site.do(DeleteRun(site.now, "u"))
    assert site.kept("tried") == []


def test_two_writers_cannot_start_with_one_command(site):
    site.publish("both", writer(map=[0, 1]))
    site.fall_silent_now()
    site.submit("a", "both")
    decide(site, total=2)
    both = [(element_index(0, number), 1) for number in range(2)]
    start = StartAttempts(site.now, site.scheduler.epoch, site.session, "a", both)
    assert "another writer" in refused(site.propose(start)[-1], "no-place")


def test_the_elements_of_a_writer_take_turns_and_each_commits(site):
    site.publish("many", writer(map=[0, 1, 2]))
    site.submit("a", "many")
    decide(site, total=3)
    for number in range(3):
        assert site.running() == ["a"]
        assert site.given("a") == [site.latest()[1]]
        site.end("a", change(f"element {number}"))
    assert site.latest() == (4, "element 2")


@pytest.mark.parametrize("rerun", ["a", "b"])
def test_the_elements_of_a_reader_share_one_version_also_in_a_rerun(site, rerun):
    site.publish("many", reader(map=[0, 1], max_parallel=1))
    site.submit("a", "many")
    decide(site, total=2)
    site.put("newer")
    site.end("a")
    fill(site)
    assert site.given("a") == ["real"]
    site.end("a", state=AttemptState.FAILED)
    fill(site)
    assert site.state("a") == "FAILED"
    if rerun == "a":
        site.do(RetryRun(site.now, "a", "", "ann"))
    else:
        site.do(SubmitPart(site.now, "b", "many", 1, b"{}", "b", 0, site.now, "a", UNFINISHED))
    decide(site, total=2)
    assert site.attempts[site.attempt_of(rerun)].index == element_index(0, 1)
    assert site.given(rerun) == ["real"]


def test_a_rerun_of_a_map_without_results_reads_the_latest_version(site):
    site.publish("many", reader(map=[0]))
    site.submit("a", "many")
    decide(site, total=1)
    site.end("a", state=AttemptState.FAILED)
    fill(site)
    site.put("repaired")
    site.do(RetryRun(site.now, "a", "", "ann"))
    decide(site, total=1)
    assert site.given("a") == ["repaired"]


def test_a_rerun_of_a_map_fails_if_the_version_of_its_other_elements_is_gone(site):
    site.publish("many", reader(map=[0, 1], max_parallel=1))
    site.submit("a", "many")
    decide(site, total=2)
    for state in (AttemptState.SUCCEEDED, AttemptState.FAILED):
        site.end("a", state=state)
        fill(site)
    site.do(DeleteDataset(site.now, "shop"))
    site.put("newer")
    site.do(RetryRun(site.now, "a", "", "ann"))
    decide(site, total=2)
    assert "shop@1, which it should read, is no longer kept" in site.given("a")


def test_a_date_is_not_done_if_its_run_has_put_a_private_version(site):
    site.publish("daily", PLAIN)
    site.trial("t", PLAIN)
    from_task(site, "t", SubmitRun(site.now, "dated", "daily", 1, b"{}", "x", 0, site.now - 500))
    site.put("tried", sender="dated")
    site.end("dated")
    assert site.ledger.database.value("SELECT count(*) FROM data") == 0


def reasons(site, run):
    found = explain(site.scheduler, site.queries().run_status(run, None), site.now)
    return " ".join(reason.text for task in found.tasks for reason in task.reasons)


def test_explain_names_the_holder(site):
    site.submit("a", "load")
    site.submit("b", "load")
    assert "dataset shop has one writer at a time, and a/load is writing it" in reasons(site, "b")


def test_a_task_goes_to_the_worker_with_the_copy_even_if_that_is_busier(site):
    site.submit("a", "load")
    site.end("a", change("new"))
    site.publish("plain", PLAIN)
    site.submit("p", "plain")
    (other,) = site.propose(
        OpenWorkerSession(site.now, "w2", "j", "m2", "b", True, "default", 8, leased=True)
    )
    site.pending.append(WorkerConnected(other, definitions=newest()))
    site.submit("b", "load")
    site.submit("q", "plain")
    assert (site.attempt_of("b")[0], site.attempt_of("q")[0]) == (site.session, other)
    assert site.loader.load_state().copies == (("shop", site.session),)


def cycle(site, waiter, awaited):
    waits = {Waiter(*name.split("/")): [run] for name, run in awaited.items()}
    return find_cycle(site.queries(), Waiter(*waiter.split("/")), waits, ALL_NAMES)


def test_a_writer_that_waits_for_its_own_dataset_is_a_cycle(site):
    site.publish("both", writer(), PLAIN)
    site.publish("outer", Task("sub", StartWorkflow("load")))
    site.submit("a", "both")
    site.submit("b", "load")
    assert cycle(site, "a/load", {"a/load": "b"}) == (
        "a/load waits for run b of load, whose task load waits to write dataset shop, which this"
        " task holds"
    )
    assert cycle(site, "a/plain", {"a/plain": "b"}) == ""
    site.submit("c", "outer")
    decide(site, start=NewRun(1, b"{}"))
    assert "waits to write dataset shop" in cycle(site, "a/load", {"a/load": "c"})


def test_waits_that_no_writer_holds_up_are_no_cycle_of_datasets():
    site = Site(slots=2)
    site.publish("load", writer())
    site.publish("plain", PLAIN)
    site.publish("crawl", writer(dataset="crawl"))
    for run, workflow in (("a", "load"), ("b", "plain"), ("c", "crawl")):
        site.submit(run, workflow)
    assert site.running() == ["a", "b"]
    assert cycle(site, "a/load", {"a/load": "c"}) == ""
    assert cycle(site, "a/load", {"a/load": "b", "b/plain": "a"}) == ""


def test_a_cycle_can_lead_through_other_tasks_and_datasets(site):
    site.publish("crawl", writer(dataset="crawl"))
    site.publish("plain", PLAIN)
    for run, workflow in (("a", "load"), ("b", "load"), ("c", "crawl"), ("d", "crawl")):
        site.submit(run, workflow)
    site.submit("p", "plain")
    assert cycle(site, "a/load", {"a/load": "d"}) == ""
    assert cycle(site, "a/load", {"a/load": "p", "p/plain": "d", "c/load": "b"}) == (
        "a/load waits for run p of plain, whose task plain waits for run d of crawl, whose task"
        " load waits to write dataset crawl, which another task holds, which waits for run b of"
        " load, whose task load waits to write dataset shop, which this task holds"
    )


def test_writers_that_wait_for_a_dataset_ask_for_no_further_workers(site):
    for run in "abcdefghijklmnop":
        site.submit(run, "load")
    assert read_demand(site.queries(), site.now)["default"].workers == 1
    assert read_measures(site.queries(), site.now, (), ()).groups["default"].waiting == 0
