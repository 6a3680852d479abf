"""However a task starts, it behaves like a fresh interpreter with its final environment."""

import json
import os
import subprocess
import sys
from typing import NamedTuple

import pytest

from grampus.domain.task_options import TASK_OPTIONS
from tests.support.processes.node import Ground, until

SECRET = "s3cret-of-the-parity-test"
PROBE = """
import gc, hashlib, os, signal, sys, time
from dataclasses import dataclass
{before}
import numpy.random

def read_variables():
    # Digests, because a result can't contain a secret.
    names = ("TARGET", "TZ", "MODE", "PYTHONOPTIMIZE")
    return {{name: hashlib.md5(os.environ.get(name, "").encode()).hexdigest() for name in names}}

ON_IMPORT, SETTINGS, CALLS = read_variables(), open("settings.txt").read(), []
os.environ["MODE"] = "changed on import"
print("imported")

@dataclass
class Batch:
    target: str

def pickled():
    return Batch("prod")

def plain():
    return {{"target": "prod"}}

def probe(batch, row, number):
    CALLS.append(1)
    same = {{
        "on import": ON_IMPORT,
        "in the call": read_variables(),
        "zone": time.tzname[0],
        "optimized": sys.flags.optimize,
        "folder": [SETTINGS, open("settings.txt").read()],
        "arguments": [type(batch) is Batch, batch.target, row],
        "huge pages": numpy._core.multiarray._get_madvise_hugepage(),
        "signals": [str(signal.getsignal(2)), len(signal.pthread_sigmask(0, []))],
        "collector": gc.isenabled(),
        "calls": len(CALLS),
    }}
    frame, way = sys._getframe(), "cold"
    while frame := frame.f_back:
        if frame.f_globals.get("__name__", "").endswith("forkserver_main"):
            way = "libraries" if "libraries: " in sys.orig_argv[-1] else "module"
    if "grampus.worker.reuse.run.forked_shim" in sys.modules:
        way = "run"
    if len(CALLS) > 1:
        way, same["calls"] = "reuse", 1
    parent = os.getppid()
    shows_secret = any("s3cret" in open(f"/proc/{{x}}/environ").read() for x in ("self", parent))
    return {{"same": same, "way": way, "draw": numpy.random.random(), "leak": shows_secret}}
"""


class Case(NamedTuple):
    options: dict
    #: The fastest way to start that it must reach.
    way: str
    #: The final values of its templates.
    env: dict = {}  # noqa: RUF012
    #: Code that precedes the import of NumPy.
    before: str = ""


def with_env(way, options=None, **variables):
    templates = {name: template for name, (template, _) in variables.items()}
    values = {name: value for name, (_, value) in variables.items()}
    return Case({"env": templates, **(options or {})}, way, values)


