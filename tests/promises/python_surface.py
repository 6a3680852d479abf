"""The Python names that programs of users lean on, as lines of `python.txt`.

It also runs on earlier releases, to record what they had:

    PYTHONPATH=RELEASE/src python tests/promises/python_surface.py >> tests/promises/python.txt
"""

from __future__ import annotations

import ast
import importlib
import inspect
import re
import sys
from collections.abc import Iterator
from contextlib import suppress
from functools import cache
from typing import Any

import msgspec

import grampus
from grampus.sdk import answers

#: Classes that are public by their module: the manual names them, or programs annotate with them.
_GOTTEN = {
    "grampus.cluster.client": ("ClusterClient",),
    "grampus.sdk.backfills": ("Backfills",),
    "grampus.sdk.holders": ("Holders",),
    "grampus.sdk.kv": ("Keys", "OpResult", "TxnResult"),
    "grampus.sdk.aio": ("AsyncClient", "AsyncKeys"),
    "grampus.sdk.coordination.members": ("Members",),
    "grampus.sdk.coordination.registration": ("Registration",),
    "grampus.sdk.coordination.write_queue": ("WriteQueue",),
    "grampus.sdk.packages": ("Packages",),
    "grampus.sdk.datasets.registry": ("Datasets",),
    "grampus.sdk.pools": ("Pools",),
    "grampus.sdk.quotas": ("Quotas",),
    "grampus.sdk.variables": ("Variables",),
    "grampus.sdk.sessions": ("Lock", "Session"),
    "grampus.sdk.secrets": ("Connections", "Secrets"),
    "grampus.sdk.services": ("Service",),
    "grampus.sdk.experiments": ("Experiments", "ExperimentRun"),
    "grampus.sdk.models.registry": ("Models",),
    "grampus.sdk.models.transfer": ("TransferProgress",),
    "grampus.sdk.local": ("LocalRun",),
    "grampus.sdk.declare": ("TaskFunction",),
    "grampus.sdk.flow": ("WorkflowFunction",),
}


@cache
def _named() -> list[tuple[str, str, Any]]:
    """What an earlier release lacks is left out; `test_surface.py` notices what today's lacks."""
    named = []
    modules = {"grampus": grampus.__all__, "grampus.sdk.answers": answers.__all__, **_GOTTEN}
    for module, names in modules.items():
        for name in names:
            with suppress(ModuleNotFoundError, AttributeError):
                named.append((module, name, getattr(importlib.import_module(module), name)))
    return named


def python_lines() -> Iterator[str]:
    """Public names with their parameters, members and fields."""
    for module, name, found in _named():
        yield from _of(module, name, found)
    errors = importlib.import_module("grampus.errors")
    for name, found in vars(errors).items():
        if inspect.isclass(found) and issubclass(found, grampus.GrampusError):
            yield f"grampus.errors {name}"
            yield from (f"grampus.errors {name} is a {base.__name__}" for base in found.__bases__)


def _of(module: str, name: str, found: Any) -> Iterator[str]:
    yield f"{module} {name}"
    if inspect.ismodule(found):
        for inner in found.__all__:
            yield from _of(module, f"{name}.{inner}", getattr(found, inner))
        return
    if not inspect.isclass(found):
        yield from _parameters(f"{module} {name}", found)
        yield from _of_result(f"{module} {name}", found)
        return
    if issubclass(found, msgspec.Struct):
        yield from (f"{module} {name}.{field}" for field in found.__struct_fields__)
    elif not issubclass(found, BaseException):
        yield from _parameters(f"{module} {name}", found)
    for member, value in _members(found).items():
        if member.startswith("_") or member in getattr(found, "__struct_fields__", ()):
            continue
        yield f"{module} {name}.{member}"
        if inspect.isfunction(value):
            yield from _parameters(f"{module} {name}.{member}", value)
        yield from _of_result(f"{module} {name}.{member}", value)


def _of_result(prefix: str, function: Any) -> Iterator[str]:
    """Members of what a function or property returns, if its class has no public name, as in
    `ClusterClient.open_session -> lock(1: name)`."""
    function = inspect.unwrap(getattr(function, "fget", function))
    if not inspect.isfunction(function):
        return
    written = str(function.__annotations__.get("return", ""))
    for found in _classes_in(written, function.__module__):
        for member, value in _members(found).items():
            if not member.startswith("_"):
                yield f"{prefix} -> {member}"
                if inspect.isfunction(value):
                    yield from _parameters(f"{prefix} -> {member}", value)


def _classes_in(annotation: str, module: str) -> Iterator[type]:
    for name in re.findall(r"\b[A-Z]\w+", annotation):
        found = getattr(sys.modules[module], name, None)
        if found is None and name in _imports(module):  # It is imported only for type checkers.
            found = getattr(importlib.import_module(_imports(module)[name]), name, None)
        is_ours = inspect.isclass(found) and found.__module__.startswith("grampus.")
        if is_ours and all(found is not named for _, _, named in _named()):
            yield found


@cache
def _imports(module: str) -> dict[str, str]:
    nodes = ast.walk(ast.parse(inspect.getsource(sys.modules[module])))
    imports = (node for node in nodes if isinstance(node, ast.ImportFrom))
    return {each.name: node.module for node in imports for each in node.names}


def _members(found: type) -> dict[str, Any]:
    """Members of a class, with those that it inherits from other classes of Grampus."""
    owners = [each for each in found.__mro__ if each.__module__.startswith("grampus.")]
    return {name: value for each in reversed(owners) for name, value in vars(each).items()}


def _parameters(prefix: str, found: Any) -> Iterator[str]:
    place = 0
    for parameter in inspect.signature(found).parameters.values():
        if parameter.name == "self":
            continue
        if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
            yield f"{prefix}({parameter})"
            continue
        if parameter.kind is not parameter.KEYWORD_ONLY:
            place += 1
            yield f"{prefix}({place}: {parameter.name})"
        if parameter.kind is not parameter.POSITIONAL_ONLY:
            yield f"{prefix}({parameter.name}=)"
        if parameter.default is parameter.empty:
            yield f"{prefix} needs {parameter.name}"


if __name__ == "__main__":
    print("\n".join(python_lines()))
