"""DAGs are scheduled by Airflow's rules: through pauses, takeovers and changed schedules."""

from itertools import pairwise
from unittest.mock import Mock

import msgspec
import pytest

from grampus.api.requests.dag_runs import with_claim
from grampus.domain.airflow.continuity import Ticks
from grampus.domain.airflow.dates import as_triggered, dates_of, to_datetime, to_ms
from grampus.domain.airflow.facts import (
    DagFacts,
    FileFacts,
    Settings,
    TaskFacts,
    Timetable,
)
from grampus.domain.airflow.resuming import latest_run, next_run_after, outlook, read_last_run
from grampus.domain.params import resolve_params
from grampus.domain.required_version import required_apply_version
from grampus.domain.validation.workflow import check_workflow
from grampus.errors import InvalidInput
from grampus.ledger.airflow.commands import TakeOverSchedule
from grampus.ledger.backfills.queries import TickPlan
from grampus.ledger.runs import commands as c
from grampus.ledger.runs.dag_rows import MAX_QUEUED_TICKS
from grampus.scheduler.starts import backfill_planner
from grampus.sdk.deploying.airflow.translation import Folder, translate
from tests.unit.scheduler.test_scheduler_core_triggers import START, Office

HOUR = 3_600_000
HOURLY = Timetable("0 * * * *", interval=None)
DAILY = Timetable("0 0 * * *", interval=None)
DAILY_TRIGGER = Timetable("0 0 * * *")
TOKYO = Timetable("0 0 * * *", tz="Asia/Tokyo", interval=None)


def hour(hours):
    return START + round(hours * HOUR)


def iso(hours):
    return to_datetime(hour(hours)).isoformat()


def workflow_of(timetable, airflow=2, **facts):
    dag = DagFacts("w", (TaskFacts("a", decides=True),), timetable=timetable, **facts)
    (verdict,) = translate([FileFacts("w.py", (dag,))], Folder(Settings(airflow)))
    return verdict.workflow


class Dags(Office):
    """Times are hours after midnight of the first day."""

    def __init__(self, timetable=HOURLY, **facts):
        super().__init__()
        self.now = hour(0.5)
        self.deploy(timetable, **facts)

    def deploy(self, timetable, has_rules=True, **facts):
        workflow = workflow_of(timetable, **facts)
        if not has_rules:
            workflow = msgspec.structs.replace(workflow, airflow_rules=0)
        self.workflow, content = workflow, c.pack_definition(workflow.content())
        self.do(c.ApplyWorkflow2(self.now, "w", required_apply_version(workflow), content))
        self.go()

    def until(self, hours):
        while self.now < hour(hours):
            self.go(min(self.now + HOUR, hour(hours)))

    def pause(self, paused=True):
        self.do(c.PauseSchedule(self.now, "w", paused, "ada"))
        self.go()

    def take_over(self, text=None):
        view = self.queries.schedule("w")
        ticks = Ticks.of(view.schedule, view.params, 2)
        last = read_last_run(ticks, text, self.now) if text else latest_run(ticks, self.now)
        first = next_run_after(ticks, last, self.now)
        self.outlook = outlook(ticks, first, last, self.now)
        answer = self.do(TakeOverSchedule(self.now, "w", view.version, *last, first, bool(text)))
        self.go()
        return answer

    def start(self, id, **given):
        params = msgspec.json.encode(resolve_params(self.workflow.params, given, {}))
        version = self.queries.workflow("w").version
        submit = c.SubmitRun(self.now, id, "w", version, params, id, 0, self.now)
        return self.do(with_claim(self.workflow, submit))

    def dates(self):
        """Returns the dates of the scheduled runs, in the order in which they were created."""
        sql = "SELECT tick, params FROM run WHERE request GLOB 'schedule:*' ORDER BY seq"
        rows = self.ledger.database.query(sql)
        airflow = self.workflow.airflow_rules or 2
        return [dates_of(tick, msgspec.json.decode(params), True, airflow) for tick, params in rows]

    def logical(self):
        return [(to_ms(each.logical_date) - START) / HOUR for each in self.dates()]

    def runs(self, state):
        sql = "SELECT id FROM run WHERE state = ? ORDER BY seq"
        return [id for (id,) in self.ledger.database.query(sql, (state,))]


