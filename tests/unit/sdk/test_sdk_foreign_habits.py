"""What people write when they come from Airflow or Prefect."""

from contextlib import nullcontext

import pytest

from grampus.errors import InvalidInput
from grampus.sdk.loading.load import load

DAILY = "schedule=cron('0 6 * * *')"


@pytest.fixture
def read(tmp_path):
    def read(body="one()", options="", params="", argument="x=1"):
        (tmp_path / "habit.py").write_text(
            "from datetime import *\nfrom grampus import cron, shell, task, workflow\n"
            f"@task\ndef one({argument}):\n    return date.today()\n"
            f"@workflow({options})\ndef flow({params}):\n    {body}\n"
        )
        return load(tmp_path / "habit.py")[0]

    return read


@pytest.mark.parametrize(
    ("body", "options", "advice"),
    [
        ("one() >> one()", "", r"second.options\(after=first\)\(...\)$"),
        ("[one()] << one()", "", "after=first"),
        ("one.expand(x=[1])", "", r"one.map\(items\)"),
        ("one.submit(1)", "", r"call one\(...\)"),
        ("one.override(retries=1)()", "", r"one.options\("),
        ("one()", "catchup=False", r"cron\(..., missed="),
        ("shell('echo {{ ds }}')", "", "here it is `tick.date`"),
        ("shell('echo {{ data_interval_start }}')", "", "here it is `tick.start`"),
    ],
)
def test_the_error_says_what_to_write(read, body, options, advice):
    with pytest.raises(InvalidInput, match=advice):
        read(body, options)


def test_a_timedelta_is_a_schedule(read):
    assert read(options="schedule=timedelta(hours=2)").workflow.schedule.every == 7_200_000


@pytest.mark.parametrize(
    ("body", "params", "line"),
    [("one(str(datetime.now()))", "", 8), ("one(day)", "day: date = date.today()", 7)],
)
@pytest.mark.parametrize("options", [DAILY, ""])
def test_a_frozen_clock_is_refused(read, body, params, line, options):
    with pytest.raises(InvalidInput, match="every run gets the same value") as raised:
        read(body, options, params, "x: date" if params else "x")
    assert [each.line for each in raised.value.problems] == [line]


CLOCKS = """
import time
from dataclasses import dataclass, field
from datetime import datetime as dt
from time import strftime as stamp
from grampus import task, workflow

@dataclass
class Batch:
    at: dt = field(default_factory=dt.now)

@task
def load(x): ...
"""


@pytest.mark.parametrize(
    ("call", "is_refused"),
    [
        ("time.strftime('%F')", 1), ("stamp('%F')", 1), ("time.time()", 1), ("dt.now().year", 1),
        ("time.gmtime(None)[0]", 1), ("Batch().at.year", 1), ("Batch(dt.min).at.year", 0),
        ("stamp('%F', time.gmtime(0))", 0), ("dt.min.strftime('%F')", 0),
    ],
)  # fmt: skip
@pytest.mark.parametrize(
    "flow",
    [
        "@workflow\ndef flow(): load({})",
        "DAY = {}\n@workflow\ndef flow(): load(DAY)",
        "def day(): return {}\n@workflow\ndef flow(): load(day())",
    ],
    ids=["body", "constant", "helper"],
)
def test_a_clock_is_recognized_under_any_name(tmp_path, flow, call, is_refused):
    (tmp_path / "clocks.py").write_text(CLOCKS + flow.format(call))
    with pytest.raises(InvalidInput, match="runs once") if is_refused else nullcontext():
        load(tmp_path / "clocks.py")


def test_the_advice_about_the_clock_works(read):
    params = 'day: date = "{{ tick.date }}"'
    assert not read("one(day)  # not date.today()", DAILY, params, "x: date").notes


@pytest.mark.parametrize("text", ["{{ ds }}", "day={{tick.date}}"])
def test_a_template_in_an_argument_gets_a_warning(read, text):
    (note,) = read(f"one({text!r})").notes
    assert "is passed literally" in note.message
    assert not read("one('Dear {{ customer }}')").notes
