"""The wrapped calls of an engine, with a stand-in for Ray. `tests/engines` has the real ones."""

import os
import subprocess
import sys
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from grampus.tasks.engines.adapting import adapt_calls, command_variables
from grampus.tasks.engines.ray_calls import FOLDER_VARIABLE


@pytest.fixture
def ray(monkeypatch, tmp_path):
    module = SimpleNamespace(init=lambda address=None, **options: options)
    monkeypatch.setitem(sys.modules, "ray", module)
    monkeypatch.setenv("RAY_ADDRESS", "head:1")
    monkeypatch.setenv(FOLDER_VARIABLE, str(tmp_path.resolve()))
    monkeypatch.chdir(tmp_path)
    return module


@pytest.mark.parametrize(
    ("address", "given", "passed", "said"),
    [
        (None, {"num_cpus": 4, "namespace": "x"}, {"namespace": "x"}, "ignores num_cpus"),
        ("auto", {"num_cpus": None}, {}, ""),
        ("other:1", {"num_cpus": 4}, None, ""),
        ("local", {"num_cpus": 4}, None, "cluster idle"),
        (None, {"runtime_env": {"working_dir": "./", "pip": []}}, {"runtime_env": {"pip": []}}, ""),
        (None, {"runtime_env": {"working_dir": "src"}}, None, "relative paths are lost"),
    ],
)
def test_init_joins_the_cluster_until_the_task_ends(ray, capsys, address, given, passed, said):
    with adapt_calls("ray"):
        assert ray.init(address, **given) == (given if passed is None else passed)
    assert ray.init(address, **given) == given
    printed = capsys.readouterr().err
    assert said in printed if said else not printed


def test_a_command_is_adapted_and_keeps_its_own_sitecustomize(ray, monkeypatch, tmp_path):
    (tmp_path / "ray.py").write_text("def init(address, **options): print(options)")
    (tmp_path / "sitecustomize.py").write_text("print('customized')")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    command = [sys.executable, "-c", "from ray import init; init(num_cpus=4)"]
    printed = subprocess.check_output(command, env=os.environ | command_variables("ray"), text=True)
    assert printed.split() == ["customized", "{}"]


@pytest.mark.parametrize(("mark", "warns"), [("missing", True), (".", False), ("", False)])
def test_dask_warns_only_about_nodes_that_no_process_uses(monkeypatch, capsys, mark, warns):
    monkeypatch.setitem(sys.modules, "dask.callbacks", callbacks := Mock())
    monkeypatch.setenv("_GRAMPUS_DASK_CLIENT", mark)
    callbacks.Callback.return_value.unregister.side_effect = KeyError
    with adapt_calls("dask"):
        callbacks.Callback.call_args.kwargs["start"]({})
    assert ("cluster is idle" in capsys.readouterr().err) == warns
