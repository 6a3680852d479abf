"""Writers of partitions, in the cases that their model doesn't generate."""

import pytest
from msgspec.structs import replace

from grampus.domain.datasets.partitions import decode_partitions
from grampus.domain.run import AttemptState
from grampus.domain.workflow import DatasetRead, DatasetWrite, Shell, Task, Workflow
from grampus.ledger.datasets.queries import read_uses
from grampus.ledger.runs.commands import DeleteRun, PauseRun, RetryRun
from grampus.ledger.runs.dataset_rows import read_selectors
from grampus.ledger.runs.graph_cache import make_graph
from grampus.scheduler.core.inputs import WorkerConnected
from grampus.scheduler.workers.given_datasets import read_assigned, read_datasets
from tests.support.worlds.table_site import TableSite, reads
from tests.support.worlds.writers_site import CALLER, WritersSite, writes
from tests.unit.ledger.test_ledger_dataset_runs import cycle, reasons


@pytest.fixture
def site():
    site = WritersSite(slots=4)
    site.begin("first", writes("a/d=1"))
    return site


def test_a_map_fills_all_slots_from_one_line_and_passes_a_held_partition(site):
    site.begin("map", writes("a/d={{ item }}", map=list(range(1, 30))))
    assert site.running() == ["first", "map", "map", "map"]
    assert len(site.scheduler.queue.slot_lines()) == 1
    assert "first/load is writing partition a/d=1" in reasons(site, "map")


def test_of_the_maps_that_wait_for_a_turn_only_the_winner_queues_all_elements():
    site = WritersSite(slots=64)
    for run, length in ("first", 1), ("second", 50), ("third", 50):
        site.begin(run, writes("a/d={{ item }}", map=list(range(length))))
    site.pending.append(WorkerConnected(site.session, definitions=12))
    site.finish("first")
    assert len(site.scheduler.queue) < 50
    site.pending.append(WorkerConnected(site.session, definitions=13))
    site.turn()
    assert site.running() == ["second"] * 50


def test_explain_names_the_partition_and_its_holder(site):
    site.begin("second", writes("a/d=1"))
    site.end("first", state=AttemptState.FAILED)
    assert "first/load keeps partition a/d=1 until it is retried" in reasons(site, "second")
    site.do(PauseRun(site.now, "first", "ann"))
    site.begin("whole", writes("a/*"))
    assert "all of dataset a, and second/load is still writing partition" in reasons(site, "whole")
    site.finish("second")
    site.finish("whole")
    site.begin("calls", *CALLER)
    site.call("calls", ["d=5", "*", "d=6"])
    assert "calls/all.0 was called first, and writes all of dataset a" in reasons(site, "calls")


def test_a_writer_that_waits_for_its_own_partition_is_a_cycle(site):
    site.begin("same", writes("a/d=1"))
    site.begin("other", writes("a/d=2", group="absent"))
    text = "waits to write a/d=1, which this task holds"
    assert text in cycle(site, "first/load", {"first/load": "same"})
    assert cycle(site, "first/load", {"first/load": "other"}) == ""
    site.begin("whole", writes("a"))
    assert text in cycle(site, "first/load", {"first/load": "whole"})
    assert "turn at dataset a" in cycle(site, "first/load", {"first/load": "other"})


@pytest.mark.parametrize("has_ended", [False, True])
@pytest.mark.parametrize("other", ["d=1", "d=2"])
def test_a_late_success_only_depends_on_its_own_partition(site, other, has_ended):
    site.do(PauseRun(site.now, "first", "ann"))
    ((key, view),) = site.lose_all().items()
    site.begin("second", writes(f"a/{other}"))
    if has_ended:
        site.finish("second")
    assert site.succeed(key, view) == (other == "d=2")


def test_a_trial_does_not_wait_for_a_real_writer(site):
    site.trial("trial", writes("a/d=1"))
    site.lead()
    assert site.running() == ["first", "trial"]


