"""The wrapped calls of an engine, with a stand-in for Ray. `tests/engines` has the real ones."""

import os
import subprocess
import sys
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from grampus.tasks.engines.adapting import FOLDER_VARIABLE, adapt_calls, command_variables
from grampus.tasks.engines.ray_calls import LOSS_VARIABLE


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


@pytest.mark.parametrize("runtime_env", [{}, {"working_dir": "."}])
def test_executors_follow_a_driver_into_a_subfolder(ray, tmp_path, runtime_env):
    (folder := tmp_path.resolve() / "jobs").mkdir()
    os.chdir(folder)
    seen = []
    own_hook = {"worker_process_setup_hook": lambda: seen.append(os.getcwd())}
    with adapt_calls("ray"):
        passed = ray.init(runtime_env=runtime_env | own_hook)["runtime_env"]
    os.chdir(tmp_path)
    passed.pop("worker_process_setup_hook")()
    assert (seen, passed) == ([str(folder)], {})


@pytest.mark.parametrize(
    ("address", "folder", "is_kept", "warns"),
    [("own", ".", False, False), ("own", "src", True, True), ("other", ".", True, False)],
)
def test_a_submitted_job_stays_in_the_folder(
    ray, monkeypatch, capsys, address, folder, is_kept, warns
):
    class JobSubmissionClient:
        def get_address(self):
            return address

        def submit_job(self, runtime_env):
            return runtime_env

    module = SimpleNamespace(JobSubmissionClient=JobSubmissionClient)
    monkeypatch.setitem(sys.modules, "ray.job_submission", module)
    monkeypatch.setenv("_GRAMPUS_RAY_JOBS", "own")
    with adapt_calls("ray"):
        passed = JobSubmissionClient().submit_job(runtime_env={"working_dir": folder})
    assert ("working_dir" in passed, "are lost" in capsys.readouterr().err) == (is_kept, warns)


@pytest.mark.parametrize(("shared", "used"), [("/task/results", "/task/results"), ("", "/home")])
def test_several_nodes_keep_checkpoints_in_the_shared_folder(ray, monkeypatch, shared, used):
    constants = SimpleNamespace(DEFAULT_STORAGE_PATH="/home")
    monkeypatch.setitem(sys.modules, "ray.train.constants", constants)
    monkeypatch.setenv("_GRAMPUS_RAY_RESULTS", shared)
    with adapt_calls("ray"):
        assert used == constants.DEFAULT_STORAGE_PATH
    assert constants.DEFAULT_STORAGE_PATH == "/home"


def test_a_trial_that_cannot_reach_its_storage_records_a_loss(ray, monkeypatch, tmp_path):
    monkeypatch.setenv(LOSS_VARIABLE, str(tmp_path / "loss"))

    class StorageContext:
        storage_fs_path = "/tmp/trials"

        def _check_validation_file(self):
            raise RuntimeError("unreachable")

    module = SimpleNamespace(StorageContext=StorageContext)
    monkeypatch.setitem(sys.modules, "ray.train._internal.storage", module)
    with adapt_calls("ray"), pytest.raises(RuntimeError, match="unreachable"):
        StorageContext()._check_validation_file()
    assert "can't reach /tmp/trials" in (tmp_path / "loss").read_text()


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
