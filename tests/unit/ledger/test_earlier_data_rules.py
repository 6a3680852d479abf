"""What the raise to apply version 15 means for workflows, dates and runs of the earlier rules."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from grampus.api.definitions.admission import read_definition
from grampus.api.definitions.dated_reads import check_dated_reads
from grampus.api.requests.runs_by_hand import check_run_by_hand
from grampus.domain.access.visible import ALL_NAMES
from grampus.domain.health.work_rules import judge_unguarded
from grampus.domain.templates.template import escape
from grampus.domain.workflow import (
    RESULT_CALL,
    Param,
    Python,
    Schedule,
    StartWorkflow,
    Task,
    Wait,
    Workflow,
)
from grampus.errors import Refused
from grampus.ledger.datasets.earlier_workflows import judge_earlier, list_earlier_users
from grampus.ledger.health.queries import read_unguarded
from grampus.ledger.lineage.partitions import read_source_versions
from grampus.ledger.runs.commands import DeleteWorkflow, SubmitRun
from grampus.ledger.runs.earlier_versions import is_guarded
from grampus.ledger.runs.queries.windows import newest_version
from grampus.ledger.runs.queries.work.dated_reads import refuse_at_start
from grampus.scheduler.workers.given_datasets import may_get_many, read_assigned
from tests.support.worlds.datasets_site import reader, writer
from tests.support.worlds.table_site import TODAY, TableSite, reads, writes
from tests.unit.ledger.test_dataset_flow import FAILED, play, retry
from tests.unit.ledger.test_dataset_reloads import DAY, upgrade
from tests.unit.ledger.test_ledger_dataset_runs import PLAIN

DAILY = Schedule(cron="0 0 * * *")
#: With this default, a read of TODAY names each date's own partition.
FOLLOWER = {
    "schedule": Schedule(after=("load",)),
    "params": (Param("date", default="{{ tick.date }}"),),
}
LATEST = reads(dataset="sales@latest")


@pytest.fixture
def site():
    site = TableSite(version=14)
    site.publish("load", writes("*"), schedule=replace(DAILY, paused=True))
    return site


def load(site, *dates):
    for date in dates:
        site.play("load", date, {f"day={date}": "first"})


def refusal_of(site, run):
    site.lead()
    index = site.attempts[site.attempt_of(run)].index
    return read_assigned(site.queries(), site.graph_of(run), run, index).refusal


def problems_of(site, workflow):
    """Returns why publishing this workflow is refused."""

    async def query(function, *arguments):
        return function(site.queries(), *arguments)

    backend = SimpleNamespace(reads=SimpleNamespace(query=query))
    found = asyncio.run(check_dated_reads(backend, [replace(workflow, data_rules=3)], ALL_NAMES))
    return " ".join(each.message for each in found.get(workflow.name, ()))


def test_a_reader_of_its_own_day_sees_late_rows_after_the_raise(site):
    site.publish("report", reads(TODAY), **FOLLOWER)
    load(site, 1)
    site.play("load", 2, {"day=1": "late"})
    done, failed = site.play("report", 1, None), site.play("report", 1)
    assert site.seen(failed)[0] == {"day=1": "first"}
    site.end(failed, state=FAILED)
    upgrade(site)
    for run, version in (done, 1), (failed, 2):
        use = SimpleNamespace(name="sales", version=2, task="report", writes=False)
        assert read_source_versions(site.queries(), run, use) == [version]
    for run, task in (failed, ""), (done, "report"):
        retry(site, run, task)
        assert (site.seen(run), refusal_of(site, run)) == (({"day=1": "late"}, ""), "")


@pytest.mark.parametrize("task", [reads(), reads("day=*"), reads("day=1")])
def test_an_ambiguous_read_fails_even_if_its_task_was_ready(site, task):
    site.publish("report", task, **FOLLOWER)
    load(site, 1, 2)
    run = site.play("report", 1)
    assert refusal_of(site, run) == ""
    upgrade(site)
    assert "sales@latest" in refusal_of(site, run)
    assert may_get_many(site.queries(), site.graph_of(run), run, 0)
    assert "sales@latest" in problems_of(site, newest_version(site.queries(), "report"))
    assert judge_earlier(site.queries(), "report").severity == "error"


DATE = ["typed", ["value", "{{ params.date }}"], ["class", "datetime:date"]]


@pytest.mark.parametrize(
    ("value", "spec", "passes"),
    [
        (["value", "{{ params.date }}"], "", True),
        (DATE, "", True),
        (DATE, "%Y%m%d", True),
        (DATE, "%Y-%m", False),
        (["value", "{{ params.date }}"], ".7", False),
        (["sub", DATE, ["timedelta", ["value", 1], ["value", 0], ["value", 0]]], "", False),
    ],
)
def test_a_date_in_an_f_string_still_names_its_own_partition(site, value, spec, passes):
    """These are the tasks that 0.7 has added for `f"sales/day={date:SPEC}"`."""
    tree = ["at", "flow.py:7", ["format", value, ["value", spec]]]
    added = Task("report_reads", Python(RESULT_CALL, {"value": tree}, computed=("value",)))
    task = reads("day={{ tasks.report_reads.output }}", after=(added.name,))
    params = (Param("date", type="date", default="{{ tick.date }}"),)
    site.publish("report", added, task, **FOLLOWER | {"params": params})
    load(site, 1)
    upgrade(site)
    run = site.start("report", 1)
    reason = refuse_at_start(site.queries(), site.graph_of(run), run, 1)
    assert (not reason, judge_earlier(site.queries(), "report").severity) == (
        passes,
        "warning" if passes else "error",
    )


@pytest.mark.parametrize("order_only", [False, True])
def test_a_run_without_a_date_fails_if_it_waits_for_one(site, order_only):
    wait = Task("ready", Wait(after="load", order_only=order_only))
    site.publish("report", reads(), wait)
    load(site, 1)
    upgrade(site)
    site.submit("by-hand", "report")
    assert bool(refusal_of(site, "by-hand")) != order_only
    assert bool(problems_of(site, newest_version(site.queries(), "report"))) != order_only


@pytest.mark.parametrize("is_running", [False, True])
@pytest.mark.parametrize(
    ("selector", "dataset", "outdated"),
    [
        (TODAY, "sales", [1]),
        (f"{TODAY}/shop=*", "sales", [1]),
        (f"{TODAY}/s*p=*x", "sales", [1]),
        (f"{TODAY}/shop=y*", "sales", []),
        ("day=*", "sales", []),
        ("*", "sales", []),
        (TODAY, "sales@latest", []),
    ],
)
def test_late_rows_outdate_the_dates_that_have_named_them(
    site, selector, dataset, outdated, is_running
):
    site.publish("report", reads(selector, dataset=dataset), PLAIN, **FOLLOWER)
    for date in 2, 3, 1:
        site.play("load", date, {f"day={date}/shop=x": "first"})
        run = site.play("report", date, None)
        if date != 1 or not is_running:
            site.end(run)
    before = site.outdated()
    upgrade(site)
    if is_running:
        site.end(run)
    assert site.outdated() == before
    site.play("load", 4, {"day=1/shop=x": "late", "day=4/shop=x": "first"})
    assert site.outdated() == [("report", date) for date in outdated] + before


@pytest.mark.parametrize("is_running", [False, True])
@pytest.mark.parametrize(("part", "is_outdated"), [("day=1", True), ("day=10", False)])
def test_a_correction_from_before_the_raise_still_counts(site, part, is_outdated, is_running):
    site.publish("report", reads(TODAY), replace(PLAIN, after=("report",)), **FOLLOWER)
    load(site, 1)
    run = site.play("report", 1, None, *([] if is_running else [None]))
    site.put_some({part: "fixed"})
    upgrade(site)
    if not is_running:
        assert bool(site.outdated()) == is_outdated
        run = site.rerun(run, "plain")
    site.end(run)
    assert bool(site.outdated()) == is_outdated


def test_the_runs_in_flight_that_it_affects_get_a_warning(site):
    site.publish("report", reads(TODAY), **FOLLOWER)
    site.publish("new", reads(TODAY), data_rules=3, **FOLLOWER)
    site.publish("count", writer())
    load(site, 1)
    play(site, "count", 1, "one")
    done = site.play("report", 1, None)
    affected = [site.play("report", 1), site.play("count", site.now)]
    others = [done, site.play("new", 1), site.play("load", 2), site.play("count", 2)]
    upgrade(site)
    assert [run for run in affected + others if "upgraded" in str(site.warnings(run))] == affected


def test_a_backfill_goes_on_across_the_raise(site):
    site.publish("both", writes(TODAY), reads(TODAY))
    runs = dict(enumerate(site.backfill("both", [1, 2]), 1))
    site.lead()
    site.succeed(site.attempt_of(runs[1]), {"day=1": "rows1"})
    upgrade(site)
    site.succeed(site.attempt_of(runs[2]), {"day=2": "rows2"})
    for date, run in runs.items():
        assert site.seen(run)[0] == {f"day={date}": f"rows{date}"}
        site.end(run)
    assert (site.db.value("SELECT state FROM backfill"), site.outdated()) == ("SUCCEEDED", [])


def test_a_reader_of_latest_keeps_its_order_until_its_author_decides(site):
    site.publish("w", writes(TODAY), LATEST)
    upgrade(site)
    site.play("w", 1)
    assert len(site.attempts) == 2
    assert "`after: [load]`" in judge_earlier(site.queries(), "w").remedy
    assert "`after: [load]`" in problems_of(site, Workflow("w", (writes(TODAY), LATEST)))
    for tasks in (
        (LATEST, writes(TODAY)),
        (writes(TODAY), replace(LATEST, after=("load",))),
        (writes(TODAY), replace(LATEST, name="added")),
    ):
        assert problems_of(site, Workflow("w", tasks)) == ""


def test_a_reader_of_latest_that_has_always_waited_is_not_refused(site):
    both = replace(writer(), writes={"shop": "a", "stock": "b"})
    site.publish("w", both, replace(reader(), reads={"shop@latest": "a", "stock": "b"}))
    assert problems_of(site, newest_version(site.queries(), "w")) == ""


@pytest.mark.parametrize(
    "task_with",
    [
        lambda text: Task("t", Python("m:f", {"day": [text]})),
        lambda text: Task("t", StartWorkflow("load", {"day": text})),
        lambda text: Task("t", Python("m:f"), map=[text]),
    ],
)
def test_a_template_that_kept_its_braces_is_not_filled_in_silently(site, task_with):
    text = "{{ tick.date }}"
    site.publish("w", task_with(escape(text)))
    assert "To keep the braces" in problems_of(site, Workflow("w", (task_with(text),)))
    assert problems_of(site, Workflow("w", (task_with(escape(text)),))) == ""
    assert "add a space" in problems_of(site, Workflow("w", (task_with(text),)))
    assert problems_of(site, Workflow("w", (task_with("{{  tick.date }}"),))) == ""
    site.publish("w", task_with(escape(text)), data_rules=3)
    assert problems_of(site, Workflow("w", (task_with(text),))) == ""


@pytest.mark.parametrize(
    "case", ["a reload", "other params", "other days", "no dependents", "partitions", "republished"]
)
def test_a_run_by_hand_that_would_have_reloaded_a_date_is_refused(site, case):
    task = writer(env={"FROM": "{{ tick.start }}"} if case == "other days" else {})
    site.publish(
        "w", writes("*") if case == "partitions" else task, params=(Param("shop", default="eu"),)
    )
    if case != "no dependents":
        site.publish("mail", reader(), schedule=Schedule(after=("w",)))
    site.play("w", DAY, {"day=1": "x"}) if case == "partitions" else play(site, "w", DAY, "x")
    workflow = newest_version(site.queries(), "w")
    params = b'{"shop":"us"}' if case == "other params" else b'{"shop":"eu"}'
    submit = SubmitRun(DAY + 1, "run", "w", 1, params, "x", 0, DAY + 1)
    check_run_by_hand(site.queries(), workflow, submit, ())
    upgrade(site)
    if case == "republished":
        workflow = replace(workflow, data_rules=3)
    if case == "a reload":
        with pytest.raises(Refused, match="grampus run start w --tick 1970-01-02T00:00:00"):
            check_run_by_hand(site.queries(), workflow, submit, ())
    else:
        assert check_run_by_hand(site.queries(), workflow, submit, ()) == submit


def test_a_workflow_is_guarded_once_it_is_published_again(site):
    for name in ("kept", "again", "deleted"):
        site.publish(name, PLAIN)
    db = site.queries().database
    assert not is_guarded(db, "kept", 1)
    upgrade(site)
    site.publish("again", PLAIN)
    site.publish("new", PLAIN)
    site.do(DeleteWorkflow(site.now, "deleted"))
    versions = ("kept", 1), ("again", 1), ("again", 2), ("new", 1)
    assert [is_guarded(db, *each) for each in versions] == [False, False, True, True]
    (condition,) = judge_unguarded(read_unguarded(site.queries()))
    assert condition.cause.endswith(": kept, load")


def test_conditions_name_the_affected_workflows_until_they_are_published_again(site):
    site.publish("report", reads(TODAY), **FOLLOWER)
    site.publish("by_hand", reads())
    site.publish("train", LATEST, schedule=DAILY)
    site.publish("new", reads(TODAY), data_rules=3, **FOLLOWER)
    site.publish("plain", PLAIN, schedule=DAILY)
    load(site, 1)
    assert list_earlier_users(site.queries()) is None
    upgrade(site)
    names = list_earlier_users(site.queries())
    assert list_earlier_users(site.queries(), ["new", "report"]) == ["report"]
    found = {x: judge_earlier(site.queries(), x) for x in names}
    assert {
        name: x and (x.severity, x.cause.partition(", and ")[2].partition(". Also")[0])
        for name, x in found.items()
    } == {
        "by_hand": (
            "warning",
            "its runs with a date fail, because tasks.report.reads is the same for two dates",
        ),
        "load": ("warning", "a run by hand no longer reloads a date of sales"),
        "report": ("warning", "it now also gets the rows that later dates add to sales"),
        "train": None,
    }
    site.publish("report", reads(TODAY), data_rules=3, **FOLLOWER)
    assert judge_earlier(site.queries(), "report") is None


def test_a_condition_names_a_workflow_whose_template_keeps_its_braces(site):
    """These warnings are those that 0.7 has stored."""
    unfilled = "template('{{ tick.date }}') keeps its braces as an argument in this format. To fill"
    site.publish("braces", PLAIN, warnings=(unfilled,))
    site.publish("typed", PLAIN, warnings=("params.d: show() gets the date in `x` as plain JSON",))
    upgrade(site)
    assert list_earlier_users(site.queries()) == ["braces", "load"]
    assert "template() keeps its braces" in judge_earlier(site.queries(), "braces").cause
    assert judge_earlier(site.queries(), "typed") is None


def test_a_definition_from_the_http_api_does_not_count_as_an_earlier_one():
    task = {"name": "t", "action": {"type": "shell", "command": "true"}, "reads": {"shop": "in"}}
    assert read_definition({"name": "w", "tasks": [task]}).data_rules == 3
