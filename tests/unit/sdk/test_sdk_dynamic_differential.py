"""In `local()`, a dynamic workflow gives what plain Python gives, or is refused with the line."""

import pytest
from msgspec.structs import replace

from grampus.errors import InvalidInput, UsageError
from grampus.ledger.runs.previous_release.worker_needs import needed_for_task
from grampus.sdk.loading.load import to_yaml
from grampus.sdk.loading.yaml.file import read_yaml
from grampus.tasks.dynamic.exceptions import describe_exception, restore_exception
from tests.support.differential.dynamic_programs import (
    ASYNC_IDIOMS,
    DYNAMIC_IDIOMS,
    generated_dynamic,
    write_dynamic,
)
from tests.support.differential.programs import REFUSALS
from tests.support.differential.running import imported, plain_results, write

# `local()` warns if its replay diverges.
pytestmark = pytest.mark.filterwarnings("error::UserWarning")


def run(path, other_params=False):
    with imported(path) as module:
        return module.flow.local(**(module.OTHER if other_params else {}))


def assert_same(path):
    for other_params in (False, True):
        outputs = run(path, other_params).outputs
        shown = [value for name, value in outputs.items() if name.startswith("show.")]
        assert shown == plain_results(path, other_params)


@pytest.mark.parametrize("body", [*DYNAMIC_IDIOMS, *ASYNC_IDIOMS])
def test_idioms(tmp_path, body):
    assert_same(write_dynamic(tmp_path, body))


@pytest.mark.rotates("seed", always=range(2))
@pytest.mark.parametrize("seed", range(15))
def test_generated_programs(tmp_path, seed):
    assert_same(write_dynamic(tmp_path, generated_dynamic(seed)))


def suggests_dynamic(folder, body):
    with imported(write(folder, body)) as module:
        problems = module.flow.trace().problems
    assert problems
    return any("dynamic=True" in each.message for each in problems)


@pytest.mark.parametrize("body", [each[0] for each in REFUSALS if "root.replace" not in each[0]])
def test_a_refused_graph_works_once_it_is_dynamic_as_suggested(tmp_path, body):
    if body.startswith(("if ", "for ", "try", "match ")):
        assert suggests_dynamic(tmp_path, body)
    if suggests_dynamic(tmp_path, body):
        assert_same(write_dynamic(tmp_path, body))


@pytest.mark.parametrize(
    "other",
    [
        "from grampus import shell; shell('ls')",
        "show.options(retry=1)(1)",
        "show(random.random())",
        "show(tempfile.mkdtemp())",
    ],
)
def test_dynamic_is_not_suggested_where_it_would_fail(tmp_path, other):
    assert not suggests_dynamic(tmp_path, f"if dry: show(1)\nelse: {other}")


@pytest.mark.parametrize(
    ("body", "advice"),
    [
        ("show.options(retry=2)(1)", "variant = show.options"),
        ("show.options(when=True)(1)", "use `if`"),
        ("show.options(max_parallel=0).map([1])", "from 1 to 1,000"),
        ("from grampus import shell; shell('ls')", "plain @workflow"),
        ("globals()['make'](1)", r"tasks=\[make\]"),
        ("show(n for n in [1])", "plain data"),
        ("show(f'{make.submit(1)}')", r"result\(\)"),
        ("nested(1, day, text=5)", "param `text`"),
        ("await asyncio.to_thread(print)", "into a task"),
        (
            "import concurrent.futures as c; "
            "c.ThreadPoolExecutor().submit(lambda: show(1)).result()",
            r"submit\(\) or map",
        ),
    ],
)
def test_no_handler_can_hide_a_refusal(tmp_path, body, advice):
    with pytest.raises(UsageError, match=rf"program.py:\d+: .*{advice}"):
        run(write_dynamic(tmp_path, f"try: {body}\nexcept BaseException: pass"))


def test_variants_and_listed_tasks_are_called(tmp_path):
    path = write_dynamic(tmp_path, "return [globals()['make'].submit(1), variant(3), odd(5)]")
    source = path.read_text().replace("True)\ndef flow", "True, tasks=[make])\ndef flow")
    path.write_text(f"{source}variant = odd.options(retry=2)")
    assert run(path).outputs == {"make.0": 1, "odd_2.0": 3, "odd.0": 5, "flow": [1, 3, 5]}
    path.write_text(f"{source}variant = odd.options(optional=True)")
    with pytest.raises(InvalidInput, match="use `try`"):
        run(path)


def test_a_failure_that_nobody_reads_fails_the_run(tmp_path):
    with pytest.raises(ValueError, match=r"Raised by odd\.0"):
        run(write_dynamic(tmp_path, "make.submit(odd.submit(2)); show(1)"))


@pytest.mark.parametrize(
    ("body", "how"),
    [
        ("show(random.random())", r"first called show\(0.*program.py:\d+, but .* called show"),
        ("if ERRORS: show(ERRORS.clear())", "returned instead"),
        ("ERRORS.clear() if ERRORS else show(1)", "only when it was replayed"),
        ("f = make.submit(1)\nif ERRORS: show.submit(ERRORS.clear())\nf.result()", "skipped"),
    ],
)
def test_a_function_that_cannot_be_replayed_gets_a_warning(tmp_path, body, how):
    with pytest.warns(UserWarning, match=how):
        run(write_dynamic(tmp_path, body))


def test_the_definition_waits_for_new_workers_and_survives_yaml(tmp_path):
    with imported(write_dynamic(tmp_path, "show(graph([1]))")) as module:
        workflow = module.flow.trace().workflow
    assert [task.name for task in workflow.tasks] == ["flow", "graph", "show", "argument"]
    alone = [replace(task, reuse=False) for task in workflow.tasks if task.name != "graph"]
    assert set(map(needed_for_task, alone)) == {9}
    (again,), problems = read_yaml(to_yaml(workflow), "flow.yaml")
    assert (again.workflow, problems) == (workflow, [])


def test_an_exception_travels_without_secrets():
    secret = "hunter2-hunter2"
    error = PermissionError(13, f"bad token {secret}")
    error.headers, error.status = {"token": secret}, 403
    copy = restore_exception(describe_exception(error, {"secrets.token": secret}), "load.0")
    assert isinstance(copy, PermissionError)
    assert (copy.errno, copy.status) == (13, 403)
    assert "bad token" in str(copy)
    assert secret not in f"{copy} {copy.args} {vars(copy)}"
