"""Derives a cache key from what an attempt is given, and explains how two keys differ."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator, Mapping
from typing import Any

import msgspec

from grampus.domain.cache.entries import MAX_KEY_PARTS, MAX_PART_NAME, KeyParts
from grampus.domain.definition.project_lines import is_itself, project_line
from grampus.domain.graph import templated_fields
from grampus.domain.task_options import PLAIN_TASK
from grampus.domain.templates.template import is_simple, is_template, texts_in
from grampus.domain.workflow import Python, Task

#: Options that can't change a result. All others count, so a new option is safe by default.
_NEUTRAL = (
    "after", "retry", "timeout", "lease", "priority", "max_lost", "grace", "description",
    "task_group", "reuse",
)  # fmt: skip
_PACKAGE = re.compile(r"\w[\w.-]{0,80}")
_BRACES = re.compile(r"\{\{.*?\}\}", re.DOTALL)
_REFERENCE = re.compile(r"(?<![\w.])(params|tick|run)\b(?:\.(\w+))?")


def digest(value: object, salt: bytes = b"") -> str:
    """Returns a digest of anything that can be encoded as JSON."""
    return hashlib.blake2b(msgspec.json.encode(value), key=salt, digest_size=16).hexdigest()


def definition_of(task: Task) -> Task:
    """Returns the part of a task's definition that its result can depend on, except `requires`."""
    neutral = {name: getattr(PLAIN_TASK, name) for name in _NEUTRAL}
    if isinstance(action := task.action, Python) and action.computed:
        trees = {name: _without_places(action.args.get(name)) for name in action.computed}
        action = msgspec.structs.replace(action, args=action.args | trees)
    return msgspec.structs.replace(
        task, action=action, cache=task.cache is True, requires=(), **neutral
    )


def _without_places(tree: object) -> object:
    """Returns a recorded expression without its line numbers, which only errors use."""
    match tree:
        case ["at", _, inner]:
            return _without_places(inner)
        case [operation, *operands] if operation != "value":
            return [operation, *map(_without_places, operands)]
    return tree


def requirement_parts(task: Task, room: int) -> dict[str, object]:
    """Returns the key's parts for `requires`. The last one covers all of it. The others, as many as
    there is `room` for, let an explanation name the package.

    A project's digest changes with any of its files, so it is left out. The worker compares the
    installed packages and the sources that the task has read."""
    lines = [
        line.partition("#")[0] if is_itself(line) or project_line(line) else line
        for line in task.requires
    ]
    named = [(f"the package {name[0]}", line) for line in lines if (name := _PACKAGE.match(line))]
    return {**dict(named[: max(room - 1, 0)]), "its requirements": lines} if lines else {}


def referenced_values(task: Task, scope: Mapping[str, Mapping[str, Any]]) -> dict[str, object]:
    """Returns the values of `params`, `tick` and `run` that the templates of `task` may use. Unless
    a reference plainly names one field, all fields count."""
    found: dict[str, object] = {}
    for expression in _expressions(task):
        for root, field in _REFERENCE.findall(expression):
            if field in scope[root]:
                found[f"{root}.{field}"] = scope[root][field]
            else:
                found[f"the {root}"] = scope[root]
    return found


def _expressions(task: Task) -> Iterator[str]:
    for part in templated_fields(task):
        for text in filter(is_template, texts_in(part.value)):
            yield from _BRACES.findall(text) if is_simple(text) else [text]


def key_parts(values: Mapping[str, object], salt: bytes) -> KeyParts:
    """Returns a digest for each value. Those that exceed the limits share one."""
    parts, others = dict[str, str](), dict[str, object]()
    for name, value in values.items():
        if len(parts) < MAX_KEY_PARTS - 1 and len(name) <= MAX_PART_NAME:
            parts[name] = digest(value, salt)
        else:
            others[name] = value
    if others:
        parts["one of its inputs"] = digest(others, salt)
    return parts


def key_of(parts: KeyParts) -> str:
    return digest(sorted(parts.items()))


def first_difference(before: Mapping[str, str], now: Mapping[str, str]) -> str:
    """Returns a text such as "params.day changed", or "" if both are equal."""
    changed = (name for name in (*now, *before) if before.get(name) != now.get(name))
    return next((f"{name} changed" for name in changed), "")
