"""What happens to workflows that were published under the earlier rules."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from grampus.api.definitions.admission import read_definition
from grampus.api.definitions.dated_reads import check_dated_reads
from grampus.domain.access.visible import ALL_NAMES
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
from grampus.ledger.datasets.earlier_workflows import judge_earlier, list_earlier_users
from grampus.ledger.runs.queries.windows import newest_version
from grampus.ledger.runs.queries.work.dated_reads import refuse_at_start
from grampus.scheduler.workers.given_datasets import read_assigned
from tests.support.worlds.datasets_site import reader, writer
from tests.support.worlds.table_site import TODAY, TableSite, reads, writes
from tests.unit.ledger.test_dataset_reloads import upgrade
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
    site = TableSite(version=15)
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
