"""Reloads, skipped writers and snapshots, in the cases that the models don't generate."""

from __future__ import annotations

import pytest

from grampus.domain.flow.calls import Call, Changes, NewCall
from grampus.domain.workflow import Param, Python, Schedule, StartWorkflow, Task
from grampus.ledger.batch import Batch
from grampus.ledger.calls.commands import AddCalls
from grampus.ledger.keys.keyspace import Keyspace
from grampus.ledger.runs.apply.datasets import date_versions
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import DeleteRun, SubmitRun
from grampus.ledger.runs.flow_commands import DecideTasks, Decision
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.succeeded_ticks.tick_links import stamp
from tests.support.worlds.datasets_site import Site, change, reader, writer
from tests.unit.ledger.test_dataset_flow import FAILED, play, retry
from tests.unit.ledger.test_ledger_dataset_runs import PLAIN

DAY = 86_400_000
CHECK = Task("check", PLAIN.action, ("load",))


def load_and_mail(*tasks, site=None, **options):
    site = site or Site()
    site.publish("w", *(tasks or [writer()]), **options)
    site.publish("mail", reader(), schedule=Schedule(after=("w",)))
    return site


def by_hand(site, *outcomes):
    site.now += 1
    return play(site, "w", site.now, *outcomes)


def reload(site, *outcomes):
    """Lets a run by hand stand for the newest date. Only releases before 0.8 have recorded that,
    but it stays in their ledgers."""
    run, ledger = by_hand(site, *outcomes), site.ledger
    db = ledger.database
    date = db.value("SELECT max(tick) FROM data WHERE name = 'w'")
    batch = Batch(db, ledger.applied_index, 1, ledger.revision)
    with db.transaction():
        tx = RunTransaction(batch, GraphCache(), Keyspace(batch), ledger.apply_version, None)
        (written,) = date_versions._read_before(tx, run, "")
        replaced = date_versions._read_own(tx, "w", date)["shop"]
        date_versions._reload(tx, "w", replaced, written._replace(tick=date))
        stamp(tx, "w", date, ledger.revision)
    return run


def mailed(site, date, workflow="mail"):
    """Returns what a report reads, and its warnings."""
    run = site.start(workflow, date)
    (text,) = site.given(run)
    site.end(run)
    return text, " ".join(site.warnings(run))


def test_going_back_only_warns_the_readers_whose_data_it_took_back():
    site = load_and_mail()
    for date in (1, 2, 3, 4):
        play(site, "w", date, f"day{date}")
    site.go_back(2)
    assert [mailed(site, date) for date in (1, 2)] == [("day1", ""), ("day2", "")]
    assert "shop@5 (which went back to shop@2)" in mailed(site, 3)[1]


def test_a_reload_outlives_its_run_and_a_rerun_that_reuses_the_writer():
    site = load_and_mail(writer(), CHECK)
    run = play(site, "w", 1, "bad", None)
    site.do(DeleteRun(site.now, reload(site, "good", None)))
    site.end(site.rerun(run, "check"))
    for date in range(2, 7):
        site.do(DeleteRun(site.now, play(site, "w", date, f"day{date}", None)))
    site.expire_all()
    assert mailed(site, 1) == ("good", "")


def test_undoing_a_reload_outdates_the_dates_that_used_it():
    site = load_and_mail()
    play(site, "w", 1, "good")
    reload(site, "bad")
    mailed(site, 1)
    for version, text in ((1, "good"), (2, "bad")):
        site.go_back(version)
        assert site.outdated() == [("mail", 1)]
        assert (mailed(site, 1), site.outdated()) == ((text, ""), [])


@pytest.mark.parametrize("kept", ["good", "better"])
def test_an_undone_reload_is_not_read_after_the_next_date_has_run(kept):
    site = load_and_mail()
    play(site, "w", 1, "good")
    reload(site, "better")
    reload(site, "bad")
    play(site, "w", 2, "tuesday")
    site.go_back(1 if kept == "good" else 2)
    for date in range(2, 7):
        play(site, "w", date, f"day{date}")
    site.expire_all()
    assert mailed(site, 1) == (kept, "")


@pytest.mark.parametrize("other", ["an earlier date", "a failed run", "other params"])
def test_undoing_a_reload_does_not_make_another_write_the_dates_own(other):
    site = load_and_mail(writer(), CHECK, params=(Param("region", default="eu"),))
    play(site, "w", 2, "good", None)
    if other == "an earlier date":
        play(site, "w", 1, "other", None)
    elif other == "a failed run":
        by_hand(site, "other", FAILED)
    else:
        site.do(SubmitRun(site.now, "us", "w", 1, b'{"region":"us"}', "x", 0, site.now))
        site.end("us", change("other"))
        site.end("us")
    reload(site, "bad", None)
    assert mailed(site, 2) == ("bad", "")
    site.go_back(2)
    text, warning = mailed(site, 2)
    assert (text, "doesn't see shop@2" in warning) == ("good", True)


