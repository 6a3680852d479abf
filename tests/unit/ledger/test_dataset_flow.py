"""Which version a task gets and whose turn it is, in the cases that the model doesn't generate."""

from __future__ import annotations

import pytest

from grampus.api.definitions.datasets import describe_order
from grampus.api.reruns.preview import preview_rerun
from grampus.domain.access.visible import ALL_NAMES
from grampus.domain.datasets.versions import Change
from grampus.domain.reruns.selection import UNFINISHED, Selection
from grampus.domain.run import AttemptState
from grampus.domain.workflow import Approve, Retry, Schedule, StartWorkflow, Task, Wait, Workflow
from grampus.ledger.datasets.commands import DeleteDataset
from grampus.ledger.datasets.idle_turns import MAX_IDLE_MS, next_turn_expiry
from grampus.ledger.links.commands import CloseLink, FoundLink, LinkWait
from grampus.ledger.runs.commands import (
    CancelRun,
    DeleteRun,
    PauseRun,
    ResumeRun,
    RetryRun,
    StartAttempts,
    SubmitRun,
)
from grampus.ledger.runs.flow_commands import DecideWaits, WaitDecision
from tests.support.worlds.datasets_site import Site, change, reader, writer
from tests.support.worlds.runs_book import refused
from tests.unit.ledger.test_ledger_dataset_runs import PLAIN, cycle, decide, from_task, reasons

FAILED = AttemptState.FAILED
CLEAN = writer("clean", after=("plain",))


@pytest.fixture
def site():
    return Site()


def play(site, workflow, date, *outcomes):
    """Each outcome is a text that a writer leaves, None for a reader's success, or FAILED."""
    run = site.start(workflow, date)
    for outcome in outcomes:
        site.lead()
        if outcome == FAILED:
            site.end(run, state=FAILED)
        else:
            site.end(run, *([change(outcome)] if outcome else []))
    site.lead()
    return run


def retry(site, run, names=""):
    """Returns the notes of its plan."""
    selection = Selection.parse(f"{names},{UNFINISHED}")
    plan = preview_rerun(site.queries(), run, 1, selection, None, ALL_NAMES)
    site.do(RetryRun(site.now, run, names, "ann"))
    return " ".join(plan.versions.notes)


def test_a_late_retry_reads_its_own_date_and_the_plan_says_so(site):
    site.publish("w", writer(), reader())
    monday = play(site, "w", 1, "monday", FAILED)
    play(site, "w", 2, "tuesday", None)
    assert "report reads shop@1" in retry(site, monday)
    assert (site.given(monday), site.warnings(monday)) == (["monday"], [])


@pytest.mark.parametrize("cause", ["was put", "another workflow", "earlier date", "no longer kept"])
def test_plan_and_run_warn_of_what_a_reader_may_miss(site, cause):
    site.publish("w", writer(), reader())
    site.publish("other", writer())
    play(site, "w", 1, "monday", None)
    run = play(site, "w", 2, "tuesday", None)
    for text in "abc":
        if cause == "was put":
            site.put(text)
        else:
            play(site, "other" if cause == "another workflow" else "w", 1, text)
    if cause == "no longer kept":
        site.expire_all()
    assert cause in retry(site, run, "report")
    if cause == "no longer kept":
        assert site.given(run).startswith("shop@2, which it should read, is no longer kept")
    else:
        assert cause in site.warnings(run)[0]
        assert site.given(run) == ["tuesday"]


def test_a_reader_from_before_the_upgrade_gets_the_latest_if_its_version_is_gone():
    site = Site(version=15)
    site.publish("w", writer(), reader())
    site.queries().database.execute("INSERT INTO earlier_version VALUES ('w', 1)")
    run = play(site, "w", 1, "monday", None)
    for text in "abc":
        site.put(text)
    site.expire_all()
    retry(site, run, "report")
    assert site.given(run) == ["c"]
    assert "so it gets the latest version" in site.warnings(run)[0]


