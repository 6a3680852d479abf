"""The virtual environment in which a kernel runs: a layer (`tasks/installer/layer.py`)."""

from __future__ import annotations

import os
import shutil
import sys
import venv
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from grampus.system import kept_release
from grampus.tasks.installer.layer import Base, create_venv, has_text, make_layer
from grampus.tasks.installer.variables import for_cells
from grampus.tasks.notebook.kernel_options import is_ipython

_MAJOR, _MINOR = sys.version_info[:2]
_VERSIONS = ("", f"{_MAJOR}", f"{_MAJOR}.{_MINOR}")


class KernelEnvironment:
    """A virtual environment in the folder `place`."""

    def __init__(self, place: Path, base: Base | None = None) -> None:
        """`base` is the Python whose packages it sees too. Default: that of this process."""
        self.place = place
        self.python = str(place / "bin" / "python")
        self._is_own = base is None
        self._base = base or Base.own()._replace(sites=own_sites())
        self.site, self.behind = self._base.site_in(place), list(self._base.sites)

    def create(self) -> None:
        """Makes the environment, or adapts it to a worker that has changed. Raises OSError."""
        made_by = f"{os.path.realpath(sys.executable)} {_MAJOR}.{_MINOR}"
        stamp = self.place / "made-by"
        if not (has_text(stamp, made_by) and os.path.exists(self.python) and self.site.is_dir()):
            self.remove()
            if self._is_own:  # People use these in a terminal, with any shell's `activate`.
                venv.EnvBuilder(symlinks=True).create(self.place)
            else:
                create_venv(self.place, self._base)
            stamp.write_text(made_by)
        make_layer(self.place, self._base)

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


def own_sites() -> list[str]:
    """Returns the folders from which this process imports installed packages."""
    sites = list(Base.own().sites)
    return [kept_release.import_root(), *sites] if kept_release.folder() else sites


def _has_worker(programs: Path) -> bool:
    return programs.resolve() == Path(sys.executable).parent.resolve()
