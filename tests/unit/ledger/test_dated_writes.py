"""What a date's write does to a table that other dates, its earlier runs and puts have written."""

from __future__ import annotations

import pytest

from grampus.api.reruns.preview import warn_of_later_run
from grampus.domain.access.visible import ALL_NAMES
from grampus.domain.datasets.layers import MAX_LAYERS, Layer, find_place, shorten
from grampus.domain.reruns.selection import UNFINISHED
from grampus.domain.run import AttemptState, RunState
from grampus.domain.workflow import DatasetWrite, Schedule, Shell, StartWorkflow, Task
from grampus.errors import Refused
from grampus.ledger.datasets.history import read_origin
from grampus.ledger.datasets.undo_plan import plan_undo, read_undone_runs
from grampus.ledger.date_states.states import read_states
from grampus.ledger.runs.commands import DeleteWorkflow, PauseRun, RetryRun, SubmitRun
from grampus.ledger.runs.flow_commands import SubmitPart
from tests.support.worlds.datasets_site import change, reader, writer
from tests.support.worlds.table_site import ITEM, TODAY, TableSite, reads
from tests.support.worlds.writers_site import CALLER, WritersSite, writes
from tests.unit.ledger.test_data_rules import error_of, start_by_hand

FAILED = AttemptState.FAILED
SHAPES = ["plain", "atomic", "sub-workflow", "atomic sub-workflow"]
FAR = 10**14


def task(*selectors, name="load", dataset="sales", replace=False, allow_empty=False, **options):
    entry = DatasetWrite("out", selectors, replace, allow_empty)
    return Task(name, Shell("true"), writes={dataset: entry}, **options)


SNAPSHOT = task(name="top", dataset="shop", replace=True, after=("load",))


class Tables(TableSite):
    """Its workflow `w` has the given tasks, or starts them as a sub-workflow."""

    def __init__(self, *tasks, shape="plain", version=None):
        super().__init__(version=version)
        options = {"atomic": "atomic" in shape}
        if "sub" in shape:
            self.publish("inner", *tasks, **options)
            self.publish("w", Task("sub", StartWorkflow("inner")))
        else:
            self.publish("w", *tasks, **options)

    def begin(self, date, workflow="w", params=b"{}"):
        run = f"{workflow}-{date}-{len(self.log)}"
        version = self.db.value("SELECT version FROM workflow WHERE name = ?", (workflow,))
        assert self.do(SubmitRun(self.now, run, workflow, version, params, run, 0, date))
        self.lead()
        return run

    def step(self, outcome):
        """Ends the next attempt. A tuple adds to partitions, and a text is a whole dataset."""
        key = min(self.attempts)
        if outcome is FAILED:
            del self.attempts[key]
            self.report_on(key, state=FAILED)
        elif isinstance(outcome, str):
            del self.attempts[key]
            before = self.base(key) if outcome.startswith("+") else ""
            self.report_on(key, change(before + outcome))
        elif isinstance(outcome, tuple):
            (part, rows), base = outcome, self.seen_by(key)[0]
            self.succeed(key, {part: base.get(part, "") + rows})
        else:
            self.succeed(key, outcome)
        self.lead()

    def base(self, key):
        sql = "SELECT v.data FROM dataset_use u JOIN dataset_version v USING (name, trial, version)"
        found = self.db.value(f"{sql} WHERE session = ? AND n = ?", key)
        return (found or b"").decode()

    def run(self, date, *outcomes, **options):
        run = self.begin(date, **options)
        for outcome in outcomes:
            self.step(outcome)
        return run

    def retry(self, run, *outcomes, tasks=""):
        answer = self.do(RetryRun(self.now, run, tasks, "ann"))
        self.lead()
        for outcome in outcomes:
            self.step(outcome)
        return answer

    def error(self):
        return self.db.value("SELECT error FROM attempt ORDER BY token DESC")


# -- the latest date's version is the table