@pytest.mark.parametrize("name", ["shop", "shop@latest"])
def test_a_writer_fails_if_another_date_has_come_between(site, name):
    site.publish("w", writer(), writer("clean", name, after=("load",)))
    monday = play(site, "w", 1, "monday", FAILED)
    play(site, "w", 2, "raw", "tuesday")
    texts = retry(site, monday), str(site.given(monday))
    assert ["--from load." in text for text in texts] == [name == "shop"] * 2
    assert name == "shop" or site.given(monday) == ["tuesday"]
    site.end(monday, state=FAILED)
    assert retry(site, monday, "load") == ""


def test_a_writer_is_rerun_with_its_readers_but_not_with_later_writers(site):
    site.publish("w", writer(), writer("more"), reader(), on_failure="continue")
    run = play(site, "w", 1, FAILED, "more")
    assert site.state(run) == "FAILED"
    for names in ("", "load"):
        assert site.do(RetryRun(site.now, run, names, "ann"))[1] == ["load", "report"]
        assert "waits for load (RUNNING)" in reasons(site, run)
        site.end(run, change(f"again {names}"))
        assert site.given(run) == [f"again {names}"]
        site.end(run)


def test_starting_over_forgets_the_earlier_base(site):
    site.put("old")
    site.publish("w", reader(), writer(after=("report",)))
    run = play(site, "w", 1, None, "new")
    assert (retry(site, run, "report"), site.given(run)) == ("", ["new"])


def test_a_reader_needs_no_skipped_writer(site):
    site.put("old")
    site.publish("w", writer(when="{{ false }}"), reader())
    assert site.given(play(site, "w", 1)) == ["old"]


def test_a_failed_writer_does_not_stop_a_reader_that_cleans_up(site):
    site.put("old")
    site.publish("w", PLAIN, writer(), reader(cleanup="plain"))
    assert site.given(play(site, "w", 1, None, FAILED)) == ["old"]


def test_a_wait_for_a_task_gets_what_that_task_has_left(site):
    site.publish("w", writer(), writer("clean"))
    site.publish("inner", Task("ready", Wait(after="w/load")), reader(after=("ready",)))
    site.publish("outer", Task("sub", StartWorkflow("inner")))
    play(site, "w", 1, "raw", "clean")
    play(site, "outer", 1)
    assert site.given(*site.running()) == ["raw"]


def test_a_follower_of_a_period_reads_what_all_its_dates_have_left(site):
    site.publish("w", writer())
    site.publish("daily", reader(), schedule=Schedule(after=("w",), per="day"))
    for date in (2, 1, 3):
        play(site, "w", date, f"up to {date}")
    run = site.start("daily", 0)
    assert (site.running(), site.loader.load_run(run).ready) == ([], ())
    site.do(CloseLink(site.now, run, 0, 2))
    assert (site.given(run), site.warnings(run)) == (["up to 1"], [])


def test_repaired_dates_are_kept_until_their_followers_have_read_them(site):
    site.publish("w", writer())
    site.publish("mail", reader(), schedule=Schedule(after=("w",)))
    dates = range(1, 7)
    for text in ("wrong", "right"):
        for date in dates:
            site.do(DeleteRun(site.now, play(site, "w", date, f"{text}{date}")))
    for date in dates:
        site.expire_all()
        run = play(site, "mail", date)
        assert (site.given(run), site.warnings(run)) == ([f"right{date}"], [])
        site.end(run)
    site.expire_all()
    assert site.versions() == [10, 11, 12]


def test_publishing_names_the_order_that_datasets_add(site):
    def notes(*tasks):
        return " ".join(describe_order(site.queries(), Workflow("w", tasks)))

    assert notes(writer(), reader()).endswith("report after load")
    assert "report is listed before load" in notes(reader(), writer())
    assert notes(reader(), writer(after=("report",))) == ""
    assert notes(writer(), reader(after=("load",))) == ""


def hold(site, action=PLAIN.action):
    """Returns a run between its two writers, and another that wants to write."""
    site.publish("w", writer(), Task("plain", action, ("load",)), CLEAN)
    site.publish("other", writer())
    holder, other = site.start("w", 1), site.start("other", 1)
    site.end(holder, change("raw"))
    return holder, other