def test_a_reader_warns_if_its_date_was_undone_with_the_reload():
    site = load_and_mail()
    site.put("seed")
    play(site, "w", 1, "good")
    reload(site, "bad")
    play(site, "w", 2, "tuesday")
    site.go_back(1)
    assert "went back to shop@1" in mailed(site, 1)[1]


def test_undoing_a_reload_does_not_undo_its_date():
    site = load_and_mail()
    site.put("seed")
    play(site, "w", 1, "good")
    reload(site, "bad")
    reload(site, "worse")
    site.go_back(2)
    assert (site.outdated(), mailed(site, 1)) == ([], ("good", ""))
    site.go_back(1)
    assert ("w", 1) in site.outdated()


def test_a_date_that_has_built_on_the_load_keeps_its_version():
    site = Site()
    site.publish("w", writer())
    site.publish("build", writer(), schedule=Schedule(after=("w",)))
    site.publish("mail", reader(), schedule=Schedule(after=("build",)))
    play(site, "w", 1, "raw")
    play(site, "build", 1, "built")
    run = play(site, "w", 1, "new raw")
    text, warning = mailed(site, 1)
    assert (text, run in warning, ("build", 1) in site.outdated()) == ("built", True, True)


@pytest.mark.parametrize("is_dated", [True, False])
def test_a_writer_of_its_own_run_decides(is_dated):
    site = Site()
    site.publish("w", writer(), CHECK, reader(after=("check",)))
    run = play(site, "w", 1, "own") if is_dated else by_hand(site, "own")
    other = by_hand(site, "other", None, None)
    site.end(run)
    assert (site.given(run), bool(site.warnings(run))) == (["own"], is_dated)
    site.end(run)
    assert other in retry(site, run, "report")
    assert (site.given(run), other in site.warnings(run)[0]) == (["own"], True)


@pytest.mark.parametrize("is_late", [True, False])
def test_an_earlier_date_that_ran_at_the_same_time_is_no_cause_for_a_warning(is_late):
    site = Site()
    site.publish("w", writer(), CHECK, reader(after=("check",)))
    run = play(site, "w", 2, "own")
    site.now += is_late
    play(site, "w", 1, "other")
    site.end(run)
    assert ("for an earlier date" in str(site.warnings(run))) == is_late


def decide(site, run, outcome):
    key = site.ledger.database.one("SELECT run, idx, opened FROM work WHERE run = ?", (run,))
    site.do(DecideTasks(site.now, site.scheduler.epoch, (Decision(*key, outcome),)))


def test_a_skipped_date_gets_the_date_before_it_in_a_parallel_backfill():
    site = load_and_mail(writer(when="{{ true }}"))
    first, second, third = site.backfill("w", [1, 2, 3])
    for run, outcome in ((first, "go"), (second, "skip"), (third, "go")):
        decide(site, run, outcome)
    site.end(first, change("first"))
    site.end(third, change("third"))
    assert mailed(site, 2) == ("first", "")


@pytest.mark.parametrize("since", ["a reload", "an undone date"])
def test_a_skipped_date_does_not_get_a_later_one_after_other_writes(since):
    site = load_and_mail(writer(optional=True))
    play(site, "w", 1, "first")
    play(site, "w", 4, "fourth")
    if since == "a reload":
        by_hand(site, "fourth again")
    else:
        play(site, "w", 2, "second")
        site.go_back(2)
    play(site, "w", 3, FAILED)
    assert mailed(site, 3)[0] == "first"


@pytest.mark.parametrize("how", ["retry", "rerun"])
def test_an_optional_writer_that_failed_leaves_its_base(how):
    site = load_and_mail(writer(optional=True), reader())
    site.put("seed")
    play(site, "w", 1, "monday", None)
    run = play(site, "w", 2, FAILED, None)
    play(site, "w", 3, "wednesday", None)
    assert mailed(site, 2) == ("monday", "")
    retry(site, run, "report") if how == "retry" else site.rerun(run, "report")
    assert site.given(*site.running()) == ["monday"]
    site.end(*site.running())
    site.go_back(1)
    assert list(site.repair_tasks("w")) == [1, 3]


def one_slot(*tasks):
    site = Site(slots=1)
    site.put("old")
    site.put("old", "rates")
    site.publish("inner", reader())
    site.publish("gated", PLAIN, reader(after=("plain",)))
    site.publish("w", *tasks)
    return site


def read_during_publishing(site):
    """Returns what each reader gets, if both datasets change while the first one runs."""
    seen = []
    while site.running():
        key = list(site.attempts)[-1]
        seen += site.given_to(key)
        for name in ("shop", "rates") if seen else ():
            for text in ("a", "b", "c", "new"):
                site.put(text, name)
            site.expire_all(name)
        site.change_leader()
        del site.attempts[key]
        site.report_on(key)
        site.lead()
    return seen


