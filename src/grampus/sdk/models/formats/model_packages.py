"""Compares the modules that a model imports with a list of packages."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from functools import cache

from grampus.domain.definition.canonical_forms import canonical_name
from grampus.domain.definition.python_lines import is_python_line
from grampus.domain.definition.requirements import canonical_lines

#: Modules that are taken for packages even if no list names them, since others require them.
_WELL_KNOWN = frozenset(
    "cloudpickle joblib lightgbm mlflow narwhals numpy pandas pyarrow scipy sklearn skops"
    " threadpoolctl torch xgboost".split()
)
#: How many numbers of a version have to be equal for a model to answer as it did. These packages
#: change defaults between such releases without an error.
_DECISIVE = {"pandas": 1, "scikit-learn": 2}
_NUMPY_1 = re.compile(r"numpy([^\w;][^;]*,)?((==|~=|<=?)1\.|<2(\.0)*(?![.\d]))")
_NAME = re.compile(r"[A-Za-z0-9][\w.-]*")


def with_pins(own: Sequence[str], pins: Sequence[str]) -> tuple[str, ...]:
    """Returns a task's exact packages, and any others that are in a model's `own` list.

    Returns () if the model asks for other versions. Then the task has only passed it on, or has
    installed them itself."""
    from packaging.requirements import InvalidRequirement, Requirement

    pinned = {_name(line): line.partition("==")[2] for line in pins}
    for line in own:
        try:
            allowed = Requirement(line).specifier
        except InvalidRequirement:  # It is an option, or has hashes.
            continue
        exact = {each.version.partition("+")[0] for each in allowed if each.operator == "=="}
        version = pinned.get(_name(line))
        if version and version not in exact and not allowed.contains(version, prereleases=True):
            return ()
    others = [line for line in own if not _name(line) or _name(line) not in pinned]
    return canonical_lines([*pins, *others]) if pins else ()


def with_working_pyarrow(lines: Sequence[str]) -> Sequence[str]:
    """Adds an older pyarrow to a list with NumPy 1, because scoring would use the worker's.

    Since version 26, pyarrow can't be imported beside NumPy 1, and doesn't tell installers so."""
    is_closed = any("--hash" in line or line == "--no-index" for line in lines)
    if is_closed or "pyarrow" in map(_name, lines) or not any(map(_NUMPY_1.match, lines)):
        return lines
    return canonical_lines([*lines, "pyarrow<26"])


def with_python(lines: Sequence[str], made_with: Sequence[str]) -> tuple[str, ...]:
    """Adds the Python that a model was `made_with`, unless its list names one. Another Python can't
    use the worker's NumPy and pyarrow for serving and scoring, so it adds those too."""
    found = [*filter(is_python_line, lines)] or [*filter(is_python_line, made_with)]
    if not found:
        return tuple(lines)
    lines = with_working_pyarrow(lines)
    lent = [name for name in ("numpy", "pyarrow") if name not in map(_name, lines)]
    return canonical_lines([*lines, *found, *lent])


def find_other_release(requires: Iterable[str]) -> tuple[str, str] | None:
    """Returns a pin of a model with which it may answer differently here, and the version here."""
    from importlib.metadata import PackageNotFoundError, version

    from packaging.requirements import InvalidRequirement, Requirement

    for line in requires:
        if (count := _DECISIVE.get(name := _name(line))) is None:
            continue
        # If the model needs a package that is missing, it says so itself.
        with suppress(InvalidRequirement, PackageNotFoundError):
            wanted, here = Requirement(line.partition("--hash")[0]), version(name)
            if wanted.marker and not wanted.marker.evaluate():
                continue
            for pin in (each.version for each in wanted.specifier if each.operator == "=="):
                numbers = pin.removesuffix(".*").split(".")[:count]
                if here.split(".")[: len(numbers)] != numbers:
                    return f"{name}=={pin}", here
    return None


def is_package(module: str, requires: Iterable[str]) -> bool:
    return module in _WELL_KNOWN or canonical_name(module) in map(_name, requires)


def unlisted_modules(modules: Iterable[str], requires: Iterable[str]) -> list[str]:
    """Returns the modules that none of these packages seems to have.

    Pins don't record the modules of a package. So `imblearn` counts as a part of `imbalanced-learn`
    because it abbreviates it. If that is wrong, the model fails when it is opened."""
    names = {*map(_name, requires)} - {""}
    installed = cache(_installed_packages)
    return [
        module
        for module in sorted(modules)
        if not _is_built_in(module)
        and not any(_abbreviates(module, name) for name in names)
        and names.isdisjoint(map(canonical_name, installed().get(module, ())))
    ]


def unknown_modules(modules: Iterable[str], requires: Iterable[str]) -> list[str]:
    """Like `unlisted_modules`, for a list that may leave out what its packages require."""
    unlisted = unlisted_modules({*modules} - _WELL_KNOWN, requires)
    return sorted({*unlisted} - {*_installed_packages()}) if unlisted else []


def _installed_packages() -> Mapping[str, list[str]]:
    """Returns the names of the packages here by their modules, which can take seconds."""
    from importlib.metadata import packages_distributions

    return packages_distributions()


def _is_built_in(module: str) -> bool:
    """Compiled parts of packages register names such as `_loss`, which no list has."""
    is_own = module in ("grampus", "copy_reg") or module.startswith("_")
    return is_own or module in sys.stdlib_module_names


def _abbreviates(module: str, package: str) -> bool:
    module = canonical_name(module)
    for name in (package, package.removeprefix("python-").removeprefix("py")):
        rest = iter(name)
        if name[:1] == module[:1] and all(letter in rest for letter in module.replace("-", "")):
            return True
    return module in package.split("-")


def _name(line: str) -> str:
    """Returns "" for an option."""
    match = _NAME.match(line)
    return canonical_name(match[0]) if match else ""
