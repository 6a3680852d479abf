"""The five rules of data in the ledger, one fact at a time. The model tests whole histories."""

from __future__ import annotations

import pytest

from grampus.domain.datasets.runs_by_hand import GIVEN_DAY
from grampus.domain.run import AttemptState
from grampus.domain.workflow import DatasetRead, Schedule, Shell, StartWorkflow, Task
from grampus.ledger.links.commands import AcceptDates
from grampus.ledger.runs.commands import RetryRun, SubmitRun
from tests.support.worlds.datasets_site import Site, change, reader, writer
from tests.support.worlds.table_site import ITEM, TODAY, YESTERDAY, TableSite, reads, writes
from tests.unit.ledger.test_dataset_flow import play
from tests.unit.ledger.test_dataset_reloads import load_and_mail, mailed

AFTER = {"schedule": Schedule(after=("load",))}


def load_and_report(*selectors, load=None, **options):
    site = TableSite()
    site.publish("load", load or writes("*"))
    site.publish("report", reads(*selectors, **options), **AFTER)
    site.play("load", 1, {"day=1": "one"})
    return site


def start_by_hand(site, workflow="load", mark=""):
    site.now += 1
    run = f"by-hand-{site.now}"
    assert site.do(SubmitRun(site.now, run, workflow, 1, b"{}", run + mark, 0, site.now))
    site.lead()
    return run


def error_of(site, run):
    return site.db.value("SELECT error FROM attempt WHERE run = ? ORDER BY token DESC", (run,))


# -- rule 1


def test_a_follower_gets_the_rows_that_a_later_date_has_delivered():
    site = load_and_report(TODAY)
    site.play("load", 2, {"day=1": "one and late", "day=2": "two"})
    assert site.seen(site.start("report", 1)) == ({"day=1": "one and late"}, "")


def test_a_retry_of_the_report_gets_what_was_written_since_its_own_load():
    site = TableSite()
    site.publish("w", writes("*"), reads(TODAY))
    run = site.play("w", 1, {"day=1": "one"})
    site.end(run, state=AttemptState.FAILED)
    site.play("w", 2, {"day=1": "one and late", "day=2": "two"}, None)
    site.do(RetryRun(site.now, run, "", "ann"))
    assert site.seen(run) == ({"day=1": "one and late"}, "")


def test_the_elements_of_a_map_share_a_snapshot_and_a_change_outdates_it():
    site = load_and_report(ITEM, map=[1, 2], max_parallel=1)
    site.put_some({"day=2": "two"})
    run = site.play("report", 1, None)
    site.put_some({"day=2": "fixed"})
    assert site.seen(run)[0] == {"day=2": "two"}
    site.succeed(site.attempt_of(run))
    assert site.outdated() == [("report", 1)]


@pytest.mark.parametrize("is_atomic", [False, True])
def test_a_reader_of_latest_follows_the_writers_of_its_run(is_atomic):
    site = TableSite()
    site.publish("w", writes(TODAY), reads(dataset="sales@latest"), atomic=is_atomic)
    run = site.play("w", 1)
    assert len(site.attempts) == 1
    site.succeed(site.attempt_of(run), {"day=1": "one"})
    assert site.seen(run)[0] == {"day=1": "one"}


# -- rule 2


def test_a_reader_of_an_unpartitioned_dataset_gets_the_version_of_its_date():
    site = Site()
    site.publish("w", writer())
    site.publish("mail", reader(), schedule=Schedule(after=("w",)))
    play(site, "w", 1, "monday")
    play(site, "w", 2, "tuesday")
    assert mailed(site, 1) == ("monday", "")
    play(site, "w", 1, "reloaded")
    assert site.outdated() == [("mail", 1)]
    assert mailed(site, 1) == ("reloaded", "")


# -- rule 4

CHANGES = {
    "a later date": (lambda site: site.play("load", 5, {"day=1": "late"}), True),
    "a put": (lambda site: site.put_some({"day=1": "fixed"}), True),
    "a run empties it": (
        lambda site: (site.put_some({"day=7": "x"}), site.play("load", 5, {"day=1": None})),
        True,
    ),
    "a day that it lacked": (lambda site: site.play("load", 5, {"day=0": "zero"}), True),
    "going back": (lambda site: site.take_back(1, "day=1"), True),
    "the same bytes": (lambda site: site.play("load", 5, {"day=1": "second~later"}), False),
    "another day": (lambda site: site.play("load", 5, {"day=5": "five"}), False),
    "a day with a longer name": (lambda site: site.put_some({"day=10": "ten"}), False),
    "a drop": (lambda site: site.drop("day=1"), False),
}


