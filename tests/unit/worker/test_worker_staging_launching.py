"""Which fork servers an attempt may start from, and why not from others."""

import tempfile
from pathlib import Path
from unittest.mock import Mock

import msgspec
import pytest

from grampus.domain.run import Value
from grampus.domain.workflow import Http, Python, Shell, Task
from grampus.protocol import Invocation
from grampus.tasks.launch import LaunchSettings, Process, TaskFailure, plan
from grampus.tasks.startup.import_check import ImportReport
from grampus.tasks.startup.import_variables import IMPORT_REPORT
from grampus.tasks.startup.libraries import FOLDER, SHARED, SLOW, UNSHARED
from grampus.worker.staging.environments.dependencies import Dependencies
from grampus.worker.staging.launching import import_reports, steps
from grampus.worker.staging.launching.run_forks import run_libraries
from grampus.worker.staging.staged_attempt import StagedAttempt

GET = Http(url="http://127.0.0.1/")


@pytest.fixture
def build(tmp_path, monkeypatch):
    monkeypatch.setattr(steps, "prepare_in_image", lambda build, settings, *_: build(settings))
    reports = import_reports.ImportReports(tmp_path / "reports")

    def build(source="import numpy", sent=None, warm=True, never_writes=True, **options):
        (tmp_path / "m.py").write_text(source)
        task = Task("t", options.pop("action", Python("m:f")), **options)
        fields = {"inputs": {}, "params": b'{"a": "1"}', **(sent or {})}
        invocation = Invocation(
            run="r", workflow="w", version=1, task="t", attempt=1, fencing_token=1, tick=0,
            spec=msgspec.json.encode(task), tz="UTC", bundle="b", secrets={"secrets.s": "hidden"},
            **fields,
        )  # fmt: skip
        staged = StagedAttempt(1, invocation, "r/t.1", False, has_secrets=True)
        staged.miss = Mock() if task.cache else None
        staged.dependencies = Dependencies(image=Mock() if task.image else None)
        staged.process = steps.LaunchSteps(
            folder=tmp_path, settings=LaunchSettings({}, warm), transfer=Mock(path=str),
            secret_folder=str, authority=None, checkpoints=Mock(), ports=Mock(), reports=reports,
            spark=Mock(environment=lambda *_: {"SPARK_REMOTE": "sc://"} if task.spark else {}),
            booked=Mock(complete=lambda process, *_: process), tracking=Mock(scratch_folder=str),
            cache=Mock(watch=lambda stem, miss, process, *_: process),
            history=Mock(never_writes=lambda *_: never_writes),
        ).build(staged, "/work", str(tmp_path))  # fmt: skip
        return staged

    return build


@pytest.mark.parametrize(
    ("options", "method", "reason"),
    [
        ({"env": {"A": "{{ params.a }}"}}, "module", ""),
        ({"action": Shell("true")}, "cold", ""),
        ({"reuse": True}, "cold", ""),
        ({"warm": False}, "cold", "warm = false"),
        ({"image": "python:3"}, "cold", "an image"),
        ({"python": "/bin/sh"}, "cold", "`python`"),
        ({"mlflow": True}, "cold", "`mlflow`"),
        ({"dynamic": "driver"}, "cold", "dynamic workflow"),
        ({"nodes": 2, "sent": {"members": ("a:1", "b:1")}}, "cold", "several nodes"),
        ({"stall": 1, "sent": {"gpus": ("GPU-1",)}}, "cold", "GPUs"),
        ({"sent": {"endpoint": Mock(servers=[], spark_token="")}}, "cold", "service"),
        ({"env": {"OMP_NUM_THREADS": "{{ 1 + 1 }}"}}, "cold", "OMP_NUM_THREADS"),
        ({"env": {"A": "{{ secrets.s }}"}}, "libraries", "value of A"),
        ({"env": {"GRAMPUS_A": "1"}}, "libraries", "GRAMPUS_*"),
        ({"cache": True}, "libraries", "`cache`"),
        ({"stall": 60_000}, "libraries", "`stall`"),
        ({"cwd": "/usr"}, "libraries", "`cwd`"),
        ({"source": "import numpy, sys; PY = sys.executable"}, "libraries", "`sys.executable`"),
        ({"spark": "s"}, "libraries", "Spark"),
        ({"never_writes": False}, "libraries", "first run"),
        ({"never_writes": False, "source": "import json"}, "libraries", "first run"),
        ({"never_writes": False, "source": "import unknown"}, "cold", "first run"),
        ({"action": GET}, "libraries", ""),
        ({"action": GET, "env": {"A": "{{ secrets.s }}"}}, "libraries", ""),
        ({"action": GET, "env": {"PYTHONPATH": "lib"}}, "cold", ""),
        ({"action": GET, "warm": False}, "cold", ""),
        ({"action": GET, "image": "python:3"}, "cold", ""),
        ({"action": GET, "sent": {"inputs": {"a": Value("pickle", b".", None, 1)}}}, "cold", ""),
    ],
)
def test_the_method_and_its_reason(build, options, method, reason):
    staged = build(**options)
    assert ("module" if staged.module else "libraries" if staged.libraries else "cold") == method
    assert reason in staged.cold_reason
    assert bool(reason) == bool(staged.cold_reason)
    assert "hidden" not in str(staged.process.env)