@pytest.mark.parametrize("shape", SHAPES)
def test_an_older_date_leaves_a_partition_alone_and_outdates_the_later_one(shape):
    site = Tables(task("*", replace=True), shape=shape)
    site.run(1, {"day=1": "4"})
    site.run(3, {"day=1": "7", "day=3": "3"})
    site.run(1, {"day=1": "7~again"})
    assert site.outdated() == []
    site.run(1, {"day=1": "8"})
    assert (site.table(), site.outdated()) == ({"day=1": "7", "day=3": "3"}, [("w", 3)])
    assert site.repair_tasks("w") == {3: "sub/load" if "sub" in shape else "load"}
    site.run(3, {"day=1": "8", "day=3": "3"})
    assert (site.table()["day=1"], site.outdated()) == ("8", [])


@pytest.mark.parametrize("shape", SHAPES)
def test_an_older_date_keeps_its_snapshot_for_its_own_readers(shape):
    site = Tables(task(dataset="shop", replace=True), writer("clean"), shape=shape)
    site.publish("mail", reader(), schedule=Schedule(after=("w",)))
    site.run(5, "friday", "+clean")
    site.run(1, "monday", "+clean")
    assert (site.latest()[1], site.outdated()) == ("friday+clean", [("w", 5)])
    assert "sub" in shape or site.repair_tasks("w") == {5: "clean,load"}
    for date, text in (1, "monday+clean"), (5, "friday+clean"):
        mail = site.begin(date, "mail")
        assert (site.given(mail), site.warnings(mail)) == ([text], [])
        site.end(mail)


def test_a_follower_changes_the_snapshot_of_its_own_date():
    site = Tables(task(dataset="shop", replace=True))
    site.publish("clean", writer(), schedule=Schedule(after=("w",)))
    for date, text in (5, "friday"), (1, "monday"):
        site.run(date, text)
        site.run(date, "+clean", workflow="clean")
    assert site.latest()[1] == "friday+clean"
    assert site.repair_tasks("w") == {5: "load"}


def test_a_later_date_that_only_adds_hides_no_replacement():
    site = Tables(task(dataset="shop", replace=True))
    site.publish("hourly", writer())
    site.run(5, "+rows", workflow="hourly")
    site.run(1, "compacted")
    assert (site.latest()[1], site.outdated()) == ("compacted", [])


def test_the_dates_of_a_deleted_workflow_hide_nothing():
    site = Tables(task("*", replace=True), SNAPSHOT)
    site.publish("new", task("*", replace=True), SNAPSHOT)
    site.run(5, {"day=0": "old"}, "old")
    site.do(DeleteWorkflow(site.now, "w"))
    site.run(1, {"day=0": "new"}, "new", workflow="new")
    assert (site.table(), site.latest()[1]) == ({"day=0": "new"}, "new")


def test_an_earlier_backfill_of_another_workflow_does_not_spare_the_latest_date():
    site = Tables(task(dataset="shop", replace=True))
    site.publish("history", task(dataset="shop", replace=True))
    site.run(5, "same")
    site.run(1, "same", workflow="history")
    assert site.outdated() == []
    site.run(2, "other")
    assert site.outdated() == [("w", 5)]


def test_the_version_that_brings_the_table_back_has_its_date():
    site = Tables(task(dataset="shop", replace=True))
    for date in 5, 1, 2:
        site.run(date, str(date))
    ticks = [read_origin(site.queries(), "shop", x, ALL_NAMES).tick for x in site.versions()]
    assert ticks == [5, 1, 5, 2, 5]


def test_a_later_date_that_has_yet_to_succeed_stays_outdated_if_it_reuses_its_writer():
    site = Tables(task("*", replace=True), Task("send", Shell("true"), after=("load",)))
    wednesday = site.run(3, {"day=1": "7"}, FAILED)
    site.run(1, {"day=1": "8"}, None)
    site.retry(wednesday, None)
    assert site.outdated() == [("w", 3)]
    site.retry(wednesday, {"day=1": "8"}, None, tasks="load")
    assert site.outdated() == []


