"""The decisions about Airflow DAGs, which need no Airflow."""

import ast

import pytest

from grampus.domain.airflow import tables
from grampus.domain.airflow.dates import dates_of, first_other_tick, read_date, to_ms
from grampus.domain.airflow.facts import (
    DagFacts,
    FileFacts,
    Settings,
    TaskFacts,
    Timetable,
    name_of,
)
from grampus.domain.airflow.minor_differences import ALWAYS_MINOR
from grampus.domain.workflow import Length, PoolClaim, Retry
from grampus.errors import InvalidInput
from grampus.sdk.answers import DagReport
from grampus.sdk.deploying.airflow.dags import Dags
from grampus.sdk.deploying.airflow.translation import Folder, translate

DAY = 86_400_000
BACKOFF = {"retries": 2, "backoff": 3}


def verdicts(*dags, airflow=3, **options):
    return translate([FileFacts("d.py", dags)], Folder(Settings(airflow), **options))


def dag(id="d", **task):
    return DagFacts(id, (TaskFacts("a", 7, decides=True, **task),), 3)


@pytest.mark.parametrize("name", [*tables.REFUSED, "an_argument_of_the_future"])
def test_refusals_cannot_be_accepted(name):
    (verdict,) = verdicts(dag(uses=(name,)), accept=dict.fromkeys(tables.DIFFERENCES))
    (finding,) = verdict.findings
    assert (verdict.workflow, finding.line, finding.task) == (None, 7, "a")
    assert name in finding.text


@pytest.mark.parametrize("name", sorted(tables.DIFFERENT.keys() - {"sla", *ALWAYS_MINOR}))
def test_a_difference_has_to_be_accepted(name):
    difference = tables.DIFFERENT[name][0]
    assert difference in tables.DIFFERENCES
    dags = dag("x", uses=(name,)), dag("y", uses=(name,))
    found = verdicts(*dags, accept={difference: ["x"]})
    assert [each.workflow is not None for each in found] == [True, False]


def test_options_become_those_of_the_workflow():
    first = TaskFacts("g.a-1", retries=2, retry_delay=DAY, pool="db.x", queue="big", timeout=1000)
    length = Length("xcom", task="g__a_1")
    second = TaskFacts(
        "b", upstream=(first.id,), expand=length, polls=True, max_parallel=2, decides=True
    )
    timetable = Timetable("0 6 * * *", tz="Asia/Tokyo", interval=None)
    facts = DagFacts("d", (second, first), timetable=timetable, end=DAY, has_callbacks=True)
    (verdict,) = verdicts(facts, pools={"db__x"}, groups={"big": "gpu"})
    assert verdict.findings == []
    b, a, callbacks = verdict.workflow.tasks
    assert (a.retry, a.pool) == (Retry(2, DAY, max_delay=DAY), PoolClaim("db__x"))
    assert (a.group, a.timeout, b.after) == ("gpu", 61_000, (a.name,))
    assert callbacks.after == ("b",)
    schedule = verdict.workflow.schedule
    assert (schedule.paused, schedule.end) == (True, "1970-01-02T09:00:00")
    assert len(verdicts(facts)[0].findings) == 2  # The pool and the queue.


def test_a_large_dag_can_have_callbacks():
    ids = tuple(f"{'x' * 58}_{n}" for n in range(600))
    tasks = tuple(TaskFacts(id, upstream=ids[:n][-1:]) for n, id in enumerate(ids))
    assert verdicts(DagFacts("d", tasks, has_callbacks=True))[0].findings == []


def test_names_stay_apart_or_are_refused():
    ids = ["x" * 70 + "a", "x" * 70 + "b", "销售", "库存"]
    assert all(each.workflow for each in verdicts(*map(dag, ids)))
    assert name_of("1.b-c") == "_1__b_c"
    assert not any(each.workflow for each in verdicts(dag("a-b"), dag("a_b")))
    assert not verdicts(DagFacts("d", (TaskFacts("a-b"), TaskFacts("a_b"))))[0].workflow


def test_a_missing_dag_holds_back_all_that_need_it():
    chain = dag("a", other_dag="b"), dag("b", other_dag="c"), dag("c", uses=("run_as_user",))
    assert [x.findings[0].difference for x in verdicts(*chain)] == ["missing_dag"] * 2 + [""]
    assert [bool(x.workflow) for x in verdicts(*chain, workflows={"c"})] == [True, True, False]
    assert "DAG b, which is left out: see " in verdicts(*chain)[0].findings[0].text
    assert verdicts(chain[0])[0].findings[0].text.endswith("DAG b, which isn't deployed")


@pytest.mark.parametrize(
    ("tick", "given", "expected"),
    [
        ("2026-03-29T04:00", "", ["28 05", "28 05", "29 04"]),  # The clocks change.
        ("2026-03-29T09:00", "", ["29 09", "28 05", "29 04"]),
        ("2026-03-29T09:00", "2026-01-10", ["10 00", "08 05", "09 05"]),
        ("2026-03-29T09:00", "none", [None] * 3),
    ],
)
def test_logical_dates_and_data_intervals(tick, given, expected):
    timetable = {"cron": "0 6 * * *", "tz": "Europe/Berlin", "interval": None}
    params = {"timetable": timetable, "logical_date": given}
    dates = dates_of(to_ms(read_date(tick)), params, False, 3)
    assert [each and f"{each:%d %H}" for each in dates[3:]] == expected
    assert dates.run_id == f"manual__{tick}:00+00:00"


