"""Calculations with dates in templates."""

from __future__ import annotations

import datetime
from typing import Any
from zoneinfo import ZoneInfo

import pytest

from grampus.domain.templates.expressions.expression_checks import check
from grampus.domain.templates.references import TemplateError
from grampus.domain.templates.template import evaluate, render, tick_scope
from grampus.domain.workflow import Python, Task
from grampus.ledger.runs.previous_release.worker_needs import needed_for_task

PARIS = ZoneInfo("Europe/Paris")


def at(text: str) -> int:
    return round(datetime.datetime.fromisoformat(text).replace(tzinfo=PARIS).timestamp() * 1000)


SCOPE: dict[str, Any] = {
    "tick": tick_scope(at("2026-03-31T02:00"), "Europe/Paris", at("2026-03-30T02:00")),
    "params": {"day": "2026-01-31", "since": "2026-01-31T10:20:30"},
}


@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        ("tick.start", "2026-03-30T02:00:00+02:00"),
        ("tick.start.date", "2026-03-30"),
        ("tick.end.timestamp - tick.start.timestamp", 86_400),
        ("tick.end | strftime('%Y%m')", "202603"),
        ("tick.end | shift('-1mo') | strftime('%Y%m')", "202602"),
        ("(tick.end | shift('-1mo')).date", "2026-02-28"),
        # The clock was changed on 29 March: a day keeps the local time, 24 hours do not.
        ("tick.end | shift('-3d')", "2026-03-28T02:00:00+01:00"),
        ("tick.end | shift('-72h')", "2026-03-28T01:00:00+01:00"),
        # On that day there is no 2:00.
        ("tick.iso | shift('-2d')", "2026-03-29T03:00:00+02:00"),
        ("tick.date | floor('mo')", "2026-03-01"),
        ("tick.end | floor('w')", "2026-03-30T00:00:00+02:00"),
        ("params.day | shift('1mo')", "2026-02-28"),
        ("params.day | shift('+1y1mo') | floor('y')", "2027-01-01"),
        ("params.since | floor('h') | shift('90m')", "2026-01-31T11:30:00"),
        ("[params.day] | map('shift', '1d') | first", "2026-02-01"),
    ],
)
def test_calculates_with_dates(expression: str, expected: object) -> None:
    text = f"{{{{ {expression} }}}}"
    check(text)
    found = evaluate(text, SCOPE)
    assert found == expected
    assert type(found) is type(expected), "a Python task gets a plain text"
    assert render(text, SCOPE, quote=False) == str(expected)


def test_keeps_dates_of_python() -> None:
    scope = {"tasks": {"load": {"output": datetime.date(2026, 3, 31)}}}
    found = evaluate("{{ tasks.load.output | shift('-1mo') }}", scope)
    assert found == datetime.date(2026, 2, 28)


@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        ("tick.end | shift('-1 month')", "a number and a unit, such as -1mo or 2d"),
        ("tick.end | floor('month')", "floor takes a unit, m, h, d, w, mo (month) or y"),
        ("tick.end | strftime('YYYYMM')", "a format with %, such as %Y%m%d, not 'YYYYMM'"),
    ],
)
def test_a_wrong_argument_is_found_before_the_first_run(expression: str, expected: str) -> None:
    with pytest.raises(TemplateError) as caught:
        check(f"{{{{ {expression} }}}}")
    assert expected in str(caught.value)


@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        ("params.day | shift('-4h')", "a date has no hours"),
        ("7 | shift('1d')", "'7' is not a date or time"),
        ("params.day | shift('-9999y')", "outside of the calendar"),
        ("tick.start.dat", "has no `dat`"),
    ],
)
def test_says_what_is_wrong_with_a_value(expression: str, expected: str) -> None:
    with pytest.raises(TemplateError) as caught:
        evaluate(f"{{{{ {expression} }}}}", SCOPE)
    assert expected in str(caught.value)


@pytest.mark.parametrize(
    ("text", "version"),
    [
        ("{{ tick.end | strftime('%m') }}", 5),
        ("{{ tick['start'].date }}", 5),
        ("{{ params.days | map('shift', '1d') | join }}", 5),
        ("{{ tick.date }} shift {{ params.start }}", 0),
        ("{% raw %}{{ tick.start }}{% endraw %}", 0),
    ],
)
def test_old_workers_do_not_get_new_expressions(text: str, version: int) -> None:
    task = Task("a", Python("m:f", {"x": [text]}))
    assert needed_for_task(task) == version
