"""Decides at which paths an Airflow task sees its home."""

from __future__ import annotations

import os
import shlex
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from msgspec import Struct

from grampus.domain.airflow.homes import USUAL_PATH
from grampus.domain.workflow import AirflowHome


class ShownHome(Struct):
    #: Its `AIRFLOW_HOME` and working directory.
    path: str
    #: The attempt's own folder, which the home stands in for.
    copy: str = ""
    #: As in `Launch`.
    mounts: tuple[tuple[str, str], ...] = ()
    warnings: list[str] = []
    variables: dict[str, str] = {}

    def as_shown(self, path: str) -> str:
        return self.path if path == self.copy else path


def show_home(
    home: AirflowHome,
    folder: str,
    needed: Collection[str],
    *,
    has_mounts: bool,
    is_lasting: bool,
    is_new: bool,
) -> ShownHome:
    """`folder` is where the home really is. No mount may hide the paths in `needed`."""
    paths, warnings = [], []
    # Variables and connections may name the usual path, even if no file does.
    for path in dict.fromkeys((*home.paths, USUAL_PATH) if home.project else home.paths):
        if os.path.realpath(path) == os.path.realpath(folder):
            continue
        if not home.project and os.path.lexists(path):
            continue  # Without a lasting home, tasks may keep their data there.
        why = _obstacle(path, needed) if has_mounts else "its containment isn't pid-namespace"
        if not why:
            paths.append(path)
            if is_new and _has_files(path):
                warnings.append(
                    f"{path} has files on the worker, but tasks see the project's home there"
                    " instead. Copy those that they need into the project, or into its home"
                )
        elif path in home.paths and (is_lasting or not os.path.islink(path)):
            fix = "Use $AIRFLOW_HOME instead"
            if is_lasting and not os.path.isdir(path):
                fix += f", or run: sudo ln -sfn {shlex.quote(folder)} {path}"
            elif is_lasting:
                fix += f", or replace that folder with a link to {folder}"
            elif home.project:
                fix += ", or link it to a checkout until the first run tells you where the home is"
            warnings.append(f"{path} isn't Airflow's home on this worker, because {why}. {fix}")
    return ShownHome(paths[0] if paths else folder, "", tuple((folder, x) for x in paths), warnings)


def _obstacle(path: str, needed: Collection[str]) -> str:
    """Returns why `process.shown_folders` can't show a folder at this path, or ""."""
    real = Path(os.path.realpath(path))
    nearest = next(each for each in (real, *real.parents) if os.path.exists(each))
    if nearest == Path("/"):
        return f"the machine has no folder {Path(*real.parts[:2])}"
    if not (nearest.is_dir() and os.access(nearest, os.R_OK | os.X_OK)):
        return f"{nearest} isn't a folder that it can read"
    for each in needed if nearest == real else ():
        if Path(each).is_relative_to(path) or Path(each).resolve().is_relative_to(real):
            return f"that would hide {each}"
    return ""


def _has_files(path: str) -> bool:
    with suppress(OSError):
        return bool(os.listdir(path))
    return False
