"""Renders templates, which are texts with references such as `{{ params.day }}`.

The author's text is trusted, the values are not. In a shell command each value is quoted for its
position, unless the author writes `| raw`. This module resolves plain references. All other
templates are passed to `jinja`, which is imported only then.

A scope is `{"params": {...}, "tasks": {name: {"output": value}}, "tick": tick_scope(...), "run":
{"id", "workflow", "version"}}`, with `secrets` and `connections` if the task uses some.
"""

from __future__ import annotations

import datetime
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import lru_cache
from typing import Any

from grampus.domain.templates.ended_task import EndedTask
from grampus.domain.templates.marks import SINGLE_BRACES, Insertion, Parts, Path, parse_simple
from grampus.domain.templates.marks import is_template as is_template
from grampus.domain.templates.moment import Moment, without_moment
from grampus.domain.templates.references import (
    OUTPUT_LIMIT,
    Raw,
    References,
    ReferenceSets,
    TemplateError,
    file_of,
    to_text,
)
from grampus.domain.templates.shell_commands import placeholder
from grampus.domain.templates.shell_quoting import Context, ShellText, UnquotableError, quote
from grampus.domain.templates.value_text import field_names

#: Key of a scope in which references reach into any result, as in `tasks.read.output.shape`. That
#: runs the object's code, so only the arguments of Python tasks have it.
OBJECTS = "python objects"
_ESCAPED = re.compile(r"\{\{|\{%|\{#|\{?\r|\{(?=\s*(?:params|tasks|tick|run)\b)")


def is_simple(text: str) -> bool:
    """Returns True if `render_simple` can render `text`, which then needs no Jinja."""
    return parse_simple(text) is not None


def is_expression(text: str) -> bool:
    """Returns True if `text` is one `{{ expression }}`, whose value `evaluate` returns. Raises
    TemplateError if it is invalid."""
    parts = parse_simple(text)
    if parts is None:
        from grampus.domain.templates.expressions import jinja

        return jinja.is_expression(text)
    return len(parts) == 1 and isinstance(parts[0], Insertion)


#: Matches braces with the spaces around them, and braces that are part of a text in an expression.
_BRACES = re.compile(r"\s*(\{\{|\}\})\s*")
_QUOTED_BRACES = re.compile(r"['\"]\{\{|\}\}['\"]")


def with_braces(text: str) -> str | None:
    """Returns the expression that the author of `text` probably intended: `text` may lack braces,
    have the `$` of another system, or have braces only around a part. Returns None if it is not an
    expression."""
    if _QUOTED_BRACES.search(text):
        return None
    inner = _BRACES.sub(" ", text.removeprefix("$")).strip()
    meant = f"{{{{ {inner} }}}}"
    try:
        return meant if is_expression(meant) else None
    except TemplateError:
        return None


@lru_cache(maxsize=256)
def references(text: str) -> References:
    """Returns the references in `text`. Raises TemplateError if it is invalid."""
    parts = parse_simple(text)
    if parts is None:
        from grampus.domain.templates.expressions import jinja

        return jinja.references(text)
    found = ReferenceSets()
    for part in parts:
        if isinstance(part, Insertion):
            try:
                found.add_path(part.path, part.as_file)
            except TemplateError as error:
                raise TemplateError(error.message, part.line) from None
    return found.result()


_NO_REFERENCES = ReferenceSets().result()


def references_in(value: object) -> References:
    """Returns the `references` of all strings in a JSON value, except keys of objects."""
    if value is None or (isinstance(value, str) and not is_template(value)):
        return _NO_REFERENCES
    found = ReferenceSets()
    for text in texts_in(value):
        if is_template(text):
            found.add(references(text))
    return found.result()


def texts_in(value: object) -> Iterator[str]:
    """Yields every string in a JSON value, except keys of objects."""
    todo = [value]
    while todo:
        match todo.pop():
            case str(text):
                yield text
            case dict(items):
                todo.extend(items.values())
            case list(items) | tuple(items):
                todo.extend(items)


def may_contain(value: object, word: str) -> bool:
    """Returns True if a template in a JSON value contains this word, as a name or in another
    role."""
    return any(word in text and is_template(text) for text in texts_in(value))


def check_quoting(text: str) -> None:
    """Raises TemplateError if a value in a shell command cannot be quoted (`shell_quoting`)."""
    parts = parse_simple(text)
    if parts is None:
        from grampus.domain.templates.expressions import jinja

        jinja.check_quoting(text)
    else:
        _for_shell(parts)