@pytest.mark.parametrize("when", ["after the run", "during the run", "before a rerun that reuses"])
@pytest.mark.parametrize("what", CHANGES)
def test_what_outdates_a_date(what, when):
    site, (act, outdates) = TableSite(), CHANGES[what]
    site.publish("load", writes("*"))
    mail = Task("mail", Shell("true"), ("report",))
    site.publish("report", reads(TODAY, YESTERDAY), mail)
    site.play("load", 1, {"day=1": "first"})
    site.play("load", 2, {"day=1": "second"})
    run = site.play("report", 1, None)
    if when != "during the run":
        site.end(run)
    act(site)
    if when == "during the run":
        site.end(run)
    elif when != "after the run":
        site.end(site.rerun(run, "mail"))
    assert (("report", 1) in site.outdated()) == outdates


@pytest.mark.parametrize("changed", [["a=1/b=x"], ["a=1/b=x", "a=1/b=y"], ["a=1/b=x", "a=2/b=y"]])
@pytest.mark.parametrize(
    ("selector", "outdates"),
    [
        *((x, True) for x in ("a=1", "a=1/b=*", "a=*/b=x", "a=1*", "a=1/b=x*", "*", "*=*1")),
        *(
            (x, False)
            for x in ("a=3", "a=3/b=*", "a=*/b=z", "a=11*", "a=1/b=xx*", "a=1*1", "*/*/c*")
        ),
    ],
)
def test_folders_and_patterns_are_outdated_by_what_they_match(selector, outdates, changed):
    site = TableSite()
    site.publish("report", reads(selector))
    site.play("report", 1, None)
    site.put_some(dict.fromkeys(changed, "new"), depth=2)
    assert bool(site.outdated()) == outdates


@pytest.mark.parametrize("name", ["day={day}/store={store}", "store={store}/day={day}"])
def test_many_patterns_and_partitions_outdate_only_what_matches(name):
    site = TableSite()
    for date in range(1, 4):
        days = range(100 * date, 100 * date + 60)
        site.publish(f"r{date}", reads(*(name.format(day=x, store="*") for x in days)))
        site.play(f"r{date}", date, None)
    for day, outdated in (199, []), (259, [("r2", 2)]):
        site.put_some({name.format(day=day, store=x): "new" for x in range(300)}, depth=2)
        assert site.outdated() == outdated


@pytest.mark.parametrize("limit", ["MAX_LINKS", "MAX_SHAPES"])
def test_beyond_a_limit_a_reader_misses_no_change(monkeypatch, limit):
    monkeypatch.setattr(f"grampus.ledger.runs.apply.datasets.named_partitions.{limit}", 1)
    site = load_and_report("day=1*", "day=22*")
    site.play("report", 1, None)
    assert site.db.value("SELECT count(*) FROM tick_link WHERE used GLOB '#*'") == 1
    site.put_some({"day=223": "new"})
    assert site.outdated() == [("report", 1)]


def test_a_second_rerun_of_a_writer_does_not_outdate_its_date():
    site = TableSite()
    site.publish("w", reads(TODAY), writes(TODAY, after=("report",)))
    first = site.play("w", 1, None, {"day=1": "one"})
    for text in "two", "three":
        run = site.rerun(first, "load")
        site.lead()
        site.succeed(site.attempt_of(run), {"day=1": text})
    assert site.outdated() == []


def test_nothing_outdates_a_reader_of_latest():
    site = load_and_report(TODAY, dataset="sales@latest")
    site.play("report", 1, None)
    site.put_some({"day=1": "fixed"})
    assert site.outdated() == []


def test_the_writes_of_a_date_only_outdate_other_dates():
    site = TableSite()
    site.publish("w", reads(TODAY, YESTERDAY), writes(TODAY, after=("report",)))
    site.publish("waits", Task("t", Shell("true")), schedule=Schedule(after=("w/report",)))
    site.play("w", 1, None, {"day=1": "one"})
    site.play("w", 2, None, {"day=2": "two"})
    assert site.outdated() == []
    site.play("w", 1, None, {"day=1": "fixed"})
    assert site.outdated() == [("w", 2)]


def test_another_schedule_of_the_same_tick_is_another_date():
    site = TableSite()
    daily = Schedule(cron="0 0 * * *")
    tasks = reads(TODAY), writes(TODAY, after=("report",))
    site.publish("w", *tasks, schedules={"eu": daily, "us": daily})
    for name in "eu", "us":
        (run,) = site.backfill(f"w/{name}", [1])
        for texts in None, {"day=1": name}:
            site.lead()
            site.succeed(site.attempt_of(run), texts)
    assert site.outdated() == [("w/eu", 1)]