@pytest.mark.parametrize("selectors", [(), ("day=1",)])
def test_an_older_date_adds_nothing_to_the_folder_that_a_later_one_has_replaced(selectors):
    site = Tables(task(*selectors, replace=True))
    site.run(3, {"day=1/region=eu": "new"})
    site.run(1, {"day=1/region=eu": "old", "day=1/region=us": "old"})
    site.run(2, {"day=1/region=asia": "old", "day=1/region=eu": None})
    assert site.table() == {"day=1/region=eu": "new"}


@pytest.mark.parametrize("order", [(1, FAR), (FAR, 1)])
def test_a_future_date_hides_no_due_one(order):
    site = Tables(task("*", replace=True), SNAPSHOT)
    for date in order:
        site.run(date, {"day=0": str(date), f"day={date}": "x"}, str(date))
    assert site.table() == {"day=0": "1", "day=1": "x", f"day={FAR}": "x"}
    assert (site.latest()[1], site.outdated()) == ("1", [])


def test_a_put_is_the_table_until_the_latest_date_writes_again():
    site = Tables(task("*", replace=True), SNAPSHOT)
    site.run(3, {"day=0": "3"}, "3")
    site.put_some({"day=0": "put"})
    site.put("put")
    older = site.run(1, {"day=0": "3"}, "1")
    assert (site.table(), site.latest()[1], site.outdated()) == ({"day=0": "put"}, "put", [])
    assert "sales/day=0 didn't change" in site.warnings(older)[0]
    site.run(1, {"day=0": "corrected"}, "1")
    assert (site.table(), site.outdated()) == ({"day=0": "put"}, [("w", 3)])
    site.run(3, {"day=0": "again"}, "again")
    assert (site.table(), site.latest()[1]) == ({"day=0": "again"}, "again")


def test_latest_lets_an_older_date_replace_the_table():
    site = Tables(task("*", dataset="sales@latest", replace=True))
    site.run(3, {"day=0": "3"})
    site.run(1, {"day=0": "1"})
    assert site.table() == {"day=0": "1"}


# -- a date that runs again starts without its earlier writes


@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize("selectors", [("month=1",), ("*",)])
def test_a_date_builds_on_the_one_before_it(shape, selectors):
    site = Tables(task(*selectors), shape=shape)
    for date, rows in (1, "a"), (3, "c"), (3, "c"):
        site.run(date, ("month=1", rows))
    assert (site.table(), site.outdated()) == ({"month=1": "ac"}, [])
    site.run(2, ("month=1", "b"))
    site.run(1, ("month=1", "A"))
    assert site.outdated() == [("w", 2), ("w", 3)]
    states = read_states(site.queries(), site.now).of("w")
    assert [each.waits_for for each in states.values()] == [(), (("w", 2),)]
    site.run(2, ("month=1", "b"))
    site.run(3, ("month=1", "c"))
    assert (site.table(), site.outdated()) == ({"month=1": "Abc"}, [])


@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize("replace", [False, True])
def test_each_writer_of_a_run_builds_on_the_one_before_it(shape, replace):
    site = Tables(task(TODAY, replace=replace), task(TODAY, name="clean"), shape=shape)
    site.run(1, {"day=1": "a"}, ("day=1", "b"))
    run = site.run(1, {"day=1": "A"}, FAILED)
    site.retry(run, ("day=1", "B"))
    assert site.table() == {"day=1": "AB"}
    if shape == "plain":
        site.rerun(run, "clean")
        site.lead()
        site.step(("day=1", "C"))
        assert site.table() == {"day=1": "AC"}
    assert site.outdated() == []


def test_a_writer_that_changes_nothing_still_depends_on_its_base():
    site = Tables(task("month=1"))
    site.run(1, ("month=1", "a"))
    site.run(2, {})
    site.run(1, ("month=1", "A"))
    assert site.outdated() == [("w", 2)]


