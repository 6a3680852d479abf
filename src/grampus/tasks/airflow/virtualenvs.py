"""Shows the project's packages to virtualenv operators with `system_site_packages`.

A new environment inherits only from the base Python, while the project's packages are in an
environment themselves. Airflow's image is built so that it inherits those too.
"""

from __future__ import annotations

import os
import site
import sys
from pathlib import Path
from typing import Any

from grampus.system.started_python import started_python

#: The modules of the operators and of `prepare_virtualenv`, in Airflow 2 and in the provider.
_PACKAGES = ("airflow", "airflow.providers.standard")
_VARIABLE = "_GRAMPUS_AIRFLOW_PACKAGES"


def share_packages() -> None:
    """Call it after the DAG's file has imported its operators."""
    for package in _PACKAGES:
        operators: Any = sys.modules.get(f"{package}.operators.python")
        tools = sys.modules.get(f"{package}.utils.python_virtualenv")
        if operators and tools and "prepare_virtualenv" in vars(operators):
            # A cached environment can outlast the project's, so each attempt names that again.
            os.environ[_VARIABLE] = os.pathsep.join(site.getsitepackages())
            operators.prepare_virtualenv = _preparing_with(tools)


def _preparing_with(tools: Any) -> Any:
    def prepare(
        venv_directory: str, python_bin: str, system_site_packages: bool, **more: Any
    ) -> Any:
        name = next(each for each in vars(tools) if each.endswith("execute_in_subprocess"))
        execute = getattr(tools, name)

        def execute_and_link(*arguments: Any, **options: Any) -> None:
            # The first command makes the environment, so pip finds what is installed already.
            execute(*arguments, **options)
            _link(Path(venv_directory))

        setattr(tools, name, execute_and_link if system_site_packages else execute)
        python = started_python() if python_bin == "python" else python_bin
        try:
            return tools.prepare_virtualenv(venv_directory, python, system_site_packages, **more)
        finally:
            setattr(tools, name, execute)

    return prepare


def _link(environment: Path) -> None:
    """An environment for another version of Python has no such folder, and gets nothing."""
    folder = environment / "lib/python{}.{}/site-packages".format(*sys.version_info)
    if folder.is_dir():
        folders = f"os.environ.get({_VARIABLE!r}, {os.environ[_VARIABLE]!a}).split(os.pathsep)"
        line = f"import os, site; list(map(site.addsitedir, {folders}))\n"
        (folder / "grampus_project.pth").write_text(line)
