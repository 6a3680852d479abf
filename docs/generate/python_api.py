"""The Python reference: signatures and docstrings of the public names."""

from __future__ import annotations

import inspect
import re
import textwrap
from collections.abc import Iterator
from functools import cached_property
from typing import Any

import grampus
from grampus.sdk.coordination.members import Members
from grampus.sdk.coordination.registration import Registration
from grampus.sdk.coordination.write_queue import WriteQueue
from grampus.sdk.declare import TaskFunction
from grampus.sdk.flow import WorkflowFunction
from grampus.sdk.http.subscriptions import Subscription
from grampus.sdk.sessions import Lock, Session

#: The names of `grampus` by section. Any other public name is listed under the last one.
_SECTIONS = {
    "Workflows and tasks": "workflow task Retry Deadline Notify at_publish",
    "Task types": "shell http sql notebook score wait sleep approve start",
    "Dependencies": "either failed ended state default",
    "Schedules": "cron every after on_event template",
    "Dynamic workflows": "Future now TaskFailed Cancelled",
    "Services": "service model_service",
    "Errors": "GrampusError InvalidInput",
    "Inside a task": "context Context NotYet",
}
#: The classes of what the decorators return.
_DECORATED = {"workflow": WorkflowFunction, "task": TaskFunction}
#: A paragraph line that describes arguments, such as "`start`, `end`: the first and ...".
_ARGUMENT = re.compile(r"`\w+`(?:, +`\w+`)*(?::|,$)")
#: The lines that most task types share. Their section begins with them instead.
_NAME = re.compile(r'\n`name`: defaults to "(\w+)", then "\1_2", and so on\.')
_OPTIONS = re.compile(
    r"\n`options`: the options of `TaskFunction.options` except `python`, plus `map`: a list to run"
    r" the\s+task over. Templates see the current element as `{{ item }}`\.( ?)"
)
_INTRODUCTIONS = {
    "Task types": "Unless a type says otherwise, `options` can be anything that"
    " `TaskFunction.options` takes, except `python`.\nYou can also pass `map`, a list to run the"
    " task over. Templates see the current element as `{{ item }}`.\n"
    '`name` defaults to the name of the type: "shell", then "shell_2", and so on.'
}
#: The whole docstring of a method that only differs from another in being awaited.
_AWAITED = re.compile(r"Like `(\w+)`, for asyncio\.")


def lines() -> Iterator[str]:
    yield "# Python API reference\n"
    yield "Import these names from `grampus`. For an introduction, see"
    yield "[Writing workflows](../workflows/basics.md)."
    sections = {title: names.split() for title, names in _SECTIONS.items()}
    listed = {"Client", "models"}.union(*sections.values())
    sections["Inside a task"] += sorted(set(grampus.__all__) - listed)
    for title, names in sections.items():
        yield f"\n## {title}"
        yield from _markdown(_INTRODUCTIONS.get(title, ""))
        for name in names:
            yield from _entry(name, getattr(grampus, name))
            if name in _DECORATED:
                yield from _methods(_DECORATED[name].__name__, _DECORATED[name])
    yield "\n## Models"
    for name in grampus.models.__all__:
        yield from _entry(f"models.{name}", getattr(grampus.models, name))
    yield "\n## Client"
    yield from _client()


def _client() -> Iterator[str]:
    yield from _text("Client", grampus.Client)
    yield from _methods("Client", grampus.Client)
    seen: dict[str, str] = {}
    with grampus.Client("http://127.0.0.1:9", token="unused") as client:
        for name in dir(client):
            declared = getattr(grampus.Client, name, None)
            is_part = declared is None or isinstance(declared, (property, cached_property))
            if is_part and not name.startswith("_"):
                part = type(getattr(client, name))
                if part.__module__.startswith("grampus."):
                    yield f"\n## Client.{name}"
                    yield from _markdown(inspect.getdoc(part) or "")
                    yield from _methods(f"Client.{name}", part, seen)
        examples = {x for x in _methods("", type(client.kv)) if x.startswith("```python")}
    yield "\n## What the recipes return"
    for kind in (Registration, Members, Lock, Session, WriteQueue, Subscription):
        yield f"\n### {kind.__name__}"
        # The method that returns it has the same example.
        yield from (x for x in _markdown(inspect.getdoc(kind) or "") if x not in examples)
        for name, field in vars(kind).items():
            if isinstance(field, property):
                yield from _markdown(f"`{name}`: {' '.join((field.__doc__ or '').split())}")
        yield from _methods(kind.__name__, kind)


def _methods(prefix: str, kind: type, seen: dict[str, str] | None = None) -> Iterator[str]:
    """`seen` maps each text to its first method, to which others with that text refer."""
    seen = {} if seen is None else seen
    methods = inspect.getmembers(kind, inspect.isfunction)
    described = {name: each for name, each in methods if not name.startswith("_") and each.__doc__}
    awaited = {m[1]: name for name, x in described.items() if (m := _AWAITED.fullmatch(x.__doc__))}
    for name, method in described.items():
        path = f"{prefix}.{name}"
        if (first := seen.setdefault("".join(_text(name, method)), path)) != path:
            yield f"\n### `{path}`\nWorks like [`{first}`](#{first.lower().replace('.', '')})."
        elif name not in awaited.values():
            yield from _entry(path, method)
        if name in awaited:
            yield f"\nWith asyncio, use `{awaited[name]}`."


def _entry(name: str, value: Any) -> Iterator[str]:
    yield f"\n### `{name}`"
    yield from _text(name.rpartition(".")[2], value)


def _text(name: str, value: Any) -> Iterator[str]:
    if not (inspect.isclass(value) and issubclass(value, BaseException)):
        yield f"```text\n{_signature(name, value)}\n```"
    docstring = _NAME.sub("", inspect.getdoc(value) or "")
    yield from _markdown(_OPTIONS.sub(lambda found: found[1] and "\n`options`: ", docstring))


def _signature(name: str, value: Any) -> str:
    """Returns the call with its defaults and its result. Types of arguments would only crowd it."""
    signature = inspect.signature(value)
    parameters = [
        each.replace(annotation=each.empty, default=each.default if _is_plain(each) else ...)
        for each in signature.parameters.values()
        if each.name != "self"
    ]
    text = name + str(inspect.Signature(parameters)).replace("Ellipsis", "...")
    if isinstance(result := signature.return_annotation, str) and result not in ("None", "Any"):
        text += f" -> {result.replace('builtins.', '')}"
    return textwrap.fill(text, 92, subsequent_indent="    ", break_long_words=False)


def _is_plain(parameter: inspect.Parameter) -> bool:
    default = parameter.default
    return default in (parameter.empty, None, ()) or type(default) in (bool, int, float, str)


def _markdown(docstring: str) -> Iterator[str]:
    """Yields a docstring as Markdown: indented paragraphs as code, arguments as a list."""
    for part in re.split(r"((?:(?<=\n\n) {4}.*\n?(?:(?: {4}.*)?\n)*)+)", docstring + "\n"):
        if part.startswith("    "):
            yield f"```python\n{textwrap.dedent(part).strip()}\n```"
            continue
        for paragraph in filter(str.strip, part.split("\n\n")):
            yield ""
            for line in paragraph.strip("\n").splitlines():
                yield f"- {line}" if _ARGUMENT.match(line) else re.sub("^ +", "  ", line)
