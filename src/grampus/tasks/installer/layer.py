"""Makes a *layer*: a virtual environment that takes all installations, and sees the packages of
another Python behind its own.

So an empty one runs whatever that Python could run, and making it needs no installer. It guards
against accidents, not against intent: a task can still write wherever its system user can.
"""

from __future__ import annotations

import os
import shlex
import site
import sys
import sysconfig
from collections.abc import Sequence
from importlib.util import find_spec
from pathlib import Path
from typing import NamedTuple, Self

#: The file of `pip config --site`.
SITE_CONFIG = Path(sys.prefix, "pip.conf")
#: Python reads `.pth` files by name. The paths of editable installations come before this one's.
_LINK = "zz_grampus_worker.pth"
#: While pip builds a package, it must see only the build's own tools, and not the worker's.
_ADD = (
    "import os, site, sys; 'pip-build-env-' in os.environ.get('PYTHONPATH', '')"
    " or list(map(site.addsitedir, filter(lambda each: each not in sys.path, {!a})))\n"
)
#: From `python` to `python3`, to `python3.13`, and out of the environment.
_MAX_LINKS = 3
_NO_PIP = Path(__file__).with_name("missing_pip.py")


class Base(NamedTuple):
    """The Python behind a layer."""

    #: Its program outside of any virtual environment.
    program: str
    #: The folders of its packages.
    sites: Sequence[str]
    #: The name of its folder in `lib`, such as `python3.13`.
    library: str

    @classmethod
    def own(cls) -> Self:
        known = {*site.getsitepackages(), site.getusersitepackages()}
        sites = [each for each in dict.fromkeys(sys.path) if each in known]
        program = getattr(sys, "_base_executable", sys.executable)
        return cls(program, sites, site_of(Path("/")).parent.name)

    @classmethod
    def of(cls, python: str) -> Self:
        """`python` is that of an environment which the worker has made. Raises OSError."""
        program, programs = Path(python), Path(python).parent
        for _ in range(_MAX_LINKS):  # `realpath` would spell it as a path in a team's folder.
            if program.parent == programs:
                program = programs / program.readlink()
        for packages in programs.parent.glob("lib/python*/site-packages"):
            return cls(str(program), [str(packages)], packages.parent.name)
        raise FileNotFoundError(f"the environment of {python} is gone")

    def site_in(self, place: Path) -> Path:
        return place / "lib" / self.library / "site-packages"

    def names(self, program: str) -> list[str]:
        """Returns the names of `python` or `pip`."""
        return [program, f"{program}3", program + self.library.removeprefix("python")]


def create_venv(place: Path, base: Base) -> None:
    """Unlike `venv`, it works for any Python, without starting it. Raises OSError."""
    base.site_in(place).mkdir(parents=True)
    (place / "lib64").symlink_to("lib")
    (place / "bin").mkdir()
    for name in base.names("python"):
        (place / "bin" / name).symlink_to(base.program)
    home = os.path.dirname(base.program)
    (place / "pyvenv.cfg").write_text(f"home = {home}\ninclude-system-site-packages = false\n")
    activate = f'export VIRTUAL_ENV={shlex.quote(str(place))}; PATH="$VIRTUAL_ENV/bin:$PATH"\n'
    (place / "bin" / "activate").write_text(activate)


def make_layer(place: Path, base: Base) -> None:
    """Makes a layer of the virtual environment in `place`, or updates one. Raises OSError."""
    _write(base.site_in(place) / _LINK, _ADD.format([*base.sites, _link_pip(place, base)]))
    python = shlex.quote(str(place / "bin" / "python"))
    for name in base.names("pip"):
        # Otherwise a shell finds that of the worker.
        if not (script := place / "bin" / name).exists():
            _write(script, f'#!/bin/sh\nexec {python} -m pip "$@"\n')
            script.chmod(0o755)
    if SITE_CONFIG.is_file() and not os.path.lexists(link := place / SITE_CONFIG.name):
        link.symlink_to(SITE_CONFIG)


def site_of(place: Path) -> Path:
    """Returns the folder with the packages of a virtual environment of this Python."""
    return Path(sysconfig.get_path("purelib", "venv", {"base": str(place)}))


def has_text(path: Path, text: str) -> bool:
    try:
        return path.read_text() == text
    except (OSError, ValueError):
        return False


def _link_pip(place: Path, base: Base) -> str:
    """Returns an entry of `sys.path` with pip, for the case that no other has one."""
    # The worker's pip may be too old or too new for another Python.
    found = find_spec("pip") if base.site_in(place) == site_of(place) else None
    origin = found and found.origin
    tools = place / ("worker-pip" if origin else "no-pip")
    link = tools / ("pip" if origin else "pip/__main__.py")
    target = (Path(origin).parent if origin else _NO_PIP).resolve()
    if not link.is_symlink() or link.readlink() != target:
        link.parent.mkdir(parents=True, exist_ok=True)
        link.unlink(missing_ok=True)
        link.symlink_to(target)
    return str(tools)


def _write(path: Path, text: str) -> None:
    """Replaces a file at once, because other kernels may be starting in the environment."""
    if not has_text(path, text):
        aside = path.with_name(f".{path.name}.new")
        aside.write_text(text)
        aside.replace(path)