@pytest.mark.parametrize("is_new_run", [True, False])
def test_a_map_that_reads_what_its_elements_write_is_repaired_as_a_whole(is_new_run):
    site = TableSite()
    read = DatasetRead("in", partitions=("day={{ item - 1 }}",), allow_missing=True)
    site.publish("w", writes(ITEM, map=[1, 2], max_parallel=1, reads={"sales": read}))
    run = site.play("w", 1)
    site.put_some({"day=0": "zero"})
    for day in (1, 2):
        site.succeed(site.attempt_of(run), {f"day={day}": "sum"})
    assert site.repair_tasks("w") == {1: "load"}
    if is_new_run:
        run = site.rerun(run, "load")
    else:
        site.do(RetryRun(site.now, run, "load", "ann"))
    site.lead()
    for day in (1, 2):
        site.succeed(site.attempt_of(run), {f"day={day}": "new sum"})
    assert site.outdated() == []


def test_an_accepted_date_stays_current_until_the_next_change():
    site = TableSite()
    site.publish("report", reads(TODAY), Task("mail", Shell("true"), ("report",)))
    run = site.play("report", 1, None, None)
    site.put_some({"day=1": "one"})
    site.do(AcceptDates(site.now, "report", (1,), 2**62, ()))
    site.end(site.rerun(run, "mail"))
    assert site.outdated() == []
    site.put_some({"day=1": "fixed"})
    assert site.outdated() == [("report", 1)]


def test_a_trial_outdates_nothing_and_needs_no_tick():
    site = load_and_report(TODAY)
    site.play("report", 1, None)
    site.trial("trial", writes("day=1"), name="load")
    site.lead()
    site.succeed(site.attempt_of("trial"), {"day=1": "tried"})
    assert (site.state("trial"), site.outdated()) == ("SUCCEEDED", [])


# -- rule 5


@pytest.mark.parametrize("how", ["itself", "atomic", "in a sub-run", "after a put", "renamed"])
@pytest.mark.parametrize("text", ["other", None])
def test_a_run_by_hand_fails_if_it_changes_a_partition_of_a_date(how, text):
    site, name = TableSite(), "load"
    site.publish("inner", writes("*"))
    task = Task("call", StartWorkflow("inner")) if how == "in a sub-run" else writes("*")
    site.publish(name, task, atomic=how == "atomic")
    site.play(name, 0)
    site.succeed(*site.attempts, {"day=1": "one"})
    if how == "after a put":
        site.put_some({"day=1": "fixed"})
    if how == "renamed":
        site.publish(name := "newer", task, renamed_from="load")
    before, run = site.table(), start_by_hand(site, name)
    (key,) = site.attempts
    writer = site.attempts[key].run
    site.succeed(key, {"day=1": text, "day=2": "two"})
    assert (site.state(run), site.table()) == ("FAILED", before)
    assert "sales/day=1" in error_of(site, writer)
    assert f"grampus run start {name} --tick 1970-01-01T00:00:00Z" in error_of(site, writer)


@pytest.mark.parametrize(
    ("workflow", "mark", "texts"),
    [
        ("load", "", {"day=1": "one~later", "day=2": "two"}),
        ("load", GIVEN_DAY, {"day=1": "other"}),
        ("another", "", {"day=1": "other"}),
    ],
)
def test_other_runs_by_hand_may_write(workflow, mark, texts):
    site = load_and_report(TODAY)
    site.publish("another", writes("*"))
    for _ in range(2):
        site.succeed(site.attempt_of(run := start_by_hand(site, workflow, mark)), texts)
        assert site.state(run) == "SUCCEEDED"
        texts = {"day=2": "again"}


def test_a_given_day_does_not_excuse_a_name_from_the_tick():
    site = TableSite()
    site.publish("load", writes("year={{ tick.year }}"))
    site.play("load", 1, {"year=1970": "one"})
    run = start_by_hand(site, mark=GIVEN_DAY)
    site.succeed(site.attempt_of(run), {"year=1970": "other"})
    assert site.state(run) == "FAILED"


def test_a_run_by_hand_may_write_a_day_that_was_dropped():
    site = load_and_report(TODAY)
    site.drop("day=1")
    site.succeed(site.attempt_of(start_by_hand(site)), {"day=1": "other"})
    assert site.table() == {"day=1": "other"}


def test_a_run_by_hand_is_no_reload_and_readers_warn():
    site = load_and_mail()
    play(site, "w", 1, "december")
    mailed(site, 1)
    site.end(run := start_by_hand(site, "w"), change("january"))
    assert site.outdated() == []
    text, warning = mailed(site, 1)
    assert text == "december"
    assert f"{run}, started by hand" in warning
    assert "with --tick" in warning