@pytest.mark.parametrize(
    ("task", "text"),
    [
        (writes("a/y=1/d=1"), "have 1 level, but y=1/d=1 has 2"),
        (writes("a/*/*"), "have 1 level"),
        (writes("shop/d=1"), "grampus dataset convert shop"),
        (Task("t", Shell("true"), reads={"a": DatasetRead("a", False, ("e*",))}), "has no e*"),
    ],
)
def test_an_attempt_that_does_not_fit_its_dataset_fails_before_it_starts(site, task, text):
    site.finish("first")
    site.put("rows")
    site.begin("wrong", task)
    assert text in site.given("wrong")


def test_names_outlast_rounds_and_reruns_but_not_their_run(site):
    site.finish("first")
    site.begin("map", writes("a/d={{ item }}", map=[7]), Task("last", Shell("x"), after=("load",)))
    element = site.attempts[site.attempt_of("map")].index
    for round in (1, 2):
        site.finish("map")
        site.finish("map")
        assert site.sizes("a")["d=7"] == round
        if round == 1:
            site.do(RetryRun(site.now, "map", "load", "ann"))
            site.lead()
    rerun = site.rerun("map", "last")
    site.do(DeleteRun(site.now, "map"))
    assert [read_selectors(site.db, x, element, "a") for x in ("map", rerun)] == [(), ("d=7",)]


def balance(day, before, name="add", read_suffix="", allow_missing=False, **options):
    read = DatasetRead("in", partitions=(f"day={before}",), allow_missing=allow_missing)
    written = {"sales": DatasetWrite("out", (f"day={day}",))}
    return Task(name, Shell("true"), reads={f"sales{read_suffix}": read}, writes=written, **options)


def given_to(site, run):
    """Returns the partitions in each of an attempt's folders, or why it has to fail."""
    site.lead()
    index = site.attempts[site.attempt_of(run)].index
    found, refusal = read_datasets(site.queries(), site.graph_of(run), run, index, {})
    return refusal or {x.key: [p.name for p in decode_partitions(x.partitions.data)] for x in found}


@pytest.mark.parametrize("atomic", [False, True])
def test_each_element_of_a_running_balance_reads_what_the_last_one_wrote(atomic):
    site = TableSite()
    site.put_some({"day=0": "zero", "day=2": "old"})
    task = balance("{{ item }}", "{{ item - 1 }}", map=[1, 2], max_parallel=1)
    site.publish("w", task, atomic=atomic)
    run = site.start("w", 1)
    assert given_to(site, run) == {"sales": [], "sales@read": ["day=0"]}
    site.succeed(site.attempt_of(run), {"day=1": "one"})
    assert given_to(site, run) == {"sales": ["day=2"], "sales@read": ["day=1"]}
    site.succeed(site.attempt_of(run), {"day=2": "two"})
    assert site.table() == {"day=0": "zero", "day=1": "one", "day=2": "two"}
    uses = [(x.task, x.writes, *x.partitions) for x in read_uses(site.queries(), run)]
    assert uses[2:] == [("add.1", False, "day=1"), ("add.1", True, "day=2")]


def test_only_what_it_writes_is_claimed():
    site = TableSite()
    site.publish("w", balance("{{ params.date }}", "{{ params.before }}"))
    assert "there is no dataset sales" in given_to(site, site.start("w", 1))
    site.put_some({"day=0": "zero"})
    assert "sales has no day=1" in given_to(site, site.start("w", 2))


def test_it_fails_with_an_earlier_writer_of_its_run():
    site = TableSite()
    tasks = balance(1, 0, "first", allow_missing=True), balance(2, 1, "second")
    site.publish("w", *tasks, on_failure="continue")
    run = site.start("w", 1)
    assert given_to(site, run) == {"sales": [], "sales@read": []}
    site.end(run, state=AttemptState.FAILED)
    site.lead()
    assert site.running() == []


def test_latest_counts_only_for_the_entry_that_has_it():
    reads_latest = balance(2, 1, read_suffix="@latest")
    writes_latest = replace(balance(2, 1), writes={"sales@latest": reads_latest.writes["sales"]})
    graph = make_graph(Workflow("w", (reads_latest, replace(writes_latest, name="other"))))
    assert (graph.latest_of(0), graph.written_as_latest(0)) == ({"sales"}, set())
    assert (graph.latest_of(1), graph.written_as_latest(1)) == (set(), {"sales"})


