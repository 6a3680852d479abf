"""Arguments with which kernels of notes start."""

from __future__ import annotations

import os
from collections.abc import Container, Sequence
from pathlib import Path

from grampus.domain.spark import KERNEL_VARIABLE, SPARK_KERNELS
from grampus.domain.training.engines import MEMBER_VARIABLE

PYTHON_KERNEL = "python3"
_STARTUP_FILES = [Path(__file__).with_name(name) for name in ("sql_magic.py", "run_magic.py")]
_ENGINE_FILE = Path(__file__).parents[1] / "engines" / "kernel_hook.py"


def kernel_arguments(command: Sequence[str]) -> list[str]:
    """Returns the arguments to add to the command of a kernel. Only IPython's kernel gets
    `%%sql`, the check before `%run`, and an engine."""
    files = _STARTUP_FILES if is_ipython(command) else []
    if files and MEMBER_VARIABLE in os.environ:
        files = [*files, _ENGINE_FILE]
    return [f"--IPKernelApp.exec_files={file}" for file in files]


def underlying_kernel(name: str, installed: Container[str]) -> tuple[str, dict[str, str]]:
    """Returns the kernel spec that runs the kernel `name`, and the variables that it needs."""
    if name in SPARK_KERNELS and name not in installed:
        return PYTHON_KERNEL, {KERNEL_VARIABLE: name}
    return name, {}


def is_ipython(command: Sequence[str]) -> bool:
    """Returns True if this command starts IPython's kernel."""
    return any(part.startswith("ipykernel") for part in command)