@pytest.mark.parametrize("whole_workflow", [False, True])
@pytest.mark.parametrize(("catchup", "logical"), [(True, [0, 1, 2, 3, 4]), (False, [0, 3, 4])])
def test_a_pause_is_caught_up(catchup, logical, whole_workflow):
    dags = Dags(catchup=catchup)
    dags.take_over()
    dags.until(1.5)
    for paused in (True, False):
        if whole_workflow:
            dags.do(c.PauseWorkflow(dags.now, "w", paused))
        else:
            dags.pause(paused)
        dags.until(4.5)
        dags.go()
        assert dags.logical() == ([0] if paused else logical[:-1])
        dags.take() if paused else dags.until(5)
    assert dags.logical() == logical
    assert dags.refusals == []


def test_a_long_pause_is_caught_up_in_order_with_a_bounded_queue():
    dags = Dags(catchup=True, max_active_runs=1)
    dags.take_over()
    dags.pause()
    dags.go(hour(130.5))
    dags.pause(False)
    assert (len(dags.runs("RUNNING")), len(dags.runs("QUEUED"))) == (1, MAX_QUEUED_TICKS)
    for run in dags.runs("QUEUED")[:50]:
        dags.do(c.CancelRun(dags.now, run, "ada"))
    dags.go(dags.wake_at)
    assert dags.logical() == list(range(130))


def test_a_schedule_that_is_added_again_has_no_last_run():
    dags = Dags(catchup=True)
    dags.take_over()
    dags.until(1.5)
    dags.deploy(None)
    dags.until(5.5)
    dags.deploy(HOURLY, catchup=True)
    view = dags.queries.schedule("w")
    assert (view.dag.last, view.next_tick) == (None, hour(6))


def test_a_timetable_that_would_break_the_scheduler_is_refused():
    workflow = workflow_of(HOURLY)
    broken = msgspec.structs.replace(workflow.params[-1], default={"cron": "x", "interval": None})
    (problem,) = check_workflow(msgspec.structs.replace(workflow, params=(broken,)))
    assert problem.field == "params.timetable"


def test_a_dag_keeps_its_rules_until_it_is_deployed_again():
    dags = Dags(catchup=True, has_rules=False)
    dags.pause(False)
    dags.until(1.5)
    dags.pause()
    dags.until(3.5)
    assert [dags.start(id, run_id="x") for id in "ab"] == ["created", "created"]
    dags.deploy(HOURLY, catchup=True)
    dags.until(5.5)
    dags.pause(False)
    assert dags.logical() == [0, 3, 4]


@pytest.mark.parametrize(
    ("catchup", "last", "logical", "said"),
    [
        (True, None, [], f"starts at {iso(5)}, with the logical date {iso(4)}"),
        (False, None, [], "its next run starts"),
        (True, iso(3), [], "its next run starts"),
        (True, iso(-2), [-1, 0, 1, 2, 3], f"5 runs now, for the logical dates {iso(-1)} to "),
        (False, iso(-2), [3], f"runs the logical date {iso(3)} now, and skips 4"),
    ],
)
def test_the_first_resume_replays_only_what_is_asked_for(catchup, last, logical, said):
    dags = Dags(catchup=catchup)
    dags.until(4.5)
    dags.take_over(last)
    assert (dags.logical(), dags.outlook.due) == (logical, len(logical))
    assert said in dags.outlook.text


def test_the_last_run_can_be_given_until_a_later_one_has_started():
    dags = Dags(catchup=True)
    dags.take_over()
    assert dags.take_over(iso(-3)) == "active"
    assert "backfill" in dags.take_over(iso(-3)).reason
    dags.pause()
    dags.until(5.5)
    assert dags.take_over() == "known"
    dags.take_over(iso(3))
    assert dags.logical() == [-2, -1, 4]


@pytest.mark.parametrize(
    ("timetable", "text", "expected"),
    [
        (DAILY, "2026-11-19", -24),
        (DAILY_TRIGGER, "2026-11-19", -48),
        (TOKYO, "2026-11-19T00:00+09:00", -33),
        (Timetable(every=HOUR, interval=None), iso(-2.25), -1.25),
        (TOKYO, "2026-11-19", "add the time"),
        (HOURLY, "2026-11-19", "add the time"),
        (DAILY, "2026-11-19T03:00Z", "such as 2026-11-20T00:00:00"),
        (DAILY, "2026-11-21", "isn't due until"),
        (DAILY, "yesterday", "not a logical date"),
        (DAILY, "0001-01-01", "not a logical date"),
    ],
)
def test_the_last_run_is_named_by_its_logical_date(timetable, text, expected):
    workflow = workflow_of(timetable)
    ticks = Ticks.of(workflow.schedule, workflow.params, 2)
    if isinstance(expected, str):
        with pytest.raises(InvalidInput, match=expected):
            read_last_run(ticks, text, hour(1))
    else:
        assert read_last_run(ticks, text, hour(1)).tick == hour(expected)


