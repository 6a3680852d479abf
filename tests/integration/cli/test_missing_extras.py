"""Processes that lack the packages of an extra say what to install, without a traceback."""

from __future__ import annotations

import asyncio
import subprocess
import sys
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from grampus.api.experiments.journal import BrokenMlflow, Journal
from grampus.cli.doctor import machine_checks
from grampus.errors import Refused
from grampus.tasks.installer.extras import install_extra
from grampus.tasks.results.output import ReportedError, read_output

#: Runs a module as a program, as if one package was not installed.
LAUNCHER = """
import runpy, sys
sys.modules[sys.argv.pop(1)] = None
runpy.run_module(sys.argv.pop(1), run_name="__main__", alter_sys=True)
"""


@pytest.mark.parametrize(
    ("module", "package", "extra"),
    [
        ("grampus.serving", "numpy", "serving"),
        ("grampus.workbench.server", "jupyter_server", "workbench"),
        pytest.param(
            "grampus.workbench.server", "jupyterlab", "workbench", marks=pytest.mark.workbench
        ),
        ("grampus.workbench.interpreter", "jupyter_client", "workbench"),
    ],
)
def test_a_process_names_the_extra_in_one_line(
    module: str, package: str, extra: str, tmp_path: Path
) -> None:
    output = tmp_path / "output"
    done = subprocess.run(
        [sys.executable, "-c", LAUNCHER, package, module], capture_output=True, text=True,
        env={"GRAMPUS_OUTPUT": str(output)}, timeout=120,
    )  # fmt: skip
    assert done.returncode == 1
    (line,) = done.stderr.splitlines()
    assert f"{package!r} on the worker" in line
    assert line.endswith(f"run: {install_extra(extra)}")
    if module == "grampus.serving":
        # The worker takes the reason from there.
        with output.open("rb") as file:
            found = read_output(file, shell=False)
        assert isinstance(found, ReportedError)
        assert found.error == line


@pytest.mark.parametrize(
    "call",
    [
        "Models(None).load('m')",
        "Models(None).update('m', [[1]], [1])",
        "encode_request({'x': [1]}, {})",
    ],
)
def test_a_program_without_numpy_is_told_the_extra(call: str) -> None:
    program = f"""
import sys
sys.modules["numpy"] = None
from grampus.sdk.models.prediction import encode_request
from grampus.sdk.models.registry import Models
try:
    {call}
except ModuleNotFoundError as error:
    print(error)
"""
    done = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, timeout=120
    )
    assert done.stdout.endswith(f"run: {install_extra('serving')}\n"), done.stderr


def test_a_model_whose_library_is_missing_names_no_worker() -> None:
    """Programs open models too."""
    pytest.importorskip("numpy")
    from grampus.tasks.models.model import missing_library

    text = str(missing_library("onnxruntime", "this model"))
    assert "which is not installed here. To install the serving extra, run: " in text


def install(folder: Path, package: str, version: str) -> None:
    info = folder / f"{package.replace('-', '_')}-{version}.dist-info"
    info.mkdir()
    (info / "METADATA").write_text(f"Name: {package}\nVersion: {version}\n")


@pytest.mark.parametrize("module", ["server", "interpreter"])
def test_the_run_names_an_unsupported_jupyterlab_that_fails_to_import(module, tmp_path):
    install(tmp_path, "jupyterlab", "9.0")
    for name in ("jupyter_server", "jupyter_client"):
        (tmp_path / f"{name}.py").write_text("raise AttributeError")
    env = {"PYTHONPATH": str(tmp_path), "GRAMPUS_METRICS": str(tmp_path / "warnings")}
    subprocess.run([sys.executable, "-m", f"grampus.workbench.{module}"], env=env, timeout=120)
    assert "doesn't support jupyterlab 9.0" in (tmp_path / "warnings").read_text()


@pytest.mark.parametrize(
    ("extra", "package"),
    [("workbench", "jupyterlab"), ("mlflow", "mlflow-skinny"), ("mlflow", "mlflow")],
)
def test_doctor_names_an_unsupported_version_and_replaces_that_package(
    extra, package, tmp_path, monkeypatch
):
    install(tmp_path, package, "9.0")
    monkeypatch.syspath_prepend(tmp_path)
    finding = machine_checks._extra(extra, "")
    assert finding.state == "warn"
    assert f"{package} 9.0" in finding.found
    assert f"'{package}>=" in finding.found


@pytest.mark.parametrize(
    ("version", "journal_bytes", "is_broken"), [(None, 0, False), (None, 9, True), ("9.0", 0, True)]
)
def test_a_server_says_whether_it_is_meant_to_have_mlflow(
    version, journal_bytes, is_broken, tmp_path, monkeypatch
):
    monkeypatch.setattr("grampus.tasks.installer.extras.installed_version", lambda package: version)
    backend = Mock(reads=Mock(query=AsyncMock(return_value=(journal_bytes, 0))))
    with pytest.raises(Refused, match=r"^experiments need") as refused:
        asyncio.run(Journal(backend, tmp_path).require_support())
    assert isinstance(refused.value, BrokenMlflow) == is_broken
