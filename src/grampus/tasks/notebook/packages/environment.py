"""The virtual environment in which a kernel runs.

It takes all installations, and sees the worker's packages behind its own. So an empty one runs any
notebook that the worker could run, and making it needs no installer. It guards against accidents,
not against intent: a cell can still write wherever its system user can.
"""

from __future__ import annotations

import os
import shlex
import shutil
import site
import sys
import sysconfig
import venv
from collections.abc import Mapping, Sequence
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path

from grampus.system import kept_release
from grampus.tasks.installer.installer_settings import SITE_CONFIG
from grampus.tasks.installer.variables import for_cells
from grampus.tasks.notebook.kernel_options import is_ipython

_MAJOR, _MINOR = sys.version_info[:2]
_VERSIONS = ("", f"{_MAJOR}", f"{_MAJOR}.{_MINOR}")
#: Python reads `.pth` files by name. The paths of editable installations come before this one's.
_LINK = "zz_grampus_worker.pth"
#: While pip builds a package, it must see only the build's own tools, and not the worker's.
_ADD = (
    "import os, site, sys; 'pip-build-env-' in os.environ.get('PYTHONPATH', '')"
    " or list(map(site.addsitedir, filter(lambda each: each not in sys.path, {!a})))\n"
)
_NO_PIP = Path(__file__).with_name("missing_pip.py")


class KernelEnvironment:
    """A virtual environment in the folder `place`."""

    def __init__(self, place: Path, behind: Sequence[str] | None = None) -> None:
        """`behind`: the folders of packages that it sees too. Default: those of this process."""
        self.place = place
        self.python = str(place / "bin" / "python")
        self.site = site_of(place)
        self.behind = own_sites() if behind is None else list(behind)

    def create(self) -> None:
        """Makes the environment, or adapts it to a worker that has changed. Raises OSError."""
        made_by = f"{os.path.realpath(sys.executable)} {_MAJOR}.{_MINOR}"
        stamp = self.place / "made-by"
        if not (_has_text(stamp, made_by) and os.path.exists(self.python) and self.site.is_dir()):
            self.remove()
            venv.EnvBuilder(symlinks=True).create(self.place)
            stamp.write_text(made_by)
        _write(self.site / _LINK, _ADD.format([*self.behind, self._pip()]))
        for version in _VERSIONS:
            # Otherwise `!pip` finds that of the worker.
            if not (script := self.place / "bin" / f"pip{version}").exists():
                _write(script, f'#!/bin/sh\nexec {shlex.quote(self.python)} -m pip "$@"\n')
                script.chmod(0o755)
        if SITE_CONFIG.is_file() and not os.path.lexists(link := self.place / SITE_CONFIG.name):
            link.symlink_to(SITE_CONFIG)

    def remove(self) -> None:
        with suppress(FileNotFoundError):
            shutil.rmtree(self.place)

    def variables(self, environ: Mapping[str, str]) -> dict[str, str]:
        """Returns `environ` for the processes that run in the environment."""
        found = activated(for_cells(environ), self.place)
        # Jupyter's libraries look for templates and kernels below `sys.prefix`.
        data, named = os.path.join(sys.prefix, "share", "jupyter"), found.get("JUPYTER_PATH", "")
        if data not in named.split(os.pathsep):
            found["JUPYTER_PATH"] = os.pathsep.join(filter(None, (named, data)))
        return found

    def kernel(
        self, command: Sequence[str], environ: Mapping[str, str]
    ) -> tuple[list[str], dict[str, str]]:
        """Returns the command and the variables of a kernel, from those of its kernel spec. A
        kernel with a Python of its own keeps it, and `!pip` finds the pip beside it."""
        found = self.variables(environ)
        if is_workers_python(command):
            return [self.python, *command[1:]], found
        if is_ipython(command) and os.path.isabs(command[0]):
            programs = Path(command[0]).parent
            if (programs.parent / "pyvenv.cfg").is_file():
                found["VIRTUAL_ENV"] = str(programs.parent)
            if shutil.which("pip", path=programs) and not _has_worker(programs):
                found["PATH"] = f"{programs}{os.pathsep}{found['PATH']}"
        return list(command), found

    def _pip(self) -> str:
        """Returns an entry of `sys.path` with pip, for the case that no other has one."""
        found = find_spec("pip")
        origin = found and found.origin
        tools = self.place / ("worker-pip" if origin else "no-pip")
        link = tools / ("pip" if origin else "pip/__main__.py")
        target = (Path(origin).parent if origin else _NO_PIP).resolve()
        if link.resolve() != target:
            link.parent.mkdir(parents=True, exist_ok=True)
            link.unlink(missing_ok=True)
            link.symlink_to(target)
        return str(tools)


def activated(environ: Mapping[str, str], place: Path) -> dict[str, str]:
    """Returns `environ` with the virtual environment in `place` first on PATH."""
    programs = str(place / "bin")
    others = environ.get("PATH", os.defpath).split(os.pathsep)
    path = os.pathsep.join([programs, *(each for each in others if each != programs)])
    return {**environ, "PATH": path, "VIRTUAL_ENV": str(place)}


def is_workers_python(command: Sequence[str]) -> bool:
    """Returns True if a kernel spec starts the Python of this process, as Jupyter decides it."""
    folder, name = os.path.split(command[0])
    if name not in (f"python{version}" for version in _VERSIONS):
        return command[0] == sys.executable
    return not folder or _has_worker(Path(folder))


def site_of(place: Path) -> Path:
    """Returns the folder with the packages of a virtual environment of this Python."""
    return Path(sysconfig.get_path("purelib", "venv", {"base": str(place)}))


def own_sites() -> list[str]:
    """Returns the folders from which this process imports installed packages."""
    known = {*site.getsitepackages(), site.getusersitepackages()}
    sites = [each for each in dict.fromkeys(sys.path) if each in known]
    return [kept_release.import_root(), *sites] if kept_release.folder() else sites


def _has_worker(programs: Path) -> bool:
    return programs.resolve() == Path(sys.executable).parent.resolve()


def _has_text(path: Path, text: str) -> bool:
    try:
        return path.read_text() == text
    except (OSError, ValueError):
        return False


def _write(path: Path, text: str) -> None:
    """Replaces a file at once, because other kernels may be starting in the environment."""
    if not _has_text(path, text):
        aside = path.with_name(f".{path.name}.new")
        aside.write_text(text)
        aside.replace(path)
