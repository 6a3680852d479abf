"""Checks templates of schedules. It is imported only for schedules with templates."""

from __future__ import annotations

from collections.abc import Iterator

from jinja2 import nodes

from grampus.domain.scalars.suggestions import did_you_mean
from grampus.domain.templates.covered import COVERED, COVERED_ADVICE
from grampus.domain.templates.expressions import expression_checks
from grampus.domain.templates.expressions.jinja import error_at, parse, path_of
from grampus.domain.templates.references import TICK_FIELDS


def check(text: str, known: frozenset[str]) -> None:
    """Raises TemplateError unless `text` is valid, has no statements, and uses only the names in
    `known`."""
    tree = parse(text)
    for statement in tree.find_all((nodes.For, nodes.If)):
        kind = type(statement).__name__.lower()
        raise error_at(f"{{% {kind} %}} cannot be used here: write an expression", statement)
    for name in tree.find_all(nodes.Name):
        if name.name not in known:
            hint = did_you_mean(name.name, known)
            here = "here is `tick`"
            if "event" in known:
                here = "here are `event` and `tick`, and `headers` and `query` of a hook"
            text = f"unknown name `{name.name}`{hint}: {here}"
            raise error_at(text, name)
    for field in tree.find_all(nodes.Getattr):
        of_tick = isinstance(field.node, nodes.Name) and field.node.name == "tick"
        if of_tick and field.attr == COVERED:
            raise error_at(COVERED_ADVICE, field)
        if of_tick and field.attr not in TICK_FIELDS:
            hint = did_you_mean(field.attr, TICK_FIELDS)
            raise error_at(f"`tick` has no `{field.attr}`{hint}", field)
    expression_checks.check(text)


def paths_in(text: str) -> Iterator[tuple[str | int, ...]]:
    """Yields the names and fields that `text` uses: for `event.a[0]` also `event.a` and `event`."""
    for node in parse(text).find_all((nodes.Name, nodes.Getattr, nodes.Getitem)):
        if (path := path_of(node)) is not None:
            yield path


def is_single(text: str) -> bool:
    """Returns True if `text` is one expression without text around it."""
    body = parse(text).body
    if len(body) != 1 or not isinstance(body[0], nodes.Output) or len(body[0].nodes) != 1:
        return False
    return not isinstance(body[0].nodes[0], nodes.TemplateData) and text.startswith("{{")