PARAM, ZONE = ("{{ params.target }}", "prod"), ("{{ params.zone }}", "JST-9")
TOKEN, PICKLED = ("{{ secrets.token }}", SECRET), ("{{ tasks.pickled.output.target }}", "prod")
OPTIMIZE = ("{{ params.target | length - 3 }}", "1")
HARMLESS = {
    "retry": 1, "timeout": "10m", "poll": "1s", "lease": "5m", "slots": 1, "priority": 5,
    "max_lost": 1, "grace": "5s", "keep": "1d", "description": "A probe.", "secrets": ["token"],
    "group": "default", "files": ["settings.txt"], "requires": ["numpy"], "task_group": "probes",
    "scratch": ["logs"],
}  # fmt: skip
BOOKED = {"resources": {"memory": "1G"}, "stall": "9m", "preemptible": True, "checkpoints": True}
CASES = {
    "params": with_env("module", HARMLESS, TARGET=PARAM, TZ=ZONE, MODE=("given", "given")),
    "json-input": with_env("libraries", BOOKED, TARGET=("{{ tasks.plain.output.target }}", "prod")),
    "secret": with_env("libraries", TARGET=TOKEN, MODE=("{{ params.target | upper }}", "PROD")),
    "computed-zone": with_env("cold", TZ=("{{ params.zone | upper }}", "JST-9")),
    "pickled-input": with_env("cold", TARGET=PICKLED, MODE=TOKEN, PASSWORD=TOKEN),
    "interpreter-flag": with_env("cold", PYTHONOPTIMIZE=OPTIMIZE, TARGET=TOKEN),
    "library-flag": with_env("module", NUMPY_MADVISE_HUGEPAGE=("{{ params.off }}", "0")),
    "cwd": Case({"cwd": "sub"}, "libraries"),
    "computed-cwd": Case({"cwd": "{{ 'SUB' | lower }}"}, "libraries"),
    "reuse": with_env("reuse", {"reuse": True}, TARGET=TOKEN, MODE=("given", "given")),
    "reuse-restart": with_env("cold", {"reuse": True}, TARGET=PICKLED, TZ=ZONE),
    "run": with_env("run", {"reuse": "run", "cwd": "sub", **BOOKED}, TARGET=TOKEN, TZ=ZONE),
    "cache": with_env("libraries", {"cache": True}, TARGET=TOKEN, TZ=ZONE),
    "python": with_env("cold", {"python": sys.executable}, TARGET=TOKEN, TZ=ZONE),
    "mlflow": with_env("cold", {"mlflow": True}, TARGET=TOKEN, TZ=ZONE),
    "dataset": with_env(
        "libraries", {"writes": {"shop": "data"}, "cwd": "sub"}, TARGET=TOKEN, TZ=ZONE
    ),
    "harmless-code": Case({"stall": "9m"}, "libraries", before="os.environ.update(TARGET='x')"),
    "harmful-code": Case({}, "module", before="os.environ.update(NUMPY_MADVISE_HUGEPAGE='0')"),
    "untested-library": Case({}, "libraries", before="import iniconfig"),
}
#: The options that no case sets, and why.
ELSEWHERE = {
    "every case has them": "name action after",
    "they decide whether and where a task runs, and its process doesn't see them": (
        "either failed ended when optional cleanup map max_parallel max_failed pool pools labels"
    ),
    "they never fork (test_worker_staging_launching.py)": (
        "endpoint model nodes engine image mounts"
    ),
    "it starts like `writes` (test_datasets.py)": "reads",
    "it starts like `stall`, and repeats the call (test_map_batches.py)": "batch",
    "they only add variables or secrets": "spark connections",
    "they call another function (test_dynamic_workflows.py, test_airflow_*.py)": "dynamic airflow",
}


def test_every_option_has_a_case_or_a_reason():
    tried = {name for case in CASES.values() for name in case.options}
    assert sorted([*tried, *" ".join(ELSEWHERE.values()).split()]) == sorted(TASK_OPTIONS)


@pytest.fixture
def client(tmp_path_factory):
    # A worker keeps only a few fork servers, so each case has its own.
    ground = Ground(tmp_path_factory.mktemp("node"))
    with ground.up(slots=1), ground.client(timeout=60) as client:
        client.secrets.put("token", SECRET)
        yield client


def write_project(folder, case):
    (folder / "sub").mkdir()
    (folder / "settings.txt").write_text("top")
    (folder / "sub/settings.txt").write_text("sub")
    (folder / "probe.py").write_text(PROBE.format(before=case.before))
    arguments = {
        "batch": "{{ tasks.pickled.output }}",
        "row": "{{ tasks.plain.output }}",
        "number": "{{ run.id }}",
    }
    options, action = dict(case.options), {"call": "probe:probe", "args": arguments}
    if "python" in options:
        action["interpreter"] = options.pop("python")
    tasks = {
        "pickled": {"python": "probe:pickled"},
        "plain": {"python": "probe:plain"},
        "probe": {"python": action, **options},
    }
    if options.get("reuse") == "run":  # The last step wouldn't start a shared process.
        tasks["last"] = {"python": "probe:plain", "reuse": "run", "after": ["probe"]}
    params = {"target": "prod", "zone": "JST-9", "off": 0}
    flow = {
        "workflow": "parity",
        "reuse": False,
        "params": params,
        "include": ["**/*.txt"],
        "tasks": tasks,
    }
    (folder / "flow.yaml").write_text(json.dumps(flow))
    return folder / "flow.yaml"