def check_raw(text: str) -> None:
    """Raises TemplateError if a value without `| raw` would become part of the SQL text."""
    parts = parse_simple(text)
    if parts is None:
        from grampus.domain.templates.expressions import jinja

        lines = jinja.unmarked_lines(text)
    else:
        lines = [part.line for part in parts if isinstance(part, Insertion) and not part.raw]
    if lines:
        advice = "give it as `params:` and write :name, or add `| raw` if it is trusted"
        raise TemplateError(f"a value must not become SQL text: {advice}", lines[0])


def _for_shell(parts: Parts) -> tuple[Parts, list[Context | None]]:
    """Returns `parts` with the text as the shell must get it, and the quoting context of each
    insertion."""
    shell, done, contexts = ShellText(), list[str | Insertion](), list[Context | None]()
    for part in parts:
        if isinstance(part, str):
            done.append(shell.feed(part))
            continue
        done.append(part)
        if part.raw:
            shell.insert_raw()
            contexts.append(None)
        else:
            try:
                contexts.append(shell.insert())
            except UnquotableError as error:
                raise TemplateError(str(error), part.line) from None
    return tuple(done), contexts


@lru_cache(maxsize=2048)
def _cached_for_shell(text: str) -> tuple[Parts, list[Context | None]]:
    return _for_shell(parse_simple(text) or ())


def render(text: str, scope: Mapping[str, Any], quote: bool) -> str:
    """Returns `text` with its values. With `quote` each one is quoted for /bin/sh, unless `| raw`.

    Text is inserted unchanged, None as nothing, bools as true/false, lists and objects as JSON.
    Raises TemplateError for bad syntax, a missing value, or a result longer than OUTPUT_LIMIT.
    """
    if not is_template(text):
        return text
    if parse_simple(text) is not None:
        return render_simple(text, scope, quote)
    from grampus.domain.templates.expressions import jinja

    return jinja.render(text, scope, quote)


def render_placeholders(command: str, scope: Mapping[str, Any]) -> str:
    """Renders a shell command with a `placeholder` for each value that it would quote."""
    if (parts := parse_simple(command)) is None:
        from grampus.domain.templates.expressions import jinja

        return jinja.render_placeholders(command, scope)
    done = []
    for part in parts:
        if isinstance(part, str):
            done.append(part)
        else:
            value = _resolve(part.path, scope)
            text = to_text(file_of(value) if part.as_file else value)
            done.append(text if part.raw else placeholder(text))
    return "".join(done)


def render_pieces(text: str, scope: Mapping[str, Any]) -> list[str]:
    """Returns what `render` would join: the values as text, and the template's own text as `Raw`.
    A value with `| raw` or `| urlencode` counts as its own text."""
    if (parts := parse_simple(text)) is None:
        from grampus.domain.templates.expressions import jinja

        return jinja.render_pieces(text, scope)
    pieces: list[str] = []
    for part in parts:
        if isinstance(part, Insertion):
            value = _resolve(part.path, scope)
            inserted = to_text(file_of(value) if part.as_file else value)
            pieces.append(Raw(inserted) if part.raw else str.__str__(inserted))
        elif part:
            pieces.append(Raw(part))
    return pieces


def sole_reference(text: str) -> Path | None:
    """Returns the path of the value if `text` inserts one value as text and has nothing else."""
    match [part for part in parse_simple(text) or () if part != ""]:
        case [Insertion() as part] if not part.as_file:
            return part.path
    return None


def render_simple(text: str, scope: Mapping[str, Any], quote: bool) -> str:
    """Renders a simple template like `render`, without Jinja."""
    parts = parse_simple(text)
    if parts is None:
        raise TemplateError("this template has more than plain references")
    contexts: Iterator[Context | None] | None = None
    if quote:
        parts, found = _cached_for_shell(text)
        contexts = iter(found)
    done, size = [], 0
    for part in parts:
        if isinstance(part, str):
            piece = part
        else:
            value = _resolve(part.path, scope)
            piece = to_text(file_of(value) if part.as_file else value)
            context = next(contexts) if contexts is not None else None
            if context is not None:
                piece = _quote(piece, context)
        size += len(piece)
        if size > OUTPUT_LIMIT:
            raise TemplateError(f"the text becomes longer than {OUTPUT_LIMIT} characters")
        done.append(piece)
    return "".join(done)