@pytest.mark.parametrize("option", ["reads", "writes"])
def test_a_task_never_starts_without_its_datasets(build, option):
    with pytest.raises(TaskFailure, match="no versions of its datasets"):
        build(**{option: {"shop": "data"}})


def test_forks_with_different_values_share_their_libraries(build):
    env = {"DAY": "{{ params.a }}", "OMP_NUM_THREADS": "{{ params.a }}", "T": "{{ secrets.s }}"}
    libraries = build(env=env, cwd="/usr").libraries
    assert libraries.own_variables == ("DAY",)
    assert libraries.changed == ("DAY", "T", FOLDER)


@pytest.mark.parametrize(
    "value",
    [Value("pickle", b".", None, 1), Value("json", b'"\\u0000"', None, 8),
     Value("json", b'"%s"' % (b"x" * 20_000), None, 20_002)],
    ids=["pickled", "null byte", "long"],
)  # fmt: skip
def test_the_runner_sets_what_a_process_cannot_start_with(build, value):
    process = build(env={"A": "{{ tasks.a.output }}"}, sent={"inputs": {"a": value}}).process
    assert process.unrendered == ("A",)
    assert "A" not in process.env


def test_code_before_a_library_is_checked_by_a_cold_attempt(build):
    source = "import yaml\nconfigure()\nimport numpy"
    first = build(source)
    assert (first.libraries.imports, first.libraries.is_checked) == (("yaml", "numpy"), False)
    report = Path(first.process.env[IMPORT_REPORT])
    report.write_bytes(msgspec.json.encode(ImportReport(("A",), "", ("scipy",))))
    second = build(source)
    assert second.libraries.imports == ("yaml", "numpy", "scipy")
    assert (second.libraries.is_checked, second.libraries.changed) == (True, ("A",))
    assert IMPORT_REPORT in second.process.env
    report.write_bytes(msgspec.json.encode(ImportReport((), "changes TZ")))
    third = build(source)
    assert (third.libraries.imports, third.libraries.is_checked) == (("yaml",), True)
    assert third.cold_reason == "its module changes TZ before it imports a library"


def test_an_indirect_import_stays_preloaded_after_another_cold_attempt(build):
    source = "import company_tools"
    report = Path(build(source).process.env[IMPORT_REPORT])
    # The second attempt is told to expect pandas, so it doesn't report that as indirect.
    for indirect in (("pandas",), ()):
        report.write_bytes(msgspec.json.encode(ImportReport(indirect=indirect)))
        assert build(source).libraries.imports == ("pandas",)


def test_the_lists_of_preloaded_libraries_are_frozen():
    """Each library needs its own tests of forks. `reuse: run` works without a list."""
    assert (len(SLOW), len(SHARED), len(UNSHARED)) == (23, 42, 2)


@pytest.fixture
def for_run(tmp_path):
    """Returns what is preloaded for a run's process. Each call has a new bundle."""

    def find(source, files=(), **options):
        bundle = Path(tempfile.mkdtemp(dir=tmp_path))
        for name in ("m.py", *files):
            (bundle / name).write_text(source)
        made = plan(msgspec.json.encode(Task("t", Python("m:f"), reuse="run")))
        return run_libraries(made, Process([], {}, "/", b"", **options), str(bundle))

    return find


def test_what_is_preloaded_for_the_process_of_a_run(for_run):
    lazy = "import numpy\ndef f():\n import pandas"
    assert for_run(lazy).imports == ("numpy", "pandas")
    late = for_run("import numpy\nprint()\nimport pandas")
    assert (late.imports, late.is_checked) == (("numpy",), True)
    assert for_run("GRAMPUS_WARM = False") is None
    assert for_run(lazy, why_no_fork="it sets `mlflow`") is None


def test_a_layout_changes_with_the_files_that_a_library_can_see(for_run):
    assert for_run("a = 1").layout == for_run("a = 2").layout != for_run("", files=["n.py"]).layout
    assert len({for_run("", files=["matplotlibrc"]).layout for _ in range(2)}) == 2