def test_a_run_keeps_its_turn_between_its_writers(site):
    holder, other = hold(site)
    site.change_leader()
    assert site.running() == [holder]
    assert f"run {holder} keeps it" in reasons(site, other)
    start = StartAttempts(site.now, site.scheduler.epoch, site.session, other, [(0, 1)])
    assert "turn" in refused(site.do(start), "no-place")
    assert "its turn at dataset shop" in cycle(site, f"{holder}/plain", {f"{holder}/plain": other})
    site.end(holder)
    site.end(holder, change("clean"))
    assert site.given(other) == ["clean"]


@pytest.mark.parametrize("action", [Wait(after="other"), Wait(file="/ready"), Approve("OK?")])
def test_a_run_gives_way_while_it_only_waits(site, action):
    _, other = hold(site, action)
    if isinstance(action, Approve):
        decide(site, reason="OK?")
    assert site.given(other) == ["raw"]


@pytest.mark.parametrize("command", [PauseRun, CancelRun])
def test_a_paused_or_cancelled_run_gives_way(site, command):
    holder, other = hold(site)
    site.do(command(site.now, holder, "ann"))
    if command is PauseRun:
        site.end(holder)
        site.do(ResumeRun(site.now, holder, "ann"))
    assert site.running() == [other]


def test_trials_and_the_runs_that_a_holder_starts_do_not_wait_for_it(site):
    holder, _ = hold(site)
    site.trial("t", writer())
    from_task(site, holder, SubmitRun(site.now, "own", "other", 1, b"{}", "x", 0, site.now))
    assert site.running() == [holder, "t", "own"]


def test_the_younger_of_two_runs_that_wait_for_each_other_gives_way(site):
    for own, other in ("ab", "ba"):
        middle = writer("plain", other, after=("load",))
        site.publish(own, writer("load", own), middle, writer("clean", own, after=("plain",)))
        site.submit(own, own)
    for run in "ab":
        site.end(run, change("first", run))
    for run, dataset in ("ab", "aa", "ba", "bb"):
        assert site.running() == [run]
        site.end(run, change(f"by {run}", dataset))
    assert (site.state("a"), site.state("b")) == ("SUCCEEDED", "SUCCEEDED")


def test_mapped_sub_workflows_take_turns(site):
    site.publish("inner", writer(), writer("clean"))
    site.publish("outer", Task("sub", StartWorkflow("inner"), map=[0, 1]))
    run, order = play(site, "outer", 1), []
    for text in "abcd":
        order += site.running()
        site.end(order[-1], change(text))
    assert order[0] == order[1] != order[2] == order[3]
    assert site.warnings(run) == []


def test_a_sub_run_warns_if_its_sibling_has_come_between_its_writers(site):
    site.publish("inner", writer(), writer("clean"))
    site.publish("outer", Task("sub", StartWorkflow("inner"), map=[0, 1]))
    play(site, "outer", 1)
    (first,) = site.running()
    site.do(PauseRun(site.now, first, "ann"))
    for text in "abc":
        site.end(*site.running(), change(text))
    site.do(ResumeRun(site.now, first, "ann"))
    assert "since sub.0/load did" in site.warnings(first)[0]


def test_a_wait_for_the_previous_date_hands_on_only_what_that_wrote_itself(site):
    site.publish("rates", writer(dataset="rates"))
    both = Task("look", PLAIN.action, ("ready",), reads={"rates": "r", "shop": "s"})
    site.publish("w", Task("ready", Wait(after="rates")), both, writer(after=("look",)))
    site.put("opening")
    for date in (1, 2):
        site.end(site.start("rates", date), change(f"rate{date}", "rates"))
        play(site, "w", date, None, f"balance{date}")
    run = site.start("w", 3)
    key = site.ledger.database.one("SELECT run, idx, opened FROM work")
    site.do(LinkWait(site.now, FoundLink(run, 0, "w", 1, 1), key[2]))
    site.do(DecideWaits(site.now, site.scheduler.epoch, (WaitDecision(*key, "done"),)))
    assert site.given(run) == ["rate2", "balance1"]


def test_a_writer_that_is_retried_after_a_later_one_warns(site):
    site.publish("w", writer(), writer("more"), on_failure="continue")
    run = play(site, "w", 1, FAILED, "more")
    assert "more comes after it" in retry(site, run)
    assert "more comes after it" in site.warnings(run)[0]


