"""A workflow gives what the same file gives as plain Python, or is refused with the line."""

from pathlib import Path

import pytest

from grampus.domain.graph import references_of
from grampus.domain.required_version import required_apply_version
from grampus.domain.worker_task import needed_definitions
from grampus.errors import InvalidInput
from grampus.sdk.loading.load import to_yaml
from grampus.sdk.loading.yaml.file import read_yaml
from grampus.sdk.local import run_local
from grampus.sdk.tracing.strictness import tracing_with
from grampus.tasks.failure import TaskFailure
from tests.differential.programs import IDIOMS, REFUSALS, generated
from tests.differential.running import FIRST_LINE, imported, plain_results, shown, write


def assert_same(path: Path) -> None:
    for other_params in (False, True):
        expected = plain_results(path, other_params)
        with imported(path) as module:
            run = module.flow.local(**(module.OTHER if other_params else {}))
        assert shown(run.outputs) == expected


def trace(folder: Path, body: str, format_2: bool = False):
    with imported(write(folder, body, format_2)) as module:
        code = module.flow.__wrapped__.__code__
        traced = module.flow.trace()
        assert module.flow.__wrapped__.__code__ is code
        return traced


def mentions(problems, text: str) -> bool:
    return any(text in each.message and each.line >= FIRST_LINE for each in problems)


@pytest.mark.parametrize("body", IDIOMS)
def test_idioms(tmp_path: Path, body: str) -> None:
    assert_same(write(tmp_path, body))


@pytest.mark.parametrize("body", IDIOMS)
def test_outside_format_2_an_idiom_matches_or_warns(tmp_path: Path, body: str) -> None:
    if not mentions(trace(tmp_path, body).notes, ""):
        assert_same(tmp_path / "program.py")


@pytest.mark.parametrize("seed", range(40))
def test_generated_programs(tmp_path: Path, seed: int) -> None:
    assert_same(write(tmp_path, generated(seed)))


@pytest.mark.parametrize(("body", "advice", "fixed", "only_warns"), REFUSALS)
def test_refusals(tmp_path: Path, body: str, advice: str, fixed, only_warns: bool) -> None:
    lenient = trace(tmp_path, body)
    assert mentions(lenient.notes if only_warns else lenient.problems, advice)
    assert bool(lenient.problems) != only_warns
    with tracing_with("strict"):
        assert mentions(trace(tmp_path, body).problems, advice)
    assert mentions(trace(tmp_path, body, format_2=True).problems, advice)
    if fixed:
        assert_same(write(tmp_path, fixed))


@pytest.mark.parametrize("call", ['shell(f"ls {s}")', 'sql("sqlite://", "select " + s)'])
def test_values_never_become_code(tmp_path: Path, call: str) -> None:
    assert mentions(trace(tmp_path, f"from grampus import shell, sql; {call}").problems, "inject")


@pytest.mark.parametrize(
    "body", ["show(str(date.today()))", "show(time.time())", "show(random.random())"]
)
def test_clocks_and_random_values_get_one_warning(tmp_path: Path, body: str) -> None:
    (note,) = trace(tmp_path, body).notes
    assert mentions([note], "runs once")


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
    assert (needed_definitions(make), needed_definitions(show)) == (0, 9)
    assert required_apply_version(workflow) == 9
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
        assert {note.line - FIRST_LINE for note in module.late.trace().notes} == {1, 3}
        assert not module.flow.trace().notes
