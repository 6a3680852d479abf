"""Processes that lack the packages of an extra say what to install, without a traceback."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from grampus.tasks.extras import install_extra
from grampus.tasks.output import ReportedError, read_output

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