@pytest.mark.parametrize("shape", SHAPES)
def test_what_a_date_no_longer_writes_disappears_or_goes_back_to_an_earlier_date(shape):
    site = Tables(task("*", replace=True), shape=shape)
    site.publish("report", reads("day=9"))
    site.run(1, {"day=1": "one"})
    site.run(2, {"day=1": "stray", "day=2": "two", "day=9": "typo"})
    site.play("report", 9, None)
    site.run(2, {"day=2": "two"})
    assert (site.table(), site.outdated()) == ({"day=1": "one", "day=2": "two"}, [("report", 9)])


@pytest.mark.parametrize(("params", "left"), [(b"{}", ["day=2"]), (b'{"a":1}', ["day=1", "day=2"])])
def test_the_partitions_of_a_vanished_element_go_before_the_next_task_starts(params, left):
    site = Tables(task(ITEM, replace=True, map=[2, 1]), reads("*", dataset="sales@latest"))
    site.run(1, {"day=2": "b"}, {"day=1": "a"}, None)
    site.publish("w", task(ITEM, replace=True, map=[2]), reads("*", dataset="sales@latest"))
    assert sorted(site.seen(site.run(1, {"day=2": "b"}, params=params))[0]) == left


def test_a_dynamic_run_starts_without_the_calls_of_its_dates_earlier_run():
    site = WritersSite()
    site.publish("w", *CALLER)
    for calls, sizes in (["d=1", "d=1", "d=2"], {"d=1": 2, "d=2": 1}), (["d=1"], {"d=1": 1}):
        run = site.start("w", 1)
        site.call(run, calls)
        while key := next((x for x, order in site.attempts.items() if order.index), None):
            site.succeed(key)
        site.end(run)
        assert (site.state(run), site.sizes("a")) == (RunState.SUCCEEDED, sizes)


def test_a_late_success_does_not_count_if_its_base_has_changed_below_the_table():
    site = WritersSite()
    site.publish("w", writes("a/d=1"))

    def play(date):
        run = site.start("w", date)
        site.lead()
        site.finish(run)

    play(1)
    play(3)
    late = site.start("w", 3)
    site.lead()
    site.do(PauseRun(site.now, late, "ann"))
    ((key, view),) = site.lose_all().items()
    play(2)
    assert not site.succeed(key, view)


def test_a_summary_comes_after_the_ticks_that_it_has_waited_for():
    site = Tables(task("day=0"))
    site.publish("compact", task("day=0"))
    for date in 1, 2, 3:
        site.run(date, ("day=0", str(date)))
    run = site.begin(1, "compact")
    site.db.execute("INSERT INTO run_link VALUES (?, '', 'w', 1, 9, 9999, '')", (run,))
    site.step(("day=0", "."))
    assert (site.table(), site.outdated()) == ({"day=0": "123."}, [])


def test_a_renamed_task_does_not_double_its_rows():
    site = Tables(task("*"))
    site.run(1, {"day=1": "a", "day=2": "stray"})
    site.publish("w", task("*", name="fetch"))
    site.run(1, ("day=1", "a"))
    assert site.table() == {"day=1": "a"}


def test_writers_of_a_folder_and_of_a_partition_in_it_take_turns():
    site = Tables(task(TODAY, replace=True))
    site.publish("eu", task(f"{TODAY}/region=eu", replace=True))
    for first, second in ("w", "eu"), ("eu", "w"):
        runs = [site.begin(1, first), site.begin(1, second), site.begin(10, second)]
        assert site.running() == runs[::2]
        site.step({"day=1/region=eu": "x"})
        assert sorted(site.running()) == sorted(runs[1:])
        site.step({"day=10/region=eu": "x"})
        site.step({"day=1/region=eu": "y"})


