"""Says how to install the packages that only some processes of Grampus need.

Models and the Workbench need the packages of an extra. Grampus is in no package index, so the
commands name those packages and never Grampus itself: an installer could find a stranger's package
of that name. Such a command also works after the sources of Grampus were removed.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.util import find_spec

from grampus.system.started_python import started_python

_MLFLOW = ">=3.18,<3.20"
#: The extras of pyproject.toml that nodes need. A test compares the two.
EXTRAS = {
    "mlflow": (
        *("alembic>=1.13", "flask>=3", "flask-cors>=5", f"mlflow-skinny{_MLFLOW}"),
        *("pandas>=2.2", "scipy>=1.13"),
    ),
    "serving": ("av>=14", "numpy>=2", "onnxruntime>=1.20", "pyarrow>=18", "uvloop>=0.21"),
    "workbench": (
        *("ipykernel>=7.3,<8", "ipywidgets>=8.1.9,<9", "jupyter_client>=8.10,<8.11"),
        *("jupyter_server>=2.21,<2.22", "jupyterlab>=4.7,<4.8", "nbclient>=0.11,<0.12"),
        *("nbformat>=5.10.4,<6", "plotly>=7.3"),
    ),
}
#: The packages that break an extra in other versions. MLflow's two packages share their files.
_INTERNALS = {
    "mlflow": [name + _MLFLOW for name in ("mlflow", "mlflow-skinny")],
    "workbench": [text for text in EXTRAS["workbench"] if text.startswith("jupyter")],
}


def installer(python: str) -> list[str]:
    """Returns the command that installs into the environment of this process, without packages."""
    if find_spec("pip") is None:
        # Environments that uv creates have no pip.
        return ["uv", "pip", "install", "--python", python]
    return [python, "-m", "pip", "install"]


def install_extra(extra: str) -> str:
    """Returns the command that installs an extra into the environment of this process."""
    return shlex.join([*installer(started_python()), *EXTRAS[extra]])


def installed_version(package: str) -> str | None:
    from importlib import metadata  # Imported here, so that it doesn't slow down a node's start.

    try:
        return metadata.version(package)
    except metadata.PackageNotFoundError:
        return None


def has_packages(extra: str) -> bool:
    """Returns True if all packages of an extra are installed, in any version."""
    return all(installed_version(text.partition(">=")[0]) for text in EXTRAS[extra])


def unsupported_versions(extra: str) -> str:
    """Names the installed packages whose internals an extra uses, but not in that version, and
    the command that replaces them. Returns "" if there are none."""
    from packaging.requirements import Requirement

    found, replacements = [], []
    for text in _INTERNALS.get(extra, ()):
        wanted = Requirement(text)
        version = installed_version(wanted.name)
        if version and not wanted.specifier.contains(version, prereleases=True):
            found.append(f"{wanted.name} {version}")
            replacements.append(text)
    if not found:
        return ""
    if not has_packages(extra):
        replacements += [text for text in EXTRAS[extra] if text not in replacements]
    command = shlex.join([*installer(started_python()), *replacements])
    return f"Grampus doesn't support {' or '.join(found)}. To fix that, run: {command}"


def missing_on_worker(module: str | None, who: str, extra: str) -> str:
    """Returns the text for a process of a worker that cannot import `module`. `who`: what needs it,
    such as `score tasks need`."""
    return (
        f"{who} the Python package {_package(module)} on the worker, which is not installed there."
        f" {_advice(extra)}"
    )


@contextmanager
def needs_extra(who: str, extra: str) -> Iterator[None]:
    """Makes a failed import in the block say which extra has the package. Raises
    ModuleNotFoundError, because programs of users may catch that."""
    try:
        yield
    except ModuleNotFoundError as error:
        text = missing_here(error.name, who, extra)
        raise ModuleNotFoundError(text, name=error.name, path=error.path) from None


def missing_here(module: str | None, who: str, extra: str) -> str:
    """Returns the text for a process that cannot import `module`, on whatever machine it runs."""
    return (
        f"{who} needs the Python package {_package(module)}, which is not installed here."
        f" {_advice(extra)}"
    )


def _advice(extra: str) -> str:
    if os.path.islink(os.path.dirname(os.path.dirname(os.path.dirname(__file__)))):
        # An environment that a worker built links to Grampus. Its Python is not the worker's.
        return (
            "Add it to `requires`, or run `grampus doctor` on the worker for the command that"
            f" installs the {extra} extra"
        )
    return f"To install the {extra} extra, run: {install_extra(extra)}"


def _package(module: str | None) -> str:
    return repr((module or "").partition(".")[0])
