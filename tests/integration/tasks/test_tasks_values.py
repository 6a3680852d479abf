"""Tests values in every field of a task, in a real process as the warden would start it."""

from __future__ import annotations

import datetime
import decimal
import json
import pickle
from pathlib import Path

import pytest

from grampus.domain.run import Value
from grampus.domain.workflow import Python, Shell, Sql
from tests.integration.task_bench import Bench, inline


@pytest.fixture
def bench(tmp_path: Path) -> Bench:
    return Bench(tmp_path)


def pickled(value: object) -> Value:
    data = pickle.dumps(value)
    return Value("pickle", data, None, len(data))


def test_a_result_of_python_is_its_text_in_every_field(bench: Bench) -> None:
    inputs = {"day": pickled(datetime.date(2026, 1, 31)), "sum": pickled(decimal.Decimal("10.50"))}
    command = "echo {{ tasks.day.output }} {{ tasks.sum.output }} $DAY"
    done = bench.run(Shell(command), inputs=inputs, env={"DAY": "{{ tasks.day.output }}"})
    assert done.stdout == "2026-01-31 10.50 2026-01-31\n"
    sql = Sql("sqlite://", "SELECT :day AS day", params={"day": "{{ tasks.day.output }}"})
    assert bench.run(sql, inputs=inputs).value == [{"day": "2026-01-31"}]


def test_an_if_without_else_is_none_for_python_and_null_for_sql(bench: Bench) -> None:
    nothing = "{{ params.n if params.yes }}"
    bench.module("m", "def f(limit):\n    return limit is None\n")
    params = {"n": 3, "yes": False}
    assert bench.run(Python("m:f", {"limit": nothing}), params).value is True
    sql = Sql("sqlite://", "SELECT :x IS NULL AS x", params={"x": nothing})
    assert bench.run(sql, params).value == [{"x": 1}]
    assert bench.run(Shell(f"echo got={nothing}."), params).stdout == "got=.\n"


@pytest.mark.parametrize(
    ("cwd", "direct"),
    [
        ("{{ params.name }}", True),
        ("{% raw %}a{{b}}{% endraw %}", True),
        ("{{ params.name | lower }}", False),
        ("{{ tasks.a.output }}", False),
    ],
)
def test_the_folder_may_be_any_template(bench: Bench, cwd: str, direct: bool) -> None:
    folder = bench.bundle / "a{{b}}"
    folder.mkdir()
    bench.module("m", "import os\ndef f():\n    return os.getcwd()\n")
    params, inputs = {"name": "a{{b}}"}, {"a": pickled(Path("a{{b}}"))}
    if direct:
        inputs = {"a": inline("")}
    assert bench.run(Shell("pwd"), params, inputs, direct, cwd=cwd).stdout == f"{folder}\n"
    assert bench.run(Python("m:f"), params, inputs, cwd=cwd).value == str(folder)
    folder.rmdir()
    done = bench.run(Python("m:f"), params, inputs, cwd=cwd)
    assert "cannot enter the folder" in done.error.error
    assert "Traceback" not in done.stderr


def test_a_number_of_numpy_is_a_number_for_everybody(bench: Bench) -> None:
    np = pytest.importorskip("numpy")
    inputs = {"a": pickled({"sum": np.float64(3.5), "n": np.int64(2)})}
    done = bench.run(Shell("echo '{{ tasks.a.output }}' {{ tasks.a.output.sum }}"), inputs=inputs)
    assert done.stdout == '{"sum":3.5,"n":2} 3.5\n'
    params = {"sum": "{{ tasks.a.output.sum }}", "n": "{{ tasks.a.output.n }}"}
    sql = Sql("sqlite://", "SELECT :sum AS sum, typeof(:n) AS n", params=params)
    assert json.dumps(bench.run(sql, inputs=inputs).value) == '[{"sum": 3.5, "n": "integer"}]'


def test_what_pandas_calls_missing_is_nothing_in_texts_and_null_elsewhere(bench: Bench) -> None:
    pd = pytest.importorskip("pandas")
    days = pd.Series([pd.Timestamp("2026-01-31"), None])
    missing = {"day": days[1], "n": pd.NA, "of_numpy": days.to_numpy()[1]}
    inputs = {"a": pickled({**missing, "days": days})}
    each = [f"{{{{ tasks.a.output.{name} }}}}" for name in missing]
    done = bench.run(Shell(f"echo [{']['.join(each)}]"), inputs=inputs)
    assert done.stdout == "[][][]\n"
    done = bench.run(Shell("echo {{ tasks.a.output.days }}"), inputs=inputs)
    assert done.stdout == '["2026-01-31T00:00:00",null]\n'
    values = dict(zip(missing, each, strict=True))
    sql = Sql("sqlite://", "SELECT :day AS a, :n AS b, :of_numpy AS c", params=values)
    assert bench.run(sql, inputs=inputs).value == [{"a": None, "b": None, "c": None}]
    listed = Sql("sqlite://", "VALUES :days", params={"days": "{{ tasks.a.output.days }}"})
    assert [*bench.run(listed, inputs=inputs).value[1].values()] == [None]
