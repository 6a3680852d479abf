"""Outside format 2, a run warns exactly if an argument arrives with another type."""

import pytest

from grampus.domain.templates.references import WARN
from grampus.domain.templates.template import render
from tests.differential.running import imported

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


@pytest.mark.filterwarnings("ignore::UserWarning")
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
def test_a_warning_means_a_changed_type(tmp_path, hint, call):
    (path := tmp_path / "program.py").write_text(PROGRAM % (hint, f"return {call}"))
    with imported(path, "tests.differential.plain_grampus") as module:
        expected = module.flow()
    with imported(path) as module:
        run = module.flow.local()
    assert bool(run.warnings) == (run.outputs["show"] != expected), run.warnings


@pytest.mark.parametrize(
    ("expression", "text", "count"),
    [
        ("'abc' | int", "0", 1),
        ("'1,5' | float", "0.0", 1),
        ("['1', ''] | map('int') | sum", "1", 1),
        ("'abc' | int(0)", "0", 0),
        ("'0' | int + 'ff' | int(base=16) + '2.5' | int", "257", 0),
    ],
)
def test_a_template_warns_when_it_invents_a_zero(expression, text, count):
    warnings = []
    assert render(f"{{{{ {expression} }}}}", {WARN: warnings.append}, quote=True) == text
    assert len(warnings) == count
