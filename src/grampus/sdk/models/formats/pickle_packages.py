"""Chooses the packages of a pickle: those that it was made with, if they are known."""

from __future__ import annotations

import sys
from collections.abc import Collection, Iterable
from typing import NamedTuple

from grampus.domain.definition.requirements import canonical_lines
from grampus.domain.task_setup import TaskSetup
from grampus.sdk.models.formats.code_files import find_requirements
from grampus.sdk.models.formats.model_packages import unlisted_modules, with_pins
from grampus.sdk.models.formats.pickle_file import PickleFacts

#: scikit-learn works with any version of these that it installs. The user's code may not.
_WITH_SKLEARN = frozenset({"joblib", "narwhals", "numpy", "scipy", "threadpoolctl"})


class PickleNeeds(NamedTuple):
    facts: PickleFacts
    #: The modules that the pickle imports, apart from the user's.
    modules: Collection[str]
    #: Those that the user's modules import. They may be optional.
    indirect: Collection[str]
    #: The requirements in the model's folder.
    written: tuple[str, ...]
    #: See `old_pickle_modules`.
    words: Collection[str]


def choose_packages(needs: PickleNeeds, task: TaskSetup | None) -> tuple[tuple[str, ...], str]:
    """Returns the requirements, and why they are only a guess, or "". `task` has made the pickle.
    Without one, it is taken to come from this Python."""
    versions = {"scikit-learn": needs.facts.sklearn, "skops": needs.facts.skops}
    known = {name: version for name, version in versions.items() if version}
    recorded = canonical_lines(f"{name}=={version}" for name, version in known.items())
    if task is not None and (pinned := with_pins((*needs.written, *recorded), task.requires)):
        lacking = unlisted_modules(needs.modules, pinned)
        return pinned, _not_recorded(task, lacking) if lacking else ""
    if needs.written:
        return needs.written, ""
    named = {*needs.modules} - (_WITH_SKLEARN if needs.facts.sklearn else set())
    direct, missing = find_requirements(sorted(named), known)
    indirect, optional = find_requirements({*needs.indirect} - named, known)
    requires = canonical_lines({*direct, *indirect})
    missing = [name for name in missing if not name.startswith("_")]
    from_here = [line.partition("==")[0] for line in requires if line not in recorded]
    if task is not None:
        # An old pickle may not show its modules for certain, but it can't do without any.
        words = () if needs.facts.modules else {*needs.words} - sys.stdlib_module_names
        unknown = {*from_here, *missing, *optional, *([] if known else words)}
        unknown -= {"__builtin__", "copy_reg"}
        return requires, _not_recorded(task, unknown) if unknown else ""
    if missing:
        return requires, f"the model imports {', '.join(missing)}, which is not installed here"
    if from_here and needs.facts.sklearn and not _has_sklearn(needs.facts.sklearn):
        return requires, (
            f"the model was saved with scikit-learn {needs.facts.sklearn}, which this Python"
            f" doesn't have, so its version of {', '.join(from_here)} may differ too"
        )
    return requires, ""


def _not_recorded(task: TaskSetup, names: Iterable[str]) -> str:
    why = f" ({task.obstacle})" if task.obstacle else ""
    listed = ", ".join(sorted(names))
    return f"the model needs {listed}, but the version that {task.title} had is unknown{why}"


def _has_sklearn(wanted: str) -> bool:
    from importlib.metadata import PackageNotFoundError, version

    try:
        return version("scikit-learn") == wanted
    except PackageNotFoundError:
        return False
