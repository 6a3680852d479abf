"""Rendered inputs: what the templates of an attempt became, as texts that any viewer may see.

An attempt that renders them in its own process records them in its metrics stream. The others are
the quickest tasks, which shouldn't pay for a file, so a server renders theirs again when asked.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any

import msgspec
from msgspec import Struct

from grampus.domain.graph import Templated, templated_fields
from grampus.domain.secrets.named_values import is_secret
from grampus.domain.secrets.url_passwords import hide_passwords
from grampus.domain.templates.references import WARN
from grampus.domain.templates.template import evaluate, is_simple, is_template, render, texts_in
from grampus.domain.tracking.metric_lines import RENDERED_FIELD
from grampus.domain.workflow import Python, Task

HIDDEN = "***"
#: In characters, for one field and for all fields of an attempt.
FIELD_LIMIT, TOTAL_LIMIT = 16_384, 65_536
MAX_FIELDS = 200


class RenderedInput(Struct, frozen=True):
    #: Such as `shell`, `env.MODE`, or a template field of an Airflow operator.
    field: str
    #: Other values than texts are JSON. None if it can't be rendered.
    text: str | None
    #: The number of characters that are missing at the end.
    cut: int = 0


def render_inputs(
    task: Task, scope: Mapping[str, Any], *, only_simple: bool = False
) -> list[RenderedInput]:
    """`scope` must have `HIDDEN` for each secret, so that no filter can reveal one. With
    `only_simple`, nothing but plain references is evaluated."""
    scope = {**scope, WARN: lambda text: None}
    return within_limits({x.field: _text(x, scope, only_simple) for x in _shown_fields(task)})


def has_templates(task: Task) -> bool:
    return any(is_template(text) for part in _shown_fields(task) for text in texts_in(part.value))


def _shown_fields(task: Task) -> Iterator[Templated]:
    """The action is shown in full, and its settings only if they have templates."""
    computed = task.action.computed if isinstance(task.action, Python) else ()
    left_out = {"when", "map", *(f"python.args.{name}" for name in computed)}
    for part in templated_fields(task):
        if part.field.startswith(("reads.", "writes.")):
            continue  # The leader renders partitions, by other rules.
        is_setting = part.field == "cwd" or part.field.startswith("env.")
        if part.value is not None and part.field not in left_out:
            if not is_setting or is_template(part.value):
                yield part


def _text(part: Templated, scope: Mapping[str, Any], only_simple: bool) -> str | None:
    if only_simple and not all(map(is_simple, texts_in(part.value))):
        return None
    if isinstance(part.value, str) and is_secret(part.field.rpartition(".")[2], part.value):
        return HIDDEN
    try:
        if part.kind == "value":
            return as_text(evaluate(part.value, scope))
        return as_text(render(part.value, scope, quote=part.kind == "shell"))
    except Exception:  # The attempt reports it. Pickled inputs can raise anything.
        return None


def as_text(value: Any) -> str:
    if not isinstance(value, str):
        value = json.dumps(value, indent=2, ensure_ascii=False, default=str)
    return str(hide_passwords(value.encode(errors="replace").decode()))


def within_limits(texts: Mapping[str, str | None]) -> list[RenderedInput]:
    found, room = [], TOTAL_LIMIT
    for field, text in list(texts.items())[:MAX_FIELDS]:
        kept = text and text[: min(room, FIELD_LIMIT)]
        room -= len(kept or "")
        found.append(RenderedInput(field[:200], kept, len(text or "") - len(kept or "")))
    return found


def to_line(inputs: list[RenderedInput]) -> bytes:
    return msgspec.json.encode({RENDERED_FIELD: inputs}) + b"\n"


def read_lines(text: str) -> list[RenderedInput] | None:
    """Returns the last record in a metrics stream, or None."""
    for line in reversed(text.split("\n")):
        try:
            return msgspec.json.decode(line, type=dict[str, list[RenderedInput]])[RENDERED_FIELD]
        except (msgspec.DecodeError, KeyError):
            continue
    return None
