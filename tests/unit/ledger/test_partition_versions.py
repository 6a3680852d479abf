"""Versions, selection and outdated dates of partitions, beyond what the model generates."""

from __future__ import annotations

from random import Random

import pytest
from msgspec.structs import replace

from grampus.api.reruns.acceptance import plan_acceptance
from grampus.api.reruns.dependents import Repaired, _Search
from grampus.domain.access.visible import ALL_NAMES
from grampus.domain.datasets.damage import describe_damage
from grampus.domain.datasets.expiry import KEPT_CHANGES
from grampus.domain.datasets.partitions import PartitionChange
from grampus.domain.workflow import Schedule, StartWorkflow, Task
from grampus.ledger.backfills.repair_commands import Scope
from grampus.ledger.datasets.commands import (
    MAX_PIECE_BYTES,
    DeleteDataset,
    PutPartitions,
    in_pieces,
)
from grampus.ledger.datasets.history import read_undo_points
from grampus.ledger.datasets.large_tables import LargeTables
from grampus.ledger.datasets.partition_sweep import KEEP_STAGED_MS
from grampus.ledger.datasets.queries import find_own_blobs, read_version
from grampus.ledger.date_states.summary import describe_ticks
from grampus.ledger.links.queries import count_outdated_by
from grampus.ledger.runs.commands import DeleteRun
from grampus.ledger.runs.partition_rows import MANY_PARTITIONS
from tests.support.worlds.datasets_site import blob, change, without_undo  # noqa: F401
from tests.support.worlds.runs_book import refused
from tests.support.worlds.table_site import ITEM, TODAY, YESTERDAY, TableSite, reads, writes
from tests.unit.ledger.test_dataset_flow import FAILED, retry
from tests.unit.ledger.test_ledger_dataset_runs import PLAIN

AFTER_LOAD = Schedule(after=("load",))
EVER = 2**62


@pytest.fixture
def site():
    site = TableSite()
    site.publish("load", writes(TODAY))
    site.publish("week", reads(TODAY, YESTERDAY), schedule=AFTER_LOAD)
    return site


def load(site, *dates):
    return [site.play("load", date, {f"day={date}": f"rows{date}"}) for date in dates]


def load_and_report(site, *dates):
    return [load(site, date) and site.play("week", date, None) for date in dates]


def count_rows(site):
    sql = "SELECT name FROM sqlite_schema WHERE type = 'table' AND name GLOB '*partition*'"
    counts = {name: site.db.value(f"SELECT count(*) FROM {name}") for (name,) in site.db.query(sql)}
    return {name: count for name, count in counts.items() if count}


def error_of(site, run):
    return site.db.value("SELECT error FROM attempt WHERE run = ?", (run,))


def test_a_gap_in_a_backfill_is_listed_and_repaired(site):
    first, second = site.backfill("load", [1, 2])
    site.lead()
    site.succeed(site.attempt_of(second), {"day=2": "b"})
    report = site.play("week", 2, None)
    site.succeed(site.attempt_of(first), {"day=1": "a"})
    queries = site.queries()
    assert (
        describe_ticks(queries, "week", ALL_NAMES)[2].why == "read sales/day=1, which has changed"
    )
    assert count_outdated_by(queries, site.db.value("SELECT id FROM backfill"), ALL_NAMES) == 1
    (accepted,) = plan_acceptance(queries, Scope("load", 1, 1, True), ALL_NAMES, site.now).commands
    assert (accepted.name, accepted.ticks) == ("week", (2,))
    assert site.repair_tasks("week") == {2: "report"}
    repair = site.rerun(report, "report")
    assert site.seen(repair) == ({"day=1": "a", "day=2": "b"}, "")
    site.end(repair)
    assert site.outdated() == []


def test_the_dependents_of_a_date_include_the_readers_of_its_partitions(site):
    load_and_report(site, 1, 2, 3)
    uses = _Search(site.queries(), "load").uses_of([Repaired("", 1, None)])
    assert {(each.schedule, each.tick) for each, _, _ in uses} == {("week", 1), ("week", 2)}