@pytest.mark.parametrize("by", ["put", "run without a date"])
def test_a_rebuild_neither_drops_nor_doubles_a_write_without_a_date(by):
    site = Tables(task("*"))
    site.publish("other", task("*"))

    def add(rows):
        text = site.table().get("month=1", "") + rows
        if by == "put":
            return site.put_some({"month=1": text})
        start_by_hand(site, "other")
        return site.step({"month=1": text})

    add("P")
    for date, rows in (2, "b"), (2, "B"):
        site.run(date, ("month=1", rows))
    add("Q")
    site.run(2, ("month=1", "b"))
    assert "can't rebuild sales/month=1" in site.error()
    for date, rows in (3, "c"), (3, "C"):
        site.run(date, ("month=1", rows))
    assert site.table() == {"month=1": "PBQC"}
    site.drop("month=1")
    site.run(2, ("month=1", "b"))
    assert site.table() == {"month=1": "b"}


@pytest.mark.parametrize("by", ["a person", "a date"])
def test_the_files_of_a_base_outlive_their_version_and_go_with_the_partition(by):
    site = Tables(task("month=1"))
    site.publish("tidy", task("*", allow_empty=True))
    for date in range(1, 30):
        site.run(date, ("month=1", "x"))
    site.now += 10**10
    site.tidy()
    assert site.kept("x") == ["x"]
    assert 1 not in site.versions("sales")
    if by == "a person":
        site.drop("month=1")
    else:
        site.run(99, {"month=1": None}, workflow="tidy")
    site.tidy()
    assert site.kept("x") == []


def test_a_stack_has_a_limit_and_knows_which_dates_it_has_forgotten():
    stack = shorten([Layer(x, "w", "w", "t", False, content=x) for x in range(1, MAX_LAYERS + 3)])
    places = [find_place(stack, Layer(x, "w", "w", "t", False), bool) for x in (3, 4)]
    assert len(stack) == MAX_LAYERS
    assert [each.is_buried for each in places] == [True, False]
    assert places[1].base.content == 3


# -- refusals

EMPTYING = {
    "its day": ((TODAY,), True, {"day=1": ""}, "would empty sales/day=1"),
    "its day, by deleting": ((TODAY,), False, {"day=1": None}, "would empty sales/day=1"),
    "what it wrote before": (("*",), True, {}, "would empty sales/day=1"),
    "one of two": (("day=1", "day=2"), True, {"day=1": "", "day=2": "b"}, ""),
    "one beside others": (("*",), True, {"day=2": "b"}, ""),
}


@pytest.mark.parametrize("allow_empty", [False, True])
@pytest.mark.parametrize("case", EMPTYING)
def test_emptying_all_that_a_task_names_needs_allow_empty(case, allow_empty):
    selectors, replace, changes, error = EMPTYING[case]
    site = Tables(task(*selectors, replace=replace, allow_empty=allow_empty))
    site.run(1, {"day=1": "a"})
    if "deleting" in case:
        site.drop("day=1")
        site.put_some({"day=1": "a"})
    site.run(1, changes)
    is_refused = bool(error) and not allow_empty
    assert (site.table().get("day=1") == "a") == is_refused
    assert error in site.error() if is_refused else not site.error()


def test_a_new_empty_day_passes_and_so_does_deleting_an_old_one():
    site = Tables(task(TODAY, replace=True))
    site.publish("tidy", task("*"))
    for date, text in (1, "a"), (2, "b"), (3, ""):
        site.run(date, {f"day={date}": text})
    site.run(4, {"day=1": None}, workflow="tidy")
    site.run(5, {"day=2": None, "day=3": None, "day=5": "e"}, workflow="tidy")
    assert "has deleted every partition that it didn't write" in site.error()
    assert site.table() == {"day=2": "b", "day=3": ""}


@pytest.mark.parametrize("allow_empty", [False, True])
def test_so_does_emptying_an_unpartitioned_dataset(allow_empty):
    site = Tables(task(dataset="shop", replace=True, allow_empty=allow_empty))
    site.run(1, "rows")
    site.run(2, "")
    assert site.latest()[1] == ("" if allow_empty else "rows")


