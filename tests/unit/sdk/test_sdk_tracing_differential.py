"""A workflow gives what the same file gives as plain Python, or is refused with the line."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from grampus.domain.graph import references_of
from grampus.errors import InvalidInput
from grampus.ledger.runs.previous_release.worker_needs import needed_for_task
from grampus.sdk.loading.declaring import may_declare_workflow
from grampus.sdk.loading.load import to_yaml
from grampus.sdk.loading.yaml.file import read_yaml
from grampus.sdk.local import run_local
from grampus.tasks.failure import TaskFailure
from tests.support.differential.programs import IDIOMS, REFUSALS, generated
from tests.support.differential.running import FIRST_LINE, imported, plain_results, shown, write


def assert_same(path: Path) -> None:
    for other_params in (False, True):
        expected = plain_results(path, other_params)
        with imported(path) as module:
            run = module.flow.local(**(module.OTHER if other_params else {}))
        assert shown(run.outputs) == expected


def trace(folder: Path, body: str, in_project: bool = False):
    with imported(write(folder, body, in_project)) as module:
        code = module.flow.__wrapped__.__code__
        traced = module.flow.trace()
        assert module.flow.__wrapped__.__code__ is code
        return traced


def mentions(problems, text: str) -> bool:
    return any(text in each.message and each.line >= FIRST_LINE for each in problems)


@pytest.mark.parametrize("body", IDIOMS)
def test_idioms(tmp_path: Path, body: str) -> None:
    assert_same(write(tmp_path, body, in_project=False))


@pytest.mark.rotates("seed", every=10)
@pytest.mark.parametrize("seed", range(40))
def test_generated_programs(tmp_path: Path, seed: int) -> None:
    assert_same(write(tmp_path, generated(seed)))


@pytest.mark.parametrize(("body", "advice", "fixed"), REFUSALS)
def test_refusals(tmp_path: Path, body: str, advice: str, fixed) -> None:
    assert mentions(trace(tmp_path, body).problems, advice)
    if fixed:
        assert_same(write(tmp_path, fixed))


@pytest.mark.parametrize("call", ['shell(f"ls {s}")', 'sql("sqlite://", "select " + s)'])
def test_values_never_become_code(tmp_path: Path, call: str) -> None:
    assert mentions(trace(tmp_path, f"from grampus import shell, sql; {call}").problems, "inject")


@pytest.mark.parametrize(
    "body", ["show(str(date.today()))", "show(time.time())", "show(random.random())"]
)
def test_clocks_and_random_values_are_refused(tmp_path: Path, body: str) -> None:
    (problem,) = trace(tmp_path, body).problems
    assert mentions([problem], "runs once")


def test_a_failed_expression_names_its_line(tmp_path: Path) -> None:
    with imported(write(tmp_path, "a, b = make(rows)\nshow(a)")) as module:
        with pytest.raises(TaskFailure, match=f"program.py:{FIRST_LINE}: .*too many values"):
            module.flow.local()


def test_models_are_validated_before_any_work(tmp_path: Path) -> None:
    with imported(write(tmp_path, "show(1)")) as module:
        with pytest.raises(InvalidInput, match="did you mean `limit`"):
            module.flow.local(config={"limt": 1})
        with pytest.raises(InvalidInput, match="window: size: not of type duration"):
            module.flow.local(config={"window": {"size": "soon"}})
        run = run_local(module.flow, {"config": {"limit": -3}}, raises=False)
    assert "greater than or equal to 0" in str(run.errors["params_config"])
    assert not run.outputs


def test_expressions_keep_their_references_and_wait_for_new_workers(tmp_path: Path) -> None:
    workflow = trace(tmp_path, 'a = make(1); show(f"{a} {day}" if dry else s)').workflow
    _, make, show = workflow.tasks
    assert (references_of(show).params, show.after) == (("day", "dry", "s"), ("make",))
    alone = [needed_for_task(replace(task, reuse=False)) for task in (make, show)]
    assert alone == [0, 9]
    (again,), problems = read_yaml(to_yaml(workflow), "flow.yaml")
    assert (again.workflow, problems) == (workflow, [])


def test_an_expression_is_computed_where_its_packages_are(tmp_path: Path) -> None:
    body = 'show(len(make.options(requires=["pandas"], group="big")(1)))'
    *_, added, show = trace(tmp_path, body).workflow.tasks
    assert (added.requires, added.group, show.after) == (("pandas",), "big", (added.name,))


def test_a_path_in_kept_files_is_computed_by_the_task_that_gets_them(tmp_path: Path) -> None:
    head = 'from grampus import files, shell; p = files(make.options(files="a")(1)) / "a"; '
    assert not trace(tmp_path, head + "show(p)").problems
    assert mentions(trace(tmp_path, head + 'shell("ls", env={"P": p})').problems, "own copy")


def test_clocks_are_found_in_constants_and_defaults(tmp_path: Path) -> None:
    more = "NOW = datetime.now()\n@workflow\ndef late(day=date.today()): show(str(NOW))\n"
    path = write(tmp_path, "show(1)")
    path.write_text(path.read_text() + more)
    with imported(path) as module:
        assert {each.line - FIRST_LINE for each in module.late.trace().problems} == {1, 3}
        assert not module.flow.trace().problems


@pytest.mark.parametrize(
    ("first", "symbol", "second"),
    [
        ("make([1])", "+", "make([2])"),
        ("make([1])", "*", "2"),
        ("make({'a': 1})", "|", "{'b': 2}"),
        ("make({1})", "|", "make({2})"),
        ("make({1})", "-", "{1}"),
        ("rows[:1]", "+", "rows"),
        ("[0]", "+", "rows"),
        ("{1}", "^", "make({2})"),
    ],
)
@pytest.mark.parametrize("target", ["a", "held[0]"])
def test_a_value_with_two_names_isnt_updated(tmp_path: Path, target, first, symbol, second) -> None:
    head, update = f"held = [0]; {target} = {first}", f"{target} {symbol}= {second}"
    assert_same(write(tmp_path, f"{head}; {update}; show({target})"))
    with imported(write(tmp_path, f"{head}; b = {target}; {update}; show(b)")) as module:
        with pytest.raises((InvalidInput, TaskFailure), match=f":{FIRST_LINE}: .*Write `a = a "):
            module.flow.local()
    fixed = f"{target} = {target} {symbol} {second}"
    assert_same(write(tmp_path, f"{head}; b = {target}; {fixed}; show(b, {target})"))


@pytest.mark.parametrize(
    "body",
    [
        "a = make(1); b = a; a += make(2); n *= 2; s += 'x'; show([a, b, n, s])",
        "rows *= 2; show(rows)",
        "SWITCH.value = dry; show(SWITCH.action)",
        "setattr(SWITCH, 'value', dry); show([SWITCH][0].action)",
        "SWITCH.action = dry; show(SWITCH.value)",
        "show(SWITCH + dry)",
        "show(SWITCH > dry)",
        "a = SWITCH; a += dry; show(a)",
        "show.options(when=make((1,)) == (1,))(1); show.options(when=make([1]) == (1,))(2)",
        "show.options(when=make(Decimal('1.0')) == Decimal('1.00'))(1)",
        "show.options(when=make(10) > Decimal(9))(1)",
        "show.options(when=make(Decimal('0.1')) >= 0.1)(1)",
        "show.options(when=make(day) == '2026-01-02')(1); show.options(when=make(mode) != 'a')(2)",
        "show.options(when=make({'p': root})['p'] == '/data')(1)",
        "show.options(when=make((1,)) == [1])(1)",
        "show.options(when=make(day) == make(str(day)))(2)",
        "show.options(when=(n > 0) & (not make(mode) == 'a'))(1)",
        "x = make(None); show.options(when=x != None and x > 1)(1)",
        "show.options(when=~make(1))(1); show.options(when=~n)(2)",
        "show.options(when=make(1) & make(2))(1)",
        "show.options(when=make('a') == Mode.A)(1); show.options(when=mode == 'a')(2)",
        "show.options(when=day == make(str(day)))(1); show.options(when=root != '/data')(2)",
        "show.options(when=(make_date(day) == '2026-01-02') | (n > 5))(1)",
        "@task\ndef inner(x: date, k=Mode.B): return [(x, k) for _ in 'ab']\nshow(inner(day))",
        "@task\ndef make(x): return or_100(x) + 1\nshow(make.map(rows))",
    ],
)
def test_more_idioms(tmp_path: Path, body: str) -> None:
    assert_same(write(tmp_path, body))


@pytest.mark.parametrize(
    "test", ["make(1) > n", "mode == Mode.A", "make_date(day) > day", "~dry & (s == 'a')"]
)
def test_ordinary_conditions_add_no_task(tmp_path: Path, test: str) -> None:
    traced = trace(tmp_path, f"show.options(when={test})(1)", in_project=True)
    assert not traced.problems
    assert "show_when" not in traced.functions


@pytest.mark.parametrize(
    ("body", "advice"),
    [
        ("@task\ndef inner(): return [n for _ in 'a']", "Pass `n` as an argument"),
        ("k = 1\n@task\ndef inner(x=k): return x", "Pass `k` as an argument"),
        ("@task\ndef inner(): return 1\n@task\ndef inner(): return 2", "top level"),
        ("@task\n@(lambda f: f)\ndef inner(): return 1", "top level"),
        ("for _ in 'a':\n  @task\n  def inner(): return 1", "top level"),
    ],
)
def test_inner_tasks_that_workers_cant_rebuild(tmp_path: Path, body: str, advice: str) -> None:
    (problem,) = trace(tmp_path, f"{body}\ninner()", in_project=True).problems
    assert mentions([problem], advice)


@pytest.mark.parametrize(
    "value", ["__file__", "[Path(__file__)]", "Path(__file__).parent / s", "f'{__file__}.{n}'"]
)
def test_a_path_into_the_checkout_gets_a_warning(tmp_path: Path, value: str) -> None:
    assert mentions(trace(tmp_path, f"show({value})", in_project=True).notes, "your checkout")
    assert not trace(tmp_path, f"show('{tmp_path}2/a', 'program.py')", in_project=True).notes


def test_a_default_in_the_checkout_gets_a_warning(tmp_path: Path) -> None:
    path = write(tmp_path, "pass")
    path.write_text(path.read_text() + "@workflow\ndef read(file=__file__): show(file)\n")
    with imported(path) as module:
        assert mentions(module.read.trace().notes, 'Write "program.py"')


def test_an_async_workflow_is_found_in_a_folder(tmp_path: Path) -> None:
    (tmp_path / "a.py").write_text("@workflow(dynamic=True)\nasync def crawl(): pass\n")
    assert may_declare_workflow(tmp_path / "a.py")
    (tmp_path / "a.py").write_text("@DBOS.workflow()\nasync def crawl(): pass\n")
    assert not may_declare_workflow(tmp_path / "a.py")


def test_branches_exclude_each_other_when_python_evaluates_them(tmp_path: Path) -> None:
    branches = "[make.options(when=kind == each)(1) for each in 'ab']"
    (problem,) = trace(tmp_path, f"kind = make(s); show({branches})", in_project=True).problems
    assert mentions([problem], "either")