INNER = StartWorkflow("inner")


@pytest.mark.parametrize(
    ("tasks", "expected"),
    [
        ((reader("a"), reader("b")), "old old"),
        ((reader("a"), reader("b", "rates")), "old old"),
        ((reader("a"), reader("b", map=[0, 1])), "old old old"),
        ((PLAIN, reader("a", after=("plain",)), reader("b", after=("plain",))), "old old"),
        ((reader("a"), Task("b", INNER)), "old old"),
        ((Task("a", INNER), Task("b", INNER)), "old old"),
        ((Task("a", INNER, map=[0, 1]),), "old old"),
        ((Task("a", INNER, map=[0, 1], max_parallel=1),), "old new"),
        ((reader("a"), reader("b", "shop@latest")), "old new"),
        ((reader("a"), reader("b", after=("a",))), "old new"),
        ((reader("a"), PLAIN, reader("b", after=("plain",))), "old new"),
        ((reader("a"), Task("b", StartWorkflow("gated"))), "old new"),
    ],
)
def test_readers_that_could_have_started_together_see_one_snapshot(tasks, expected):
    site = one_slot(*tasks)
    run = play(site, "w", 1)
    assert read_during_publishing(site) == expected.split()
    assert (site.state(run), site.warnings(run)) == ("SUCCEEDED", [])
    assert site.ledger.database.query("SELECT * FROM dataset_snapshot") == []


def test_calls_that_are_open_together_see_one_snapshot():
    driver = Task("main", Python("m:main"), dynamic="driver", slots=0)
    site = one_slot(driver, reader(dynamic="called"))
    run, token = play(site, "w", 1), site.ledger.database.value("SELECT token FROM attempt")
    calls = tuple(NewCall(Call("report", each, 0), data=b"{}") for each in "ab")
    site.do(AddCalls(site.now, run, token, Changes(0, calls)))
    assert read_during_publishing(site) == ["old", "old"]


def test_a_retry_sees_a_correction_and_names_the_reader_that_did_not():
    site = one_slot(reader("a"), reader("b"))
    mixed, whole = play(site, "w", 1, None, FAILED), play(site, "w", 2, None, FAILED)
    site.put("corrected")
    assert "--from a" in retry(site, mixed)
    assert (site.given(mixed), "--from a" in site.warnings(mixed)[0]) == (["corrected"], True)
    site.end(mixed)
    assert retry(site, whole, "a") == ""
    assert (read_during_publishing(site), site.warnings(whole)) == (["corrected"] * 2, [])


@pytest.mark.parametrize("is_earlier", [False, True])
@pytest.mark.parametrize(("date", "calls", "wrong"), [(2, 1, True), (4, 1, False), (2, 2, False)])
def test_a_function_that_skips_its_writer_and_reads_a_later_date_fails(
    date, calls, wrong, is_earlier
):
    site = Site(version=15 if is_earlier else None)
    driver = Task("main", Python("m:main"), dynamic="driver", slots=0)
    load_and_mail(driver, writer(dynamic="called"), reader(dynamic="called"), site=site)
    if is_earlier:
        site.queries().database.execute("INSERT INTO earlier_version VALUES ('w', 1)")

    def run_function(date, names):
        run = site.start("w", date)
        token = site.attempts[site.attempt_of(run)].token
        for number, name in enumerate(names):
            call = NewCall(Call(name, "", number), data=b"{}")
            site.do(AddCalls(site.now, run, token, Changes(number, (call,))))
            site.report_on(site.attempts.popitem()[0], change(f"day{date}"))
        site.end(run)
        return run

    for each in (1, 3):
        run_function(each, ["load"])
    run = run_function(date, ["report", "load"][:calls])
    assert ("a later date" in str(site.warnings(run))) == (wrong and is_earlier)
    ended = site.queries().run(run)
    if wrong and not is_earlier:
        assert (ended.state, "a later date" in ended.reason) == ("FAILED", True)
    else:
        assert ended.state == "SUCCEEDED"
        assert mailed(site, date)[0] == f"day{date if calls == 2 else date - 1}"


def test_the_dates_of_one_repair_do_not_warn_about_each_other():
    site = Site()
    site.publish("w", writer(when="{{ true }}"), CHECK, reader(after=("check",)))
    play(site, "w", 1)
    first, second = site.backfill("w", [1, 2])
    for run in (second, first):
        decide(site, run, "go")
        site.end(run, change(run))
    site.end(second)
    assert (site.given(second), site.warnings(second)) == ([second], [])


def test_a_date_that_runs_again_reaches_the_follower_of_its_follower():
    site = load_and_mail()
    site.publish("archive", reader(), schedule=Schedule(after=("mail",)))
    play(site, "w", 1, "bad")
    mailed(site, 1)
    play(site, "w", 1, "good")
    assert mailed(site, 1, "archive") == ("good", "")
