"""Tests the problems of a trace, which have the line of the user's call."""

from __future__ import annotations
import __future__

import ast
import linecache
import operator
from string import Template
from typing import Any

import pytest

from grampus import http, shell, sleep, sql, task, workflow
from grampus.errors import UsageError
from tests.support.samples.traced_tasks import line_of, load, problems, traced

USES: list[tuple[str, Any]] = [
    ("become text", lambda ref: Template("$a").substitute(a=ref)),
    ("iterated", lambda ref: [*ref]),
    ("iterated", lambda ref: [row for row in ref.rows]),
    ("computed", lambda ref: hex(ref)),
    ("computed", lambda ref: ref()),
    ("changed", lambda ref: operator.setitem(ref, 0, 1)),
]


@pytest.mark.parametrize(("message", "use"), USES)
def test_a_value_that_is_not_there_yet_is_an_error_that_says_what_to_do(
    message: str, use: Any
) -> None:
    def of_param(n: int) -> None:
        use(n)

    def of_output() -> None:
        use(load("x"))

    (found,) = problems(of_param)
    assert message in found
    assert "{{ params.n" in found
    assert "argument to a task" in found
    (found,) = problems(of_output)
    assert message in found
    assert "{{ tasks.load.output" in found


def test_a_reference_can_be_looked_at_by_a_debugger() -> None:
    seen: list[object] = []

    def flow(n: int) -> None:
        seen.extend([n, load("x")])

    traced(flow)
    assert list(map(repr, seen)) == ["<params.n>", "<tasks.load.output>"]
    assert not hasattr(seen[0], "_private")


def test_all_mistakes_of_a_trace_come_at_once_with_their_lines() -> None:
    def flow(day: str) -> None:
        load()  # type: ignore[call-arg]
        load("a", "b", "c")  # type: ignore[call-arg]
        load(object())  # type: ignore[arg-type]
        load([len])  # type: ignore[arg-type]
        load({1j: 2})  # type: ignore[arg-type]
        load.options(name="x")("a")
        load.options(name="x")("b")
        load.options(timeout="soon", after=[3])("a")
        sql("sqlite://", "select {{ params.dya }}")
        shell("{{ params.dya }}")
        sleep("1 parsec")

    found = workflow(flow).trace().problems
    start = line_of(flow, 0)
    expected = [
        (1, "tasks.load", "missing a required argument: 'source'"),
        (2, "tasks.load_2", "too many positional arguments"),
        (
            3,
            "tasks.load_3.python.args.source",
            "type object can't be stored in a workflow",
        ),
        (4, "tasks.load_4.python.args.source", "Create it in a task"),
        (5, "tasks.load_5.python.args.source", "type complex can't be stored"),
        (7, "tasks.x", "another task has this name already"),
        (8, "tasks.load_6.timeout", "cannot be used"),
        (8, "tasks.load_6.after", "cannot be waited for"),
        (9, "tasks.sql.sql.statement", "a value must not become SQL text"),
        (9, "tasks.sql.sql.statement", "unknown param `dya` (did you mean `day`?)"),
        (10, "tasks.shell.shell", "unknown param `dya` (did you mean `day`?)"),
        (11, "tasks.sleep", "cannot be used"),
    ]
    assert len(found) == len(expected)
    for offset, field, message in expected:
        assert any(
            p.line == start + offset
            and p.field in (field, f"{field}.sleep")
            and message in p.message
            for p in found
        ), (offset, field, [str(p) for p in found])


@pytest.mark.parametrize("argument", [load, [1, load], {"a": load.options(retry=1)}])
def test_a_task_that_is_passed_without_a_call_gets_that_advice(argument):
    def flow() -> None:
        load(argument)

    (found,) = problems(flow)
    assert "call it: load(…)" in found


def lines(flow: Any) -> list[tuple[int, str]]:
    """Returns the line in the function and the message of each problem."""
    start = line_of(flow, 0)
    found = workflow(flow).trace().problems
    return [((problem.line or 0) - start, problem.message.split(":")[0]) for problem in found]


def test_a_wrong_use_of_a_value_hides_no_other_mistake() -> None:
    def flow(day: str, n: int) -> None:
        shell(Template("echo $day").substitute(day=day))
        for row in load("a"):  # type: ignore[attr-defined]
            load(row, hex(n), "c")  # type: ignore[call-arg]
        if n > 3:
            load("a", timeout=Template("${n}m").substitute(n=n))
        else:
            shell("true", name="other")
        shell("{{ tasks.other.output }} {{ tasks.othr.output }}", name="last")
        load.options(timeout="soon")("a")

    assert lines(flow) == [
        (1, "a param cannot become text here"),
        (
            2,
            "the output of a task cannot be iterated, counted or searched"
            " (a task runs for each of its elements with `load.map(found)`)",
        ),
        (3, "a param cannot be computed with"),
        (3, "load()"),
        (4, "`params.n > 3` cannot decide an `if`, `while`, `and` or `not`"),
        (5, "a param cannot become text here"),
        (9, "cannot be used"),
        (8, "unknown task `othr`"),
    ]


