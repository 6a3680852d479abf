"""Arguments arrive with their types, or the run warns."""

import collections

import pytest

from grampus.domain.templates.references import WARN, TemplateError
from grampus.domain.templates.template import render
from grampus.errors import InvalidInput
from tests.support.differential.running import imported

PROGRAM = """
from datetime import date
from typing import Any
from grampus import task, workflow

@task
def show(x%s):
    return repr(x)

@workflow
def flow(day: date = date(2026, 1, 2), days: list[date] = [date(2026, 1, 3)]):
    %s
"""


@pytest.mark.parametrize(
    ("hint", "call"),
    [
        *(("", each) for each in ["show(day)", "show((1, 2))", "show([1])", "show.map((1, 2))"]),
        *(("", each) for each in ["show.map([(1, 2)])", "show.map(days)", "show.map((day,))"]),
        (": date", "show.map(days)"),
        (": date | None", "show(day)"),
        (": dict", "show({'a': day})"),
        (": dict[str, Any] | None", "show({'a': [(1,)]})"),
        (": dict[str, date]", "show({'a': day})"),
        (": list", "show(days)"),
        (": list[date]", "show(days)"),
        (": tuple", "show((1, day))"),
        (": tuple", "show((1, 2))"),
        (": tuple[int, date]", "show((1, day))"),
    ],
)
def test_an_argument_keeps_its_type(tmp_path, hint, call):
    (path := tmp_path / "program.py").write_text(PROGRAM % (hint, f"return {call}"))
    with imported(path, "tests.support.differential.plain_grampus") as module:
        expected = module.flow()
    with imported(path) as module:
        run = module.flow.local()
    assert (run.outputs["show"], run.warnings) == (expected, [])


@pytest.mark.parametrize(
    ("expression", "text", "count"),
    [
        ("'abc' | int", "0", 1),
        ("'1,5' | float", "0.0", 1),
        ("['1', ''] | map('int') | sum", "1", 1),
        ("'21' * 2", "2121", 1),
        ("['9', '10'] | max", "9", 1),
        ("['9', '10'] | min", "10", 1),
        ("['9', '10'] | sort | first", "10", 1),
        ("['08', '10'] | sort(reverse=true) | first ~ ['a', '1'] | max ~ '0' * 2", "10a00", 0),
        ("'abc' | int(0)", "0", 0),
        ("'0' | int + 'ff' | int(base=16) + '2.5' | int", "257", 0),
    ],
)
def test_a_template_reports_a_bad_value(expression, text, count):
    warnings = []
    assert render(f"{{{{ {expression} }}}}", {WARN: warnings.append}, quote=True) == text
    assert len(warnings) == count


ARRAYS = """
import collections
import numpy as np
import pandas as pd
from grampus import shell, task, workflow

@task
def show(value{hint}):
    return repr(value)

@task
def two():
    return 2

@workflow
def inner(value):
    return show(value)

@workflow
def flow():
    return {call}
"""


def run_with_arrays(tmp_path, call, hint=""):
    (path := tmp_path / "arrays.py").write_text(ARRAYS.format(call=call, hint=hint))
    with imported(path) as module:
        run = module.flow.local()
    return list(run.outputs.values())[-1], " ".join(run.warnings)


@pytest.mark.parametrize(
    "value",
    [
        "np.eye(2)",
        "np.array([0.1, np.nan], 'float32')",
        "np.array(['a b', ''])",
        "np.array(['2026-01-01T00:00:00.000000001', 'NaT'], 'M8[ns]')",
        "np.array(3)",
        "np.arange(0)",
        "np.uint8(3)",
        "np.datetime64('2026-01-01')",
        "{'weights': [np.arange(2)]}",
        "pd.Timestamp('2026-01-01 00:00:00.000000001')",
        "pd.Timestamp('2026-10-25 01:30Z').tz_convert('Europe/Oslo')",
        "pd.Timestamp('2026-01-01', tz='UTC')",
        "pd.Timedelta('1D')",
        "collections.Counter('abb')",
        "collections.OrderedDict(b=1, a=2)",
    ],
)
@pytest.mark.parametrize("call", ["show({})", "inner({})", "show.map([{}])"])
def test_a_value_of_a_library_keeps_its_type(tmp_path, value, call):
    np, pd = pytest.importorskip("numpy"), pytest.importorskip("pandas")
    expected = repr(eval(value, {"np": np, "pd": pd, "collections": collections}))
    found, warnings = run_with_arrays(tmp_path, call.format(value))
    assert (found, warnings) == ([expected] if "map" in call else expected, "")


@pytest.mark.parametrize(
    ("call", "hint", "expected"),
    [
        ("show(two() * np.arange(2))", "", "array([0, 2])"),
        ("show(np.arange(2))", ": np.ndarray", "array([0, 1])"),
        ("show(np.arange(2))", ": list[int]", "[0, 1]"),
        ("show(np.int64(1))", "", "1"),
    ],
)
def test_an_array_becomes_a_list_only_on_request(tmp_path, call, hint, expected):
    assert run_with_arrays(tmp_path, call, hint) == (expected, "")


@pytest.mark.parametrize("call", ["show(np.ma.array([0, 1]))", "show(two() * pd.Series([1]))"])
def test_an_array_that_would_lose_its_type_is_refused(tmp_path, call):
    with pytest.raises(InvalidInput, match="Create it in a task"):
        run_with_arrays(tmp_path, call)


def test_a_local_run_invents_no_zero(tmp_path):
    with pytest.raises(TemplateError, match="isn't a number"):
        run_with_arrays(tmp_path, """shell("echo {{ '1,234' | int }}", name="a")""")