def _quote(text: str, context: Context) -> str:
    try:
        return quote(text, context)
    except UnquotableError as error:
        raise TemplateError(str(error)) from None


def _resolve(path: Path, scope: Mapping[str, Any]) -> Any:
    value: Any = scope
    for index, step in enumerate(path):
        if isinstance(value, Mapping) and step in value:
            value = value[step]
        elif isinstance(value, list | tuple | str) and isinstance(step, int) and step < len(value):
            value = value[step]
        elif isinstance(step, str) and step in field_names(value):
            value = getattr(value, step)
        elif isinstance(value, EndedTask) and step == "output":
            raise TemplateError(value.describe_missing())
        elif OBJECTS in scope and path[0] == "tasks" and (found := _members(value, step)):
            if len(found) > 1:
                text = f"`{step}` is both a key and an attribute of `{_spell(path[:index])}`"
                raise TemplateError(f"{text}. Pass the whole result, and read it in the task")
            value = found[0]
        else:
            raise TemplateError(f"`{_spell(path[:index]) or 'the scope'}` has no `{step}`")
    return value


def _members(value: Any, step: str | int) -> list[Any]:
    """Returns what `step` can mean for an object: an item, a public attribute, both or neither."""
    found = []
    with suppress(LookupError, TypeError, ValueError):
        found.append(value[step])
    if isinstance(step, str) and not step.startswith("_"):
        if hasattr(type(value) if found else value, step):
            attribute = getattr(value, step)
            if not callable(attribute):
                found.append(attribute)
    return found


def _spell(path: Path) -> str:
    return "".join(
        f"[{step}]" if isinstance(step, int) else f".{step}" if index else step
        for index, step in enumerate(path)
    )


def evaluate(value: Any, scope: Mapping[str, Any]) -> Any:
    """Returns a JSON value with all templates in it resolved, except in keys.

    A string that consists of one `{{ expression }}` becomes the value itself, with its type; any
    other template becomes text. Raises TemplateError.
    """
    match value:
        case str(text):
            if not is_template(text):
                return text
            parts = parse_simple(text)
            if parts is None:
                from grampus.domain.templates.expressions import jinja

                return jinja.evaluate(text, scope)
            if len(parts) == 1 and isinstance(parts[0], Insertion) and not parts[0].as_file:
                return without_moment(_resolve(parts[0].path, scope))
            return render_simple(text, scope, False)
        case dict(items):
            return {key: evaluate(item, scope) for key, item in items.items()}
        case list(items) | tuple(items):
            return [evaluate(item, scope) for item in items]
    return value


def evaluate_parts(text: str, scope: Mapping[str, Any]) -> list[Any]:
    """Returns the pieces of a template without statements: its own text as `Raw`, and the values
    that it inserts. Raises TemplateError."""
    parts = parse_simple(text)
    if parts is None or any(isinstance(part, Insertion) and part.raw for part in parts):
        from grampus.domain.templates.expressions import jinja

        return jinja.evaluate_parts(text, scope)
    return [Raw(part) if isinstance(part, str) else _resolve(part.path, scope) for part in parts]


def escape(text: str) -> str:
    """Returns a template that renders as exactly `text`."""
    if not is_template(text) and not SINGLE_BRACES.search(text):
        return text
    if "endraw" not in text and "\r" not in text:
        return "{% raw %}" + text + "{% endraw %}"
    return _ESCAPED.sub(lambda m: '{{ "' + m[0].replace("\r", "\\r") + '" | raw }}', text)


def tick_scope(
    ms: int, tz: str, start: int | None = None, covered: int | None = None
) -> dict[str, Any]:
    """Returns the fields of `tick` in templates, for the planned time `ms` in the time zone `tz`.
    `start` is `Window.start`. Only a run that has started has `covered`.

    Raises InvalidInput if this machine does not know the time zone."""
    # Imported late, because most warm attempts do not need it.
    from grampus.domain.scalars.time_zone import read_time_zone

    zone = read_time_zone(tz)
    tick = other = Moment.of(datetime.datetime.fromtimestamp(ms / 1000, zone))
    if start is not None:
        other = Moment.of(datetime.datetime.fromtimestamp(start / 1000, zone))
    begin, end = (other, tick) if start is None or start <= ms else (tick, other)
    fields = {**tick.fields(), "start": begin, "end": end}
    if covered is not None:
        fields["covered"] = Moment.of(datetime.datetime.fromtimestamp(covered / 1000, zone))
    return fields