PANDAS = "day=2026-03-07 00:00:00.000000"


def assigned_to(site, *tasks, **options):
    site.publish(name := f"w{len(site.log)}", *tasks, **options)
    run = site.start(name, 1)
    site.lead()
    return read_assigned(site.queries(), site.graph_of(run), run, 0)


@pytest.mark.parametrize(
    ("missing", "nearest"),
    [
        ("day=2026-03-08", PANDAS),
        ("day=2026-04-01", "day=2026-04-02"),
        ("day=2026-04-1*", "day=2026-04-02"),
        ("date=2026-03-08", "day=2026-02-01"),
        ("hour=1", "day=2026-04-02"),
    ],
)
def test_what_is_missing_is_shown_with_the_nearest_name(missing, nearest):
    site = TableSite()
    site.put_some(dict.fromkeys(["day=2026-02-01", PANDAS, "day=2026-04-02", "day=3"], "x"))
    site.drop("day=3")
    text = f"sales has no {missing}. The nearest name there is {nearest}"
    strict = Task("t", Shell("true"), reads={"sales": DatasetRead("in", partitions=(missing,))})
    assert assigned_to(site, strict).refusal.startswith(f"dataset {text}. To see")
    assert assigned_to(site, reads(missing)).warnings == (
        f"it gets an empty folder, because {text}",
    )


@pytest.mark.parametrize(
    ("read", "stored"),
    [
        ("month=03", "month=3"),
        ("month=3", "month=03"),
        ("month=3", "month=3.0"),
        ("day=2026-03-07", "day=2026-3-7"),
        ("day=2026-3-*", "day=2026-03-07"),
        ("day=20260307", "day=2026-03-07"),
        ("day=2026-03-07", "day=20260307"),
        ("day=2026-03-07", "day=2026-03-07 00:00:00"),
        ("region=EU", "region=eu"),
        ("region=eu", "region=EU"),
    ],
)
def test_allow_missing_does_not_excuse_another_spelling(read, stored):
    site, key = TableSite(), read.partition("=")[0]
    others = [f"{key}={value}" for value in ("1", "10", "11", "2", "2026-10-01", "30", "Zz")]
    site.put_some(dict.fromkeys([stored, *others], "x"))
    assert f"has no {read}, but it has {stored}." in assigned_to(site, reads(read)).refusal
    assert stored in assigned_to(site, reads(others[0], read)).refusal
    assert assigned_to(site, reads(f"{key}=04", f"{key}=01*")).refusal == ""


def test_the_nearest_name_of_a_pattern_is_found_in_a_long_table():
    site = TableSite()
    site.put_some({f"day={n}": "x" for n in range(100, 200)})
    assert assigned_to(site, reads("day=170-*")).warnings[0].endswith("there is day=170")


def test_allow_missing_is_quiet_if_anything_matches_or_nothing_could():
    site = TableSite()
    assert not assigned_to(site, reads("day=1")).warnings
    site.put_some({"day=2": "two"})
    assert not assigned_to(site, reads("day=1", "day=2")).warnings
    assert not assigned_to(site, reads("day={{ [] }}")).warnings
    site.drop("day=2")
    assert not assigned_to(site, reads("day=1")).warnings


@pytest.mark.parametrize(
    ("present", "before", "day", "warns"),
    [
        (["9", "10"], "8", "9", False),  # The first day runs again.
        (["8"], "9", "10", True),
        (["8"], "9", "9", False),
        (["2026-01-02"], "20260101", "2026-01-02", True),
        (["1/eu"], "0/us", "1/us", False),
        (["1/eu"], "2/eu", "3/eu", True),
        (["eu/1", "us/2"], "us/0", "us/1", False),
        (["eu/1", "us/1"], "us/2", "us/3", True),
    ],
)
def test_only_the_first_day_of_a_running_balance_may_find_nothing(present, before, day, warns):
    site = TableSite()
    site.put_some({f"day={each}": "x" for each in present}, depth=day.count("/") + 1)
    found = assigned_to(site, balance(day, before, allow_missing=True))
    assert (found.refusal, bool(found.warnings)) == ("", warns)