def test_what_follows_from_an_unknown_value_is_not_told() -> None:
    def flow(n: int) -> None:
        total = n() * 2 + 1
        shell(f"{total}", name=f"t_{total}", timeout=total, env={"A": total}, after=total)
        http(total[3].x, headers={"a": total}, expect=total)
        a, b = total
        raise KeyError(a, b)

    assert lines(flow) == [(1, "a param cannot be computed with")]


def test_a_loop_over_a_param_points_to_map() -> None:
    def flow(days: list[str]) -> None:
        load.map([f"{day}.csv" for day in days])

    (problem,) = workflow(flow).trace().problems
    assert "`load.map(days)`" in problem.message
    assert "a task that builds it" in problem.message


def test_a_loop_that_waits_for_a_value_ends() -> None:
    def turns(n: int) -> None:
        while n:
            sleep(1)
        while True:
            if n == 3:
                break

    def forever(n: int) -> None:
        while Template("$n").substitute(n=n) != "done":
            pass

    decide = "cannot decide an `if`, `while`, `and` or `not`"
    assert lines(turns) == [(1, f"`params.n` {decide}"), (4, f"`params.n == 3` {decide}")]
    assert lines(forever)[0] == (1, "a param cannot become text here")


def test_a_reference_that_outlives_its_workflow_is_refused() -> None:
    kept: list[Any] = []

    def flow(n: int) -> None:
        kept.append(n)
        sleep(1)

    traced(flow)
    with pytest.raises(UsageError, match="a param cannot become text"):
        str(kept[0])


def test_a_task_that_no_worker_could_find_is_refused() -> None:
    @task
    def inner() -> None:
        pass

    def flow() -> None:
        inner()

    assert "top level" in problems(flow)[0]


def test_star_arguments_are_for_tasks_and_not_for_workflows() -> None:
    def flow() -> None:
        many(1, 2)
        only(1)

    assert not problems(flow)
    assert "`*` and `**`" in problems(lambda *args: sleep(1), name="w")[0]


@task
def many(*args: int) -> None:
    pass


@task
def only(a: int, /) -> None:
    pass


def test_an_output_of_another_workflow_is_refused() -> None:
    kept: list[Any] = []

    def first() -> None:
        kept.append(load("a"))

    def second() -> None:
        load(kept[0])

    traced(first)
    assert any("another workflow" in text for text in problems(second))


def test_an_exception_in_the_function_has_its_line() -> None:
    def flow() -> None:
        load("a")
        raise KeyError("gone")

    (found,) = workflow(flow).trace().problems
    assert (found.line, found.message) == (line_of(flow, 2), "KeyError: 'gone'")


def test_wrong_decorators_are_told() -> None:
    with pytest.raises(TypeError, match="is for functions"):
        task(3)  # type: ignore[call-overload]
    with pytest.raises(TypeError, match="is a task already"):
        task(load)
    with pytest.raises(TypeError, match="name is given as"):
        workflow("nightly")


CELL = """\
import grampus
%s
@grampus.workflow
def flow(n: int = 1):
    %s
"""


def run_cell(monkeypatch: pytest.MonkeyPatch, source: str, flags: int) -> Any:
    """Like IPython, compiles each statement by itself, and keeps the source in `linecache`."""
    file, names = "/tmp/ipykernel_1/1.py", dict[str, Any]()
    monkeypatch.setitem(linecache.cache, file, (len(source), None, source.splitlines(True), file))
    for statement in ast.parse(source).body:
        if not isinstance(statement, ast.Expr):
            exec(compile(ast.Module([statement], []), file, "exec", flags, True), names)
    return names["flow"]


@pytest.mark.parametrize("flags", [0, __future__.annotations.compiler_flag])
@pytest.mark.parametrize("top", ["", "await ready()"])
def test_the_cell_of_a_notebook_is_checked_like_a_file(
    monkeypatch: pytest.MonkeyPatch, top: str, flags: int
) -> None:
    call = "grampus.shell('true', name='a')"
    assert run_cell(monkeypatch, CELL % (top, call), flags).trace().problems == ()
    wrong = run_cell(monkeypatch, CELL % (top, f"if {call} is None: pass"), flags)
    (problem,) = wrong.trace().problems
    assert ("tests the placeholder" in problem.message, problem.line) == (True, 5)


@pytest.mark.parametrize(
    "after",
    [
        lambda previous: [previous] if previous is not None else [],
        lambda previous: None if previous is None else previous,
        lambda previous: [previous] if previous else [],
    ],
)
def test_a_chain_may_test_for_its_first_task(after):
    def chain():
        previous = None
        for _ in range(3):
            previous = load.options(after=after(previous))("a")

    assert [each.after for each in traced(chain).tasks] == [(), ("load",), ("load_2",)]