@pytest.mark.parametrize(("writers", "warnings"), [(["load"], 1), (["load", "more"], 0)])
def test_rerunning_all_writers_withdraws_the_warning_about_their_order(site, writers, warnings):
    site.publish("w", writer(), writer("more"))
    run = play(site, "w", 1, "a", "b")
    retry(site, run, "load")
    site.end(run, change("c"))
    retry(site, run, ",".join(writers))
    for name in writers:
        site.end(run, change(name))
    assert len(site.warnings(run)) == warnings


def test_a_lone_writer_keeps_its_turn_between_attempts(site):
    site.publish("w", writer(retry=Retry(max=1, delay=60_000)))
    first, second = site.start("w", 1), site.start("w", 2)
    site.end(first, state=FAILED)
    assert site.running() == []
    site.now += 3_600_000
    site.turn()
    site.end(first, change("first"))
    assert site.given(second) == ["first"]


def test_only_its_own_run_can_put_between_two_writers(site):
    holder, _ = hold(site)
    assert (site.put("own", sender=holder), site.warnings(holder)) == ((2, True), [])
    for refusal in (site.put("other"), site.go_back(1), site.do(DeleteDataset(site.now, "shop"))):
        assert f"run {holder} hasn't finished writing dataset shop" in str(refusal)


def test_a_put_only_warns_a_run_from_before_the_upgrade():
    site = Site(version=15)
    holder, _ = hold(site)
    site.queries().database.execute("INSERT INTO earlier_version VALUES ('w', 1)")
    assert site.put("other") == (2, True)
    assert "a put changed dataset shop" in site.warnings(holder)[0]


def test_nobody_can_put_a_dataset_that_an_atomic_run_holds(site):
    site.put("seed")
    site.publish("w", writer(), reader(), atomic=True)
    holder = play(site, "w", 1, "draft")
    assert holder in refused(site.put("other"), "conflict")
    assert holder in refused(site.go_back(1), "conflict")


def test_a_turn_that_holds_others_up_ends_after_an_idle_day(site):
    holder, other = hold(site)
    assert next_turn_expiry(site.queries(), site.now + MAX_IDLE_MS - 1_000) is None
    site.do(next_turn_expiry(site.queries(), site.now + MAX_IDLE_MS))
    assert site.given(other) == ["raw"]
    assert "lost its turn at shop" in site.warnings(holder)[0]


@pytest.mark.parametrize("cause", ["timeout", "writing", "alone"])
def test_other_turns_do_not_expire(site, cause):
    timeout = 9 * MAX_IDLE_MS if cause == "timeout" else None
    site.publish("w", writer(), PLAIN, CLEAN, timeout=timeout)
    run = site.start("w", 1)
    if cause != "writing":
        site.end(run, change("raw"))
    if cause != "alone":
        site.start("w", 2)
    assert next_turn_expiry(site.queries(), site.now + 2 * MAX_IDLE_MS) is None


def test_a_map_that_starts_over_reads_the_new_version(site):
    site.publish("w", writer(), reader(map=[0, 1], max_parallel=1))
    run = play(site, "w", 1, "wrong", None, None)
    retry(site, run, "load")
    site.end(run, change("right"))
    site.lead()
    assert site.given(run) == ["right"]


def test_a_plan_names_each_later_writer_that_nothing_else_would_repeat(site):
    site.publish("inner", writer(), writer("more"))
    tasks = (
        writer("early"),
        Task("sub", StartWorkflow("inner")),
        writer("build"),
        writer("export", "files", after=("build",)),
        writer("pack", "files"),
        writer("unrelated", "log"),
    )
    site.publish("w", *tasks)
    run = play(site, "w", 1)
    while site.running():
        site.end(site.running()[0], *(Change(name, None) for name in ("shop", "files", "log")))
        site.lead()

    def later_than(names):
        plan = preview_rerun(site.queries(), run, 1, Selection.parse(names), None, ALL_NAMES)
        return plan.versions.later_writers

    assert later_than("sub/load") == ["build", "pack", "sub/more"]
    assert later_than("sub/load,build,pack,sub/more") == []