@pytest.mark.parametrize(("dataset", "rows"), [("sales", "a"), ("sales@latest", "ab")])
def test_a_rerun_does_not_drop_rows_that_a_cursor_would_not_fetch_again(dataset, rows):
    site = Tables(task(TODAY, dataset=dataset), writer("advance", after=("load",)))
    site.run(1, ("day=1", "a"), "cursor")
    run = site.run(1, ("day=1", "b"))
    assert site.table() == {"day=1": rows}
    assert ("also adds to dataset shop" in error_of(site, run)) == (rows == "a")


def test_a_run_whose_date_has_succeeded_since_is_not_retried():
    site = Tables(task(TODAY, replace=True))
    first, second = site.run(1, FAILED), site.run(1, {"day=1": "new"})
    part = SubmitPart(site.now, "again", "w", 1, b"{}", "again", 0, 1, first, UNFINISHED)
    for refusal in site.retry(first), site.retry(first, tasks="load"), site.do(part):
        assert f"the later run {second} has succeeded" in refusal.reason
    assert site.state(first) == RunState.FAILED
    with pytest.raises(Refused, match=second):
        warn_of_later_run(site.queries(), first)


def test_the_newest_run_of_a_date_can_be_retried_although_an_older_one_ended_later():
    site = Tables(Task("it", Shell("true")))
    older, newest = site.begin(1), site.begin(1)
    site.end(newest, state=FAILED)
    site.now += 1
    site.end(older)
    site.retry(newest, None)
    assert site.state(newest) == RunState.SUCCEEDED


@pytest.mark.parametrize("replace", [False, True])
def test_a_second_writer_does_not_work_on_the_next_dates_rows(replace):
    site = Tables(task(dataset="shop", replace=replace), writer("clean"))
    monday = site.run(1, "100", FAILED)
    site.run(2, "100", "+doubled")
    site.retry(monday)
    given = site.given(monday)
    assert given == ["100"] if replace else "rerun with --from load" in given


# -- undo


def test_undoing_a_run_leaves_the_partitions_of_later_runs():
    site = Tables(task(TODAY))
    runs = [site.run(date, (f"day={date}", "a")) for date in (1, 2, 2, 3)]
    bad = site.run(2, ("day=2", "bad"))
    site.run(4, ("day=4", "a"))
    site.undo(bad)
    site.undo(runs[0])
    assert site.table() == {"day=2": "a", "day=3": "a", "day=4": "a"}
    assert site.outdated() == [("w", 1), ("w", 2)]
    for date in 1, 2:
        site.run(date, (f"day={date}", "good"))
    assert (site.table()["day=2"], site.outdated()) == ("good", [])


@pytest.mark.parametrize("is_last", [False, True])
def test_after_an_undo_the_dates_that_built_on_it_run_again(is_last):
    site = Tables(task("*"))
    site.run(1, ("month=1", "a"))
    bad = site.run(2, ("month=1", "bad"))
    site.run(3, ("month=1", "c"))
    if not is_last:
        site.run(40, ("month=2", "z"))
    site.undo(bad)
    assert (site.table()["month=1"], site.outdated()) == ("a", [("w", 2), ("w", 3)])
    site.run(2, ("month=1", "b"))
    site.run(3, ("month=1", "c"))
    assert (site.table()["month=1"], site.outdated()) == ("abc", [])


@pytest.mark.parametrize(("replace", "left"), [(False, {}), (True, {"day=2": "b"})])
def test_later_partitions_go_back_too_if_their_cursor_does(replace, left):
    cursor = task(name="advance", dataset="shop", replace=replace, after=("load",))
    site = Tables(task(TODAY, replace=True), cursor)
    first, second = site.run(1, {"day=1": "a"}, "1"), site.run(2, {"day=2": "b"}, "2")
    undone = read_undone_runs(site.queries(), plan_undo(site.queries(), first), ALL_NAMES, first)
    assert [(x.run, x.remaining) for x in undone] == [(first, []), (second, ["sales"] * replace)]
    site.undo(first)
    assert site.table() == left


# -- the upgrade
