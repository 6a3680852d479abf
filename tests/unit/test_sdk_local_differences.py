"""local() applies a task's options, or warns where a worker would do something else."""

import importlib
import itertools
import os
import sys
import threading
import time
from pathlib import Path
from unittest.mock import MagicMock, patch

import pytest

from grampus import context, shell, task, workflow
from grampus.sdk.local_run.import_variables import read_on_import

TARGET = os.environ.get("DIFFERENCES_TARGET", "dev")
TOKEN = "k3vx7tq2m4ab-Zq81xw"
STEPS = []


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@task
def step(number, earlier=None):
    return STEPS[number]()


@workflow(dynamic=True)
def two_calls():
    step(1, step(0))


def run(*steps, dynamic=False, **options):
    """Runs functions as a chain of tasks. pytest turns warnings into errors here."""
    STEPS[:] = steps

    @workflow
    def flow():
        result = None
        for number in range(len(steps)):
            result = (step.options(**options) if options else step)(number, result)

    return (two_calls if dynamic else flow).local(secrets={"token": TOKEN})


def write():
    Path("rows.csv").write_text("1")


def read():
    return Path("rows.csv").read_text()


def test_the_time_zone_applies_until_the_task_ends():
    before = time.tzname
    assert run(lambda: time.localtime(0).tm_hour, env={"TZ": "JST-9"}).outputs["step"] == 9
    assert time.tzname == before


@pytest.mark.parametrize(
    ("steps", "options", "text"),
    [
        ([os.getcwd], {"cwd": "/usr"}, "not in its `cwd` /usr"),
        ([lambda: time.sleep(0.03)], {"timeout": "1ms"}, "`timeout` of 1ms"),
        ([int], {"image": "debian"}, "ignores `image`"),
        ([int], {"env": {"DIFFERENCES_TARGET": "prod"}}, "read DIFFERENCES_TARGET on import"),
        ([lambda: {"a": threading.Lock()}], {}, "cannot be pickled"),
        ([lambda: (n for n in "ab")], {}, "cannot be pickled"),
        ([lambda: [context().secrets["token"]]], {"secrets": ["token"]}, "value of secrets.token"),
        ([write, read], {}, "it read rows.csv"),
        ([write, read], {"dynamic": True}, "it read rows.csv"),
    ],
)
def test_a_difference_is_a_warning_but_never_an_error(steps, options, text, capsys):
    with pytest.warns(UserWarning, match=text):
        run(*steps, **options)
    (warning,) = run(*steps, **options).warnings
    assert text in warning
    assert warning in capsys.readouterr().err
    assert TOKEN not in warning


@pytest.mark.parametrize(
    ("steps", "options"),
    [
        ([int], {"timeout": "1h", "cache": True, "group": "gpu", "resources": {"memory": "1G"}}),
        ([lambda: os.environ["INSIDE"]], {"env": {"INSIDE": "1"}, "secrets": ["token"]}),
        ([MagicMock, {}.keys], {}),
        ([read, read], {}),
        ([lambda: open("log.txt", "a+").close()] * 2, {}),
        ([write, lambda: write() or read()], {}),
        ([write, lambda: Path("rows.csv").absolute().read_text()], {}),
        ([write, read], {"cwd": "."}),
        ([lambda: write() or Path("rows.csv"), read], {"dynamic": True}),
    ],
)
def test_correct_code_gets_no_warning(steps, options):
    write()
    assert run(*steps, **options).warnings == []


@pytest.mark.parametrize("name", ["os.getenv", "os.path.expanduser", "tempfile.TemporaryFile"])
def test_a_mock_gets_only_the_calls_of_tasks(name):
    run(int)
    with patch(name) as mock:
        assert run(int, env={"INSIDE": "1"}).warnings == []
    mock.assert_not_called()


def test_a_fake_clock_causes_no_timeout(monkeypatch):
    """Like freezegun, this replaces the clock in the modules that have imported it."""
    run(int)
    real, fake = time.monotonic, itertools.count(time.monotonic(), 86_400).__next__
    for name, module in list(sys.modules.items()):
        if name.startswith(("time", "grampus")) and getattr(module, "monotonic", 0) is real:
            monkeypatch.setattr(module, "monotonic", fake)
    assert run(int, timeout="1h").warnings == []


def test_a_file_from_a_command_is_noticed(tmp_path):
    STEPS[:] = [read]

    @workflow
    def flow():
        step.options(after=shell("echo 1 > rows.csv", cwd=str(tmp_path)))(0)

    assert "it read rows.csv" in flow.local().warnings[0]


def test_a_variable_that_an_imported_module_has_read_is_found(tmp_path, monkeypatch):
    Path("stage_job.py").write_text("from stage_settings import STAGE")
    Path("stage_settings.py").write_text("import os\nSTAGE = os.getenv('STAGE')")
    monkeypatch.syspath_prepend(tmp_path)
    with patch.dict(sys.modules):
        found = read_on_import(importlib.import_module("stage_job"), ["STAGE", "OTHER"])
        assert list(found) == [("STAGE", "stage_settings.py:2")]