@pytest.mark.parametrize("is_accepted", [True, False])
def test_a_rerun_that_reuses_the_reader_is_only_current_if_that_was_accepted(site, is_accepted):
    site.publish("mail", reads(TODAY), PLAIN)
    run = site.play("mail", 1, None, None)  # The dataset doesn't exist yet.
    load(site, 1)
    if is_accepted:
        wanted = Scope("mail", 0, EVER, False)
        site.do(*plan_acceptance(site.queries(), wanted, ALL_NAMES, site.now).commands)
    site.end(run := site.rerun(run, "plain"))
    assert site.outdated() == ([] if is_accepted else [("mail", 1)])
    site.put_some({"day=1": "again"})
    site.end(site.rerun(run, "plain"))
    assert site.outdated() == [("mail", 1)]


@pytest.mark.parametrize(
    ("selectors", "is_outdated"),
    [(("y=1",), True), (("*/m=1",), True), (("y=11",), False), (("*/m=2",), False)],
)
@pytest.mark.parametrize("is_running", [True, False])
def test_a_reader_in_a_sub_run_names_folders(site, selectors, is_outdated, is_running):
    site.put_some({"y=1/m=1": "a", "y=11/m=2": "b"}, depth=2)
    site.publish("inner", reads(*selectors))
    site.publish("outer", Task("sub", StartWorkflow("inner")))
    site.play("outer", 1)
    steps = [lambda: site.succeed(*site.attempts), lambda: site.put_some({"y=1/m=1": "c"})]
    for step in reversed(steps) if is_running else steps:
        step()
    assert site.repair_tasks("outer") == ({1: "sub/report"} if is_outdated else {})


def test_latest_shows_later_dates(site):
    site.publish("all", reads("day=*", dataset="sales@latest"), schedule=AFTER_LOAD)
    load(site, 1, 2)
    assert len(site.seen(site.start("all", 1))[0]) == 2


def test_a_run_is_not_outdated_by_its_own_writer(site):
    load(site, 1)
    site.publish("w", reads(), writes(TODAY, after=("report",)))
    run = site.play("w", 2, None, {"day=2": "own"})
    assert (site.outdated(), site.warnings(run)) == ([], [])


@pytest.mark.parametrize("part", [TODAY, "day=1"])
def test_a_writer_only_warns_of_another_date_in_its_own_partition(site, part):
    site.publish("w", writes(part), writes(part, name="clean", after=("load",)))
    site.end(monday := site.play("w", 1, {"day=1": "a"}), state=FAILED)
    site.play("w", 2, {"day=2" if part == TODAY else part: "b"}, {})
    retry(site, monday)
    assert bool(site.seen(monday)[1]) == (part != TODAY)


def test_a_repeated_element_sees_the_snapshot_of_the_others(site):
    site.publish("each", reads(TODAY, map=[1, 2]), schedule=AFTER_LOAD)
    load(site, 1, 2)
    site.end(run := site.play("each", 1, None), state=FAILED)
    site.lead()
    site.put_some({"day=1": "fixed"})
    run = site.rerun(run, "+unfinished")
    assert site.seen(run) == ({"day=1": "rows1"}, "")
    site.succeed(site.attempt_of(run))
    assert site.outdated() == [("each", 1)]


def test_going_back_for_one_partition_undoes_only_its_date(site):
    site.put_some({"day=1": "old"})
    load(site, 1, 2)
    assert site.take_back(1, "day=1") == (4, True)
    assert (site.table(), site.outdated()) == ({"day=1": "old", "day=2": "rows2"}, [("load", 1)])
    site.take_back(3, "day=1")
    assert site.outdated() == []
    assert "sales@1 has no day=2" in refused(site.take_back(1, "day=2"), "not-found")


def test_a_conversion_keeps_the_earlier_versions(site):
    site.put("whole", "sales")
    site.play("week", 1, None)
    assert "dataset convert sales" in refused(site.put_some({"day=1": "a"}), "conflict")
    assert "just changed" in refused(site.put_some({}, base=7, converts=True), "conflict")
    assert site.put_some({"day=1": "a"}, base=1, converts=True) == (2, True)
    assert "upgrade your client" in refused(site.put("other", "sales"), "conflict")
    assert "isn't partitioned" in refused(site.take_back(1, "day=1"), "conflict")
    assert (read_version(site.queries(), "sales", 1).blobs, site.outdated()) == (
        (blob("whole"),),
        [],
    )
    site.go_back(1, "sales")
    assert (site.latest("sales"), site.outdated()) == ((3, "whole"), [("week", 1)])
    site.go_back(2, "sales")
    load(site, 2, 3)
    site.expire_all("sales")
    assert (site.table()["day=1"], site.kept("whole", "a")) == ("a", ["a"])