@pytest.mark.parametrize("had_rules", [True, False])
@pytest.mark.parametrize("changed_at", [34, 40])
@pytest.mark.parametrize(
    "new",
    [TOKYO, Timetable("0 */6 * * *", interval=None), Timetable(every=36 * HOUR, interval=None)],
)
def test_intervals_adjoin_across_a_change(new, changed_at, had_rules):
    dags = Dags(DAILY, catchup=True, has_rules=had_rules)
    dags.take_over() if had_rules else dags.pause(False)
    dags.until(changed_at)
    dags.deploy(new, catchup=True)
    dags.until(120)
    dates = dags.dates()
    assert len(dates) >= 3
    assert all(one.data_interval_end == next.data_interval_start for one, next in pairwise(dates))
    assert all(each.logical_date == each.data_interval_start for each in dates)


@pytest.mark.parametrize("airflow", [2, 3])
@pytest.mark.parametrize(
    ("old", "new", "logical"),
    [(DAILY, DAILY_TRIGGER, [0, 24, 48, 72, 96]), (DAILY_TRIGGER, DAILY, [24, 48, 72])],
)
def test_each_logical_date_runs_once_when_the_kind_of_interval_changes(old, new, logical, airflow):
    dags = Dags(old, airflow=airflow)
    dags.take_over()
    dags.until(30)
    dags.deploy(new, airflow=airflow)
    dags.until(40)
    dags.deploy(new, airflow=airflow, description="again")
    dags.until(100)
    assert dags.logical() == logical
    assert len({each.run_id for each in dags.dates()}) == len(logical)
    assert {each.run_type for each in dags.dates()} == {"scheduled"}


def test_a_run_id_and_a_logical_date_are_taken_once():
    dags = Dags(catchup=True)
    dags.take_over()
    dags.until(1.5)
    assert dags.start("a", run_id="x") == "created"
    assert dags.start("a", run_id="x") == "exists"
    assert "run a of w already has the run_id x" in dags.start("b", run_id="x").reason
    assert dags.start("c", logical_date=iso(2)) == "created"
    for taken in (iso(0), iso(2), "2026-11-21T11:00+09:00"):
        assert "this logical date" in dags.start("d", run_id="y", logical_date=taken).reason
    assert "the run_id" in dags.start("e", run_id=f"scheduled__{iso(0)}").reason
    # In Airflow 2, a DAG often passes its own run id on to the DAG that it triggers.
    assert dags.start("e", run_id=f"scheduled__{iso(0.25)}") == "created"
    dags.until(4)
    assert dags.logical() == [0, 1, 3]
    dags.do(c.CancelRun(dags.now, "a", "ada"))
    assert dags.do(c.DeleteRun(dags.now, "a")) == "deleted"
    assert dags.start("b", run_id="x") == "created"


def test_a_triggered_run_has_the_interval_of_the_time_of_its_trigger():
    params = {"timetable": {"cron": "0 * * * *", "interval": None}, "logical_date": iso(-9)}
    dates = as_triggered(dates_of(hour(-9), params, True, 3), params, hour(2.5))
    assert [each.isoformat() for each in dates[3:]] == [iso(-9), iso(1), iso(2)]


def test_resuming_recovers_from_a_clock_that_was_ahead():
    dags = Dags(Timetable("0 * * * *"))
    dags.take_over()
    dags.go(hour(1000.5))
    dags.now = hour(0.75)
    dags.pause()
    dags.pause(False)
    dags.until(2)
    assert dags.logical() == [1000, 1, 2]


@pytest.mark.parametrize(("airflow", "named"), [(2, 1), (3, 2)])
def test_the_runs_of_a_backfill_have_its_type(airflow, named):
    workflow = workflow_of(HOURLY, airflow)
    plan, view = TickPlan(workflow.schedule, workflow.params, airflow), Mock(tasks="", params={})
    params, _ = backfill_planner._params(None, view, plan, lambda _: None, hour(2))
    dates = dates_of(hour(2), msgspec.json.decode(params), True, airflow)
    assert dates[:2] == (f"backfill__{iso(named)}", "backfill")
    assert dates.logical_date.isoformat() == iso(1)
