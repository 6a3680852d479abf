"""Templates don't go wrong in silence, with a zero from `| int` or the braces of `template()`."""

from dataclasses import dataclass
from datetime import date
from pathlib import Path

import pytest

from grampus import task, template, workflow
from grampus.domain.schedules.event_schedule import decide_start
from grampus.domain.workflow import Param, Schedule
from grampus.errors import InvalidInput, UsageError
from grampus.sdk.loading.load import load

YAML = """workflow: w
params:
  day: {type: int, default: "{{ VALUE }}"}
schedule:
  daily: {cron: "0 6 * * *", params: {day: "{{ VALUE }}"}}
tasks: {a: {shell: "echo {{ params.day }}"}}
"""
PYTHON = """from grampus import shell, template, workflow
@workflow
def w(day: int = template("{{ VALUE }}")):
    shell("true")
"""


@pytest.mark.parametrize(
    ("name", "text", "fields"),
    [
        ("w.yaml", YAML, ["params.day", "schedule.daily.params.day"]),
        ("tick_default.py", PYTHON, ["params.day"]),
    ],
    ids=["yaml", "python"],
)
@pytest.mark.parametrize(
    ("value", "is_refused"),
    [
        ("tick.date | int", True),
        ("[tick.date] | map('float') | first | int", True),
        ("tick.date | int(0)", False),
        ("tick.date | replace('-', '') | int", False),
    ],
)
def test_publishing_checks_templates_of_the_tick(tmp_path, name, text, fields, value, is_refused):
    (tmp_path / name).write_text(text.replace("VALUE", value))
    if is_refused:
        with pytest.raises(InvalidInput, match="isn't a number") as raised:
            load(tmp_path / name)
        assert [each.field for each in raised.value.problems if each.line] == fields
    else:
        assert not load(tmp_path / name)[0].notes


TEXT, TICK = "{{ tick.date }}", "2026-11-05"
DAY = template(TEXT)


@dataclass
class Query:
    day: str


@task
def show(value, other=None):
    return repr(value if other is None else other)


@task
def typed(region, day: date = DAY):
    return repr(day)


@workflow
def called(day: date):
    return show(day.isoformat())


CALLS = {
    "argument": (lambda: show(template(TEXT)), repr(TICK)),
    "constant": (lambda: show(value=DAY), repr(TICK)),
    "nested": (lambda: show({"days": [DAY]}), repr({"days": [TICK]})),
    "object": (lambda: show(Query(DAY)), repr(Query(TICK))),
    "annotated": (lambda: typed("eu", DAY), repr(date(2026, 11, 5))),
    "default": (lambda: typed("eu"), repr(date(2026, 11, 5))),
    "beside a map": (lambda: show.map([1], DAY), [repr(TICK)]),
    "in a map": (lambda: show.map([DAY]), [repr(TICK)]),
}
ONLY_IN_GRAPHS = {
    "path": (lambda: show(Path(template(f"in/{TEXT}"))), repr(Path(f"in/{TICK}"))),
    "as a map": (lambda: show.map(template("{{ [tick.day] }}")), ["5"]),
    "workflow": (lambda: called(DAY), repr(TICK)),
    "map of a workflow": (lambda: called.map([DAY]), [repr(TICK)]),
    "beside plain text": (lambda: show([DAY, "{{ name }}"]), repr([TICK, "{{ name }}"])),
    "equal plain text": (lambda: show(TEXT), repr(TEXT)),
}


def flow_of(call):
    @workflow
    def flow():
        return call()

    return flow


@pytest.mark.parametrize("case", CALLS | ONLY_IN_GRAPHS)
def test_a_template_that_is_passed_on_is_filled_in(case):
    call, expected = (CALLS | ONLY_IN_GRAPHS)[case]
    run = flow_of(call).local(tick=TICK)
    assert (list(run.outputs.values())[-1], run.warnings) == (expected, [])


def test_templates_in_defaults_and_variables_get_no_warning():
    @workflow
    def flow(day: date = DAY):
        typed.options(env={"DAY": DAY})("eu", day)
        show(template("{{ tick.covered }}"))

    assert flow.local().warnings == []


def test_a_template_is_no_key():
    with pytest.raises(InvalidInput, match="can't be a key"):
        flow_of(lambda: show({DAY: 1})).local()


def call_dynamically(case, day):
    return typed("eu", day) if case == "param" else CALLS[case][0]()


@workflow(dynamic=True, tasks=[show, typed])
def dynamic(case: str, day: date = DAY):
    return call_dynamically(case, day)


@pytest.mark.parametrize("case", CALLS)
def test_a_dynamic_workflow_refuses_it(case):
    with pytest.raises(UsageError, match="pass that param"):
        dynamic.local(case=case)


def test_a_dynamic_workflow_passes_its_param_instead():
    assert dynamic.local(case="param", tick=TICK).outputs["dynamic"] == repr(date(2026, 11, 5))


def test_an_event_with_a_bad_number_starts_no_run():
    schedule = Schedule(event="t", params={"n": "{{ event | int }}"})
    assert "isn't a number" in decide_start(schedule, (Param("n", "int"),), "1,234", 0).reason