def test_a_trial_stores_its_differences_and_outlives_the_real_data(site):
    site.put_some({f"day={day}": f"rows{day}" for day in range(3)})
    site.trial("t", writes("*"), atomic=True)
    site.lead()
    site.succeed(site.attempt_of("t"), {"day=0": None, "day=1": "private"})
    site.tidy()
    assert count_rows(site)["dataset_partition"] == 5
    hashes = [blob("private"), blob("rows2")]
    assert find_own_blobs(site.queries(), "sales", hashes) == {hashes[1]}
    assert find_own_blobs(site.queries(), "other", hashes, "t") == set()
    site.do(DeleteDataset(site.now, "sales"))
    site.tidy()
    assert site.table(run="t") == {"day=1": "private", "day=2": "rows2"}
    assert set(hashes) <= set(site.queries().named_blobs("", 10))
    site.do(DeleteRun(site.now, "t"))
    site.tidy()
    assert count_rows(site) == {}


def test_a_failed_atomic_run_continues_from_its_draft(site):
    load(site, 1)
    site.publish("w", writes(ITEM, map=[2, 3]), reads(), atomic=True)
    site.end(run := site.play("w", 1, {"day=2": "b"}, {"day=3": "c"}), state=FAILED)
    site.tidy()
    assert len(site.table()) == 1
    site.end(run := site.rerun(run, "+unfinished"))
    assert (len(site.table()), site.versions("sales")) == (3, [1, 2])
    site.undo(run)
    view = read_version(site.queries(), "sales", None).view
    assert (view.partitions, view.files, view.size) == (1, 1, len("rows1"))


@pytest.mark.parametrize(
    ("selector", "texts", "error"),
    [
        (TODAY, {"day=2": "x"}, "isn't in its `writes`"),
        ("*", {"a/b": "x"}, "have 1 level of folders"),
        ("*", {"a": "x", "b": "x"}, "would have 3 partitions"),
        ("*", None, "did not report which partitions"),
    ],
)
def test_changes_that_do_not_fit_fail_the_attempt(site, monkeypatch, selector, texts, error):
    monkeypatch.setattr("grampus.ledger.runs.apply.datasets.partition_commits.MAX_PARTITIONS", 2)
    load(site, 1)
    site.publish("w", writes(selector))
    if texts is None:
        site.end(run := site.play("w", 1), change("whole", "sales"))
    else:
        run = site.play("w", 1, texts)
    assert (error in error_of(site, run), site.versions("sales")) == (True, [1])


def test_an_abandoned_upload_is_released_in_pieces(site, monkeypatch):
    monkeypatch.setattr("grampus.ledger.datasets.partition_sweep.MAX_ROWS", 2)
    site.stage("put", {name: name for name in "abcde"})
    site.tidy()
    assert site.kept("a") == ["a"]
    site.now += KEEP_STAGED_MS + 1
    site.tidy()
    assert count_rows(site) == {}
    put = PutPartitions(site.now, "sales", "put", 5, 1, 0, "ann", "")
    assert "is missing" in refused(site.do(put), "conflict")


def test_the_advice_for_damage_names_the_partition(site):
    load(site, 1, 2)
    site.put_some({"day=1": "lost"})
    error = describe_damage("sales", 3, blob("lost"), "is missing")
    site.end(run := site.play("week", 1), state=FAILED, error=error)
    assert error_of(site, run).endswith("grampus dataset put sales/day=1 sales@2")


def test_reports_leave_the_event_loop_while_a_run_uses_a_large_table(site):
    site.end(site.play("week", 1))
    report = site.log[-1]
    run = site.play("week", 2)
    assert site.ledger.is_light(report)
    site.put_some({f"day={day}": "rows" for day in range(MANY_PARTITIONS + 1)})
    assert (site.ledger.is_light(report), LargeTables(site.db).users) == (False, {run})
    site.end(run)
    assert site.ledger.is_light(report)
    site.play("week", 3)
    assert not site.ledger.is_light(report)