def test_a_tick_that_differs_late_in_the_year_is_found():
    def theirs(after):
        return (after // DAY + 1 + (after // DAY == 363)) * DAY

    assert "Grampus at 1970-12-31T00:00" in first_other_tick(Timetable("0 0 * * *"), theirs, 0)


@pytest.mark.parametrize(("hours", "differs"), [([1], False), ([0, 1], True), ([2], True)])
def test_one_run_in_either_of_two_repeated_hours_is_the_same_by_the_clock(hours, differs):
    timetable, midnight = Timetable("0 2 31 10 *", tz="Europe/Berlin"), read_date("2027-10-31")
    ticks = [midnight.replace(hour=hour) for hour in hours]
    ticks += [midnight.replace(year=year, hour=1) for year in (2028, 2029)]
    asked = (
        timetable,
        lambda at: next(x for x in map(to_ms, ticks) if x > at),
        to_ms(midnight) - DAY,
    )
    assert first_other_tick(*asked)
    assert bool(first_other_tick(*asked, by_clock=True)) == differs


def test_code_that_needs_the_database_is_reported():
    code = "f(include_prior_dates=False)\nrequests.Session()\nsettings.Session()"
    assert [each.line for each in tables.likely_failures(ast.parse(code))] == [3]


def dags_with(workflow, deployable):
    report = DagReport(
        dag=workflow, workflow=workflow, file="d.py", line=1, status="same",
        deployable=deployable, findings=[],
    )  # fmt: skip
    return Dags(reports=[report], files={"d.py"})


@pytest.mark.parametrize("refused", ["a", ""], ids=["the DAG", "a file that can't be imported"])
def test_a_dag_that_may_only_be_refused_is_not_pruned(refused):
    with pytest.raises(InvalidInput, match="--prune would delete a,"):
        dags_with(refused, deployable=False).check_gone([("a", "d.py")])


@pytest.mark.parametrize(("workflow", "deployable"), [("a", True), ("other", False)])
def test_pruning_goes_on_to_check_the_files_that_were_not_read_as_dags(workflow, deployable):
    gone = [("a", "d.py"), ("b", "b.yaml")]
    assert dags_with(workflow, deployable).check_gone(gone) == [("b", "b.yaml")]


@pytest.mark.parametrize(
    ("facts", "field", "expected"),
    [
        ({"retry_delay": 5000}, "retry", Retry()),
        ({"retries": 3, "retry_delay": 5000}, "retry", Retry(3, 5000, max_delay=3_600_000)),
        (BACKOFF | {"retry_delay": 5000}, "retry", Retry(2, 10_000, 3.0, DAY, jitter=0.5)),
        (BACKOFF | {"retry_delay": 0}, "retry", Retry(2, 2000, 3.0, DAY, jitter=0.5)),
        (
            BACKOFF | {"retry_delay": 5000, "max_retry_delay": 7000},
            "retry",
            Retry(2, 7000, 3.0, 7000, jitter=0.5),
        ),
        ({"pool": "db", "pool_slots": 3}, "pool", PoolClaim("db", 3)),
        ({"pool": "db", "empty": True}, "pool", None),
        ({"priority": 7}, "priority", 7),
        ({"priority": 1001}, "priority", 1000),
        ({"priority": -1001}, "priority", -1000),
        ({"polls": True, "timeout": 1000}, "timeout", 365 * DAY),
        ({"polls": True}, "poll", 60_000),
        ({"max_parallel": 2}, "max_parallel", None),
    ],
)
def test_the_options_of_a_task(facts, field, expected):
    (verdict,) = verdicts(dag(**facts), pools={"db"})
    assert getattr(verdict.workflow.tasks[0], field) == expected


@pytest.mark.parametrize(
    ("catchup", "expected"), [(True, ("all", "allow")), (False, ("latest", "latest"))]
)
def test_the_limits_and_the_catchup_of_a_dag(catchup, expected):
    facts = DagFacts(
        "d", dag().tasks, timetable=Timetable("0 6 * * *"), start=DAY, catchup=catchup,
        max_active_runs=2, max_active_tasks=3, timeout=DAY,
    )  # fmt: skip
    workflow = verdicts(facts)[0].workflow
    assert (workflow.max_active_runs, workflow.max_active_tasks, workflow.timeout) == (2, 3, DAY)
    assert (workflow.schedule.missed, workflow.schedule.overlap) == expected
    assert workflow.schedule.start == "1970-01-02T00:00:00"


def test_a_dag_that_accepts_a_missing_dag_holds_back_no_others():
    chain = dag("a", other_dag="b"), dag("b", other_dag="c"), dag("x", other_dag="c")
    found = verdicts(*chain, accept={"missing_dag": ["b"]})
    assert [bool(each.workflow) for each in found] == [True, True, False]
