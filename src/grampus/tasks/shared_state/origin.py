"""Tells on whose behalf the current code runs."""

from __future__ import annotations

import os
import sys
from types import FrameType

#: These list a folder only to find modules, or to observe an import or a cached function.
_SEARCHERS = (
    "importlib",
    "_frozen_importlib",
    "pkgutil",
    "grampus.tasks.reuse.run.",
    "grampus.system.file_events",
)
#: These look at files for their caller.
_GO_BETWEENS = (
    "os",
    "genericpath",
    "tempfile",
    f"{__package__}.folder_events",
    f"{__package__}.temporary_paths",
)


def is_within(path: str, folder: str) -> bool:
    return f"{os.path.normpath(path)}/".startswith(f"{folder}/")


def chosen_import_path(project: str) -> list[str]:
    """Returns `sys.path` without the folders inside imported libraries, which add them for their
    own copies of other packages."""
    entries = list(map(str, sys.path))
    prefixes = [f"{each}/" for each in entries if each]

    def is_in_library(entry: str) -> bool:
        tails = (entry.removeprefix(each) for each in prefixes if entry.startswith(each))
        parts = (tail.partition("/") for tail in tails)
        return any(rest and package in sys.modules for package, _, rest in parts)

    return [each for each in entries if is_within(each, project) or not is_in_library(each)]


def importing_library(project: str) -> str:
    return importing_module(project).partition(".")[0]


def importing_module(project: str) -> str:
    """Returns the module whose import has led to this call. Returns "" if there is none, or if
    code in the folder `project` is closer to the call."""
    frame: FrameType | None = sys._getframe(1)
    while frame is not None and not frame.f_code.co_filename.startswith(f"{project}/"):
        if frame.f_code.co_filename == "<frozen importlib._bootstrap>":
            if (spec := frame.f_locals.get("spec")) is not None:
                return str(spec.name)
        frame = frame.f_back
    return ""


def calling_module(frame: FrameType) -> str:
    """Returns the module for which this frame uses a file."""
    while frame.f_globals.get("__name__") in _GO_BETWEENS and frame.f_back is not None:
        frame = frame.f_back
    return str(frame.f_globals.get("__name__"))


def is_searching_for_itself(module: str) -> bool:
    return module.startswith(_SEARCHERS)
