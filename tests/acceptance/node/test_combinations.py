"""Each generated program gives Python's result, is refused with a fix that works, or fails at
exactly that difference: as a graph and as a dynamic workflow, on a node and in `local()`."""

import contextlib
import os
import re
import tempfile

import pytest

from grampus.errors import UsageError
from grampus.tasks.failure import TaskFailure
from tests.support.differential import shared_grampus
from tests.support.differential.combinations import generated_combination, module_source
from tests.support.differential.running import imported, write
from tests.support.examples import fresh_seeds
from tests.support.processes.node import Ground

pytestmark = [
    pytest.mark.filterwarnings("ignore::UserWarning"),
    pytest.mark.usefixtures("eager_forks"),
]

SEEDS = [*range(10), 7_967_289, *(fresh_seeds(43) or range(10, 35))]
PROGRAMS = [generated_combination(seed) for seed in dict.fromkeys(SEEDS)]


def cases(in_ci):
    return [
        pytest.param(
            program, dynamic, id=program.name(dynamic),
            marks=[] if program.seed < in_ci else [pytest.mark.more_seeds],
        )
        for program in PROGRAMS
        for dynamic in (False, True)
        if dynamic or not program.needs_dynamic
    ]  # fmt: skip


def write_project(folder, workflows):
    (project := folder / "project").mkdir()
    path = write(project, "")
    path.write_text(module_source(workflows, str(folder), os.getpid()))
    return path


@pytest.fixture(scope="module")
def client(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("combinations")
    selected = {item.name for item in request.session.items}
    workflows = [
        program.source(dynamic)
        for (program, dynamic), _, name in cases(0)
        if program.seed == 0 or f"test_on_a_node[{name}]" in selected
    ]
    path = write_project(tmp_path_factory.mktemp("programs"), workflows)
    ground = Ground(folder)
    with ground.up(slots=2), ground.client(timeout=60) as client:
        deployed = ground.cli("deploy", str(path.parent))
        assert deployed.returncode == 0, deployed.stderr
        assert "note:" not in deployed.stderr
        yield client


@pytest.fixture
def path(tmp_path, program, dynamic):
    return write_project(tmp_path, [program.source(dynamic)])


@pytest.fixture
def expected(tmp_path, path, program, dynamic):
    print(program.source(dynamic))
    with imported(path, shared_grampus.__name__) as module:
        with contextlib.chdir(tempfile.mkdtemp(dir=tmp_path)):
            return getattr(module, program.name(dynamic))()


LOST = r"it changed its copy .* [Rr]eturn"


@pytest.mark.rotates("dynamic")
@pytest.mark.parametrize(("program", "dynamic"), cases(10))
def test_locally(tmp_path, path, program, dynamic, expected):
    with imported(path) as module, contextlib.chdir(tempfile.mkdtemp(dir=tmp_path)):
        flow = getattr(module, program.name(dynamic))
        if program.loses_a_change:
            with pytest.raises((TaskFailure, UsageError), match=LOST):
                flow.local()
            return
        run = flow.local()
    assert (run.outputs["collect.0" if dynamic else "collect"], run.warnings) == (expected, [])


@pytest.mark.rotates("program")
@pytest.mark.parametrize(("program", "dynamic"), cases(10))
def test_on_a_node(client, program, dynamic, expected):
    for _ in range(2 if "_cached" in program.body else 1):  # The second run uses the cache.
        run = client.wait(client.start(program.name(dynamic)), timeout=120)
        if program.loses_a_change:
            assert (run.state, bool(re.search(LOST, run.reason))) == ("FAILED", True), run.reason
            continue
        assert run.state == "SUCCEEDED", run.reason
        result = client.result(run, "collect.0" if dynamic else "collect")
        assert (result, list(run.warnings)) == (expected, [])


@pytest.mark.parametrize("dynamic", [False])
@pytest.mark.parametrize("program", [each for each in PROGRAMS if each.needs_dynamic])
def test_a_refused_graph_suggests_the_dynamic_form(path, program, dynamic):
    with imported(path) as module:
        problems = getattr(module, program.name(dynamic)).trace().problems
    assert any("dynamic=True" in each.message for each in problems), problems


def test_a_run_keeps_types_and_invents_no_zero(client, tmp_path):
    (path := tmp_path / "single.py").write_text(
        "from grampus import shell, task, workflow\n"
        "@task\ndef kind(x): return type(x).__name__\n"
        "@workflow\ndef single():\n"
        "    kind((1, 2))\n"
        "    shell('test {{ tasks.kind.output | int }} = 0')\n"
    )
    run = client.start(path, wait=True)
    assert (run.state, client.result(run, "kind")) == ("FAILED", "tuple")
    assert "`| int` got a value" in run.reason
