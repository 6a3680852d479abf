"""Lends each attempt a layer (`tasks/installer/layer.py`), so that what it installs reaches neither
the worker's Python nor a shared environment.

Hardly any attempt installs something, so a layer that is still empty goes to the next one. A layer
is known by its folder of packages.
"""

from __future__ import annotations

import asyncio
import fcntl
import os
import shlex
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import lru_cache
from pathlib import Path

from grampus.domain.definition.project_lines import BUILT_MODULES
from grampus.domain.definition.python_lines import PYTHON_VARIABLE
from grampus.system.file_times import UNMODIFIED_MTIME_NS
from grampus.tasks.installer.layer import Base, create_venv, make_layer
from grampus.tasks.startup.own_layer import (
    AFTER_PROFILE,
    LOCK,
    changing_folders,
    is_empty,
    place_of,
)
from grampus.worker.process.file_tree import remove
from grampus.worker.staging.environments.pin_files import python_pins

#: How many unused layers are kept, for all environments together.
MAX_IDLE = 256
#: Runs the script with the same name from the folder `programs`. Python can run this file too.
_LAUNCHER = """\
#!/bin/sh
'''exec' {python} {quoted}/"${{0##*/}}" "$@"
'''
import os, runpy
runpy.run_path(os.path.join({programs!a}, os.path.basename(__file__)), run_name="__main__")
"""
#: A profile that activates another environment keeps it. `conda activate` replaces its entry of
#: PATH in place, so it would never get past the layer. `bash -x` shows none of this.
_AFTER_PROFILE = """\
{{ if shopt -q login_shell && [ "${{VIRTUAL_ENV-}}" = {place} ] &&
    [[ :$PATH: != *:"${{CONDA_PREFIX:-none}}"/bin:* ]]; then
    PATH={place}/bin:{programs}:$PATH
fi; }} 2>/dev/null
"""
_HEAD_BYTES = 1024


class Layers:
    """Use it from one event loop."""

    def __init__(self, next_folder: Callable[[], str]) -> None:
        """`next_folder` returns a new path, which a later process of the worker cleans up."""
        self._next_folder = next_folder
        #: The Python behind each unused layer, the most recently used one last.
        self._idle: dict[str, str] = {}
        #: The same for those that shared processes have kept.
        self._held: dict[str, str] = {}

    def take(self, python: str) -> str:
        """Returns an empty layer in front of `python`. Raises OSError."""
        if site := self._take_idle(python):
            return site
        for site in list(self._held):
            self.release(site, self._held.pop(site), may_be_held=True)
        return self._take_idle(python) or self._create(python)

    def release(self, site: str, python: str, *, may_be_held: bool) -> None:
        if may_be_held and _is_held(site):
            self._held[site] = python
        elif not is_empty(site):
            _discard(place_of(site))
        else:
            self._idle[site] = python
            if len(self._idle) > MAX_IDLE:
                del self._idle[oldest := next(iter(self._idle))]
                _discard(place_of(oldest))

    def _take_idle(self, python: str) -> str | None:
        while site := next((x for x in reversed(self._idle) if self._idle[x] == python), None):
            del self._idle[site]
            if is_empty(site):
                return site
            _discard(place_of(site))
        return None

    def _create(self, python: str) -> str:
        base = Base.own() if python == sys.executable else Base.of(python)
        place = Path(f"{self._next_folder()}.python")
        try:
            create_venv(place, base)
            make_layer(place, base)
            _add_launchers(place, programs := os.path.dirname(python))
            quoted = {"place": shlex.quote(str(place)), "programs": shlex.quote(programs)}
            (place / AFTER_PROFILE).write_text(_AFTER_PROFILE.format_map(quoted))
            if Path(python).parents[1].joinpath(BUILT_MODULES).exists():
                (place / BUILT_MODULES).touch()
            for folder in changing_folders(site := str(base.site_in(place))):
                os.utime(folder, ns=(UNMODIFIED_MTIME_NS, UNMODIFIED_MTIME_NS))
        except OSError:
            _discard(str(place))
            raise
        return site


@lru_cache(maxsize=64)
def base_variables(python: str) -> dict[str, str]:
    """Returns the variables that describe the Python behind a layer."""
    prefix = Path(python).parents[1]
    found = {}
    if python != sys.executable and (pins := python_pins(prefix)):
        found[PYTHON_VARIABLE] = pins[0].version
    # Jupyter's libraries look for templates and kernels below `sys.prefix`.
    if (data := prefix / "share" / "jupyter").is_dir():
        found["JUPYTER_PATH"] = str(data)
    return found


def _add_launchers(place: Path, programs: str) -> None:
    """Scripts such as `torchrun` name their own Python, which wouldn't see the layer's packages."""
    python, launcher = shlex.quote(f"{place}/bin/python"), place / "launcher"
    text = _LAUNCHER.format(python=python, quoted=shlex.quote(programs), programs=programs)
    launcher.write_text(text)
    launcher.chmod(0o755)
    for name in _find_scripts(programs, os.stat(programs).st_mtime_ns):
        with suppress(FileExistsError):
            os.symlink("../launcher", f"{place}/bin/{name}")


@lru_cache(maxsize=64)
def _find_scripts(programs: str, changed_at: int) -> list[str]:
    """Returns the scripts that start with the Python in their folder, as installers write them."""
    python, found = os.fsencode(f"{programs}/python"), []
    for name in os.listdir(programs):
        with suppress(OSError), open(f"{programs}/{name}", "rb", buffering=0) as file:
            first, _, rest = file.read(_HEAD_BYTES).partition(b"\n")
            # For a path that is long or has spaces, a shell starts Python.
            is_indirect = rest.startswith(b"'''exec' ") and python in rest.partition(b"\n")[0]
            if is_indirect or (first.startswith(b"#!" + python) and b" " not in first):
                found.append(name)
    return found


def _is_held(site: str) -> bool:
    with suppress(OSError), open(f"{place_of(site)}/{LOCK}", "r+b", buffering=0) as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False


def _discard(place: str) -> None:
    asyncio.get_running_loop().run_in_executor(None, remove, place)
