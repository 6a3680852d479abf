"""Leads the installers of an attempt to its layer (`worker/staging/environments/layers.py`).

The process of a Python task can't start in that environment, because it may be a fork. So it moves
there before any code of the user runs. A shared process stays in the layer of its first attempt,
whose paths its modules may have kept.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Container, Mapping

from grampus.system.file_times import UNMODIFIED_MTIME_NS
from grampus.system.portable import lock_file
from grampus.system.started_python import name_python

#: The variable with the layer's folder of packages.
LAYER = "GRAMPUS_LAYER"
#: The file in a layer that a shared process locks as long as it lives.
LOCK = "pyvenv.cfg"
#: The file in a layer that Bash reads after a profile, which may have reset PATH.
AFTER_PROFILE = "after-profile.sh"

#: The folder of packages that this shared process holds.
_held: list[str] = []


def place_of(site: str) -> str:
    return site.rsplit("/", 3)[0]


def layer_variables(env: Mapping[str, str], declared: Container[str] = ()) -> dict[str, str]:
    """Returns the variables that activate the layer in `env`, except those that a task declares."""
    place, path = place_of(env[LAYER]), env.get("PATH", os.defpath)
    first = f"{place}/bin{os.pathsep}"
    found = {"PATH": first + path.removeprefix(first), "VIRTUAL_ENV": place}
    if "PATH" not in declared and env.get("BASH_ENV", AFTER_PROFILE).endswith(AFTER_PROFILE):
        found["BASH_ENV"] = f"{place}/{AFTER_PROFILE}"
    return {name: text for name, text in found.items() if name not in declared}


def enter_layer(declared: Container[str], *, is_shared: bool, is_same_python: bool) -> None:
    """`is_same_python` is False in an interpreter that the task has named."""
    if is_shared and not _held:
        _held.append(os.environ[LAYER])
        lock_file(os.open(f"{place_of(_held[0])}/{LOCK}", os.O_RDONLY), is_shared=True)
    if _held:
        os.environ[LAYER] = _held[0]
    site = os.environ[LAYER]
    os.environ.update(layer_variables(os.environ, declared))
    if not is_same_python:
        return
    name_python(f"{place_of(site)}/bin/python")
    if site not in sys.path:
        standard = (n for n, each in enumerate(sys.path, 1) if each.endswith("lib-dynload"))
        sys.path.insert(next(standard, 0), site)


def changing_folders(site: str) -> tuple[str, ...]:
    """Every installation adds an entry to one of these."""
    return site, f"{place_of(site)}/bin", place_of(site)


def is_empty(site: str) -> bool:
    """Returns False if something was installed in the layer, or it is gone."""
    try:
        return all(os.stat(x).st_mtime_ns == UNMODIFIED_MTIME_NS for x in changing_folders(site))
    except OSError:
        return False


def has_installed() -> bool:
    """Returns True if this shared process has packages that its next attempt must not get."""
    return bool(_held) and not is_empty(_held[0])