@pytest.mark.usefixtures("without_undo")
@pytest.mark.parametrize("selector", ["now", "n*"])
@pytest.mark.parametrize("is_corrected", [True, False])
def test_a_reused_reader_stays_outdated_after_its_correction_expires(site, selector, is_corrected):
    site.publish("w", writes("now"))
    site.publish("mail", reads(selector), PLAIN)
    first = site.play("w", 1, {"now": "bad"})
    run = site.play("mail", 1, None, None)
    if is_corrected:
        again = site.rerun(first, "load")
        site.lead()
        site.succeed(site.attempt_of(again), {"now": "good"})
    for date in range(2, 8):
        site.play("w", date, {"now": f"rows{date}" if is_corrected else f"bad~{date}"})
    site.tidy()
    site.end(run := site.rerun(run, "plain"))
    assert site.outdated() == ([("mail", 1)] if is_corrected else [])
    run = site.rerun(run, "report")
    site.lead()
    site.end(run)
    assert site.outdated() == []


def test_undoing_one_date_leaves_the_parallel_dates(site):
    runs = dict(enumerate(site.backfill("load", [1, 2, 3]), 1))
    site.lead()
    for date in (3, 2, 1):
        site.succeed(site.attempt_of(runs[date]), {f"day={date}": f"rows{date}"})
    site.undo(runs[2])
    assert (site.table(), site.outdated()) == ({"day=1": "rows1", "day=3": "rows3"}, [("load", 2)])


def test_a_rerun_that_reuses_the_writer_of_a_restored_partition_stays_outdated(site):
    site.put_some({"day=1": "old"})
    site.publish("w", writes(TODAY), PLAIN)
    run = site.play("w", 1, None, {"day=1": "new"})
    assert site.take_back(1, "day=1") == (3, True)
    site.end(run := site.rerun(run, "plain"))
    assert site.outdated() == [("w", 1)]
    run = site.rerun(run, "load")
    site.lead()
    site.succeed(site.attempt_of(run), {"day=1": "newer"})
    assert site.outdated() == []


def test_the_indexes_find_the_same_undo_points_as_the_whole_history(site):
    random, found = Random(1), {}
    sql = "INSERT INTO dataset_write VALUES (?, ?, 'w', 0, ?, '', '', ?, ?, 0, 0)"
    for name in map(str, range(1, 30)):
        ids = ["", *map(str, range(int(name)))]
        for version in range(1, 5 * int(name)):
            run = random.choice(["", random.choice(ids)])
            site.db.execute(sql, (name, version, run, random.randint(1, 2), random.choice(ids)))
        found[name] = read_undo_points(site.db, name)

    def spans(name, rows):
        sql = f"SELECT min(version) - 1, max(version) FROM dataset_write WHERE name = ? AND {rows}"
        return site.db.query(f"{sql} ORDER BY 2 DESC LIMIT {KEPT_CHANGES}", (name,))

    for name, points in found.items():
        runs = spans(name, "top != '' GROUP BY top, round")
        others = spans(name, "backfill != '' GROUP BY backfill")
        others += spans(name, "top = '' GROUP BY version")
        assert points == {before for before, _ in runs + others} | {after for _, after in runs}


def test_dropping_partitions_leaves_the_others(site):
    site.put_some({"day=1": "a", "day=10": "b", "day=2": "c"})
    assert site.drop("day=1*") == (2, True)
    assert site.table() == {"day=2": "c"}


def test_large_changes_are_staged_in_pieces_that_fit():
    changes = [PartitionChange(name, None, bytes(MAX_PIECE_BYTES // 3)) for name in "abcde"]
    assert [len(piece) for piece in in_pieces(changes)] == [2, 2, 1]


def test_a_rerun_takes_over_the_names_of_only_the_reused_tasks(site):
    site.publish("both", writes(TODAY), replace(reads(TODAY), after=("load",)))
    first = site.play("both", 1, {"day=1": "a"}, None)
    site.publish("both", writes(TODAY), replace(reads(YESTERDAY), after=("load",)))
    sql = "SELECT count(*) FROM task_selectors WHERE run = ?"
    assert [site.db.value(sql, (run,)) for run in (first, site.rerun(first, "report"))] == [2, 1]


def test_a_new_partition_needs_the_keys_of_the_others(site):
    assert "other keys" in refused(site.put_some({"day=1": "a", "dya=2": "b"}), "conflict")
    load(site, 1)
    assert "dya=2 has other keys" in refused(site.put_some({"dya=2": "b"}), "conflict")
    site.publish("typo", writes("*"))
    assert "such as day=1" in error_of(site, site.play("typo", 1, {"Day=2": "b"}))
    site.put_some({"day=1": None, "date=1": "a"})
    assert site.table() == {"date=1": "a"}