def run_python(code, cwd, folder, env):
    env = {**os.environ, "PYTHONPATH": str(folder), "PYTHONDONTWRITEBYTECODE": "1", **env}
    prelude = "import json, signal; signal.signal(2, signal.default_int_handler)\n"
    printed = subprocess.check_output([sys.executable, "-c", prelude + code], cwd=cwd, env=env)
    return json.loads(printed.splitlines()[-1])["same"]


def fresh_interpreter(folder, case):
    code = "from probe import *; print(json.dumps(probe(pickled(), plain(), '')))"
    return run_python(code, folder / "sub" if "cwd" in case.options else folder, folder, case.env)


COVERED = {
    "secret": pytest.mark.covered_by(
        "acceptance/tasks/test_start_parity.py::test_a_worker[cache]",
        "acceptance/tasks/test_start_parity.py::test_a_worker[json-input]",
        "unit/worker/test_worker_staging_launching.py::test_the_method_and_its_reason",
    ),
    "library-flag": pytest.mark.covered_by(
        "acceptance/tasks/test_start_parity.py::test_a_worker[params]",
        "acceptance/tasks/test_start_parity.py::test_a_worker[harmful-code]",
        "unit/worker/test_worker_staging_launching.py"
        "::test_forks_with_different_values_share_their_libraries",
    ),
    "harmless-code": pytest.mark.covered_by(
        "acceptance/tasks/test_start_parity.py::test_a_worker[untested-library]",
        "integration/workers/test_warden_warm_libraries.py"
        "::test_what_a_module_does_before_an_import_is_checked",
        "unit/worker/test_worker_staging_launching.py"
        "::test_code_before_a_library_is_checked_by_a_cold_attempt",
    ),
}


@pytest.mark.parametrize("name", [pytest.param(x, marks=COVERED.get(x, ())) for x in CASES])
def test_a_worker(client, tmp_path, name):
    case, results = CASES[name], []
    client.apply(write_project(tmp_path, case))
    expected = fresh_interpreter(tmp_path, case)

    def has_started_that_way():
        run = client.start("parity", wait=True)
        assert run.state == "SUCCEEDED", run.reason
        results.append(result := client.result(run, "probe"))
        assert result["same"] == expected, result["way"]
        assert not result["leak"]
        assert len(client.task(run, "probe").attempts) == 1
        if result["way"] in ("libraries", "module", "run"):
            assert "".join(each.text for each in client.logs(run, "probe")) == "imported\n"
        return sum(each["way"] == case.way for each in results) >= (1 if case.way == "cold" else 2)

    until(has_started_that_way)
    assert len({each["draw"] for each in results}) == len(results)
    assert case.way == "module" or "module" not in {each["way"] for each in results}


LOCAL = """
import probe as module
from grampus import task, workflow

pickled, plain, probe = map(task, (module.pickled, module.plain, module.probe))

@workflow
def parity(target: str = "prod", zone: str = "JST-9"):
    probe.options(env={"TARGET": target, "TZ": zone})(pickled(), plain(), "")
"""


def test_local_differs_only_in_what_the_caller_has_imported(tmp_path):
    case = with_env("local", TARGET=PARAM, TZ=ZONE)
    write_project(tmp_path, case)
    (tmp_path / "local_flow.py").write_text(LOCAL)
    code = "from local_flow import parity; print(json.dumps(parity.local().outputs['probe']))"
    found, expected = run_python(code, tmp_path, tmp_path, {}), fresh_interpreter(tmp_path, case)
    assert [name for name in expected if found[name] != expected[name]] == ["on import"]
