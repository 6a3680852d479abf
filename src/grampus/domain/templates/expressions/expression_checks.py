"""Finds templates that are valid in Jinja but do not do what their author intended.

This module is imported only for texts that need Jinja. Like `brace_checks`, it runs only when a
workflow is declared. So expressions that can never have a value are reported before the first run.
"""

from __future__ import annotations

import inspect
import re
from collections.abc import Callable
from typing import Any

from jinja2 import nodes

from grampus.domain.scalars.suggestions import did_you_mean
from grampus.domain.templates.expressions import date_filters
from grampus.domain.templates.expressions.jinja import error_at, parse, replace_returns, walk_nodes
from grampus.domain.templates.expressions.sandbox import ENVIRONMENT, FILTERS, METHODS, NO_FORMAT
from grampus.domain.templates.references import LITERAL, TemplateError

#: Maximum depth of nested expressions and branches. Python compiles 70 levels of some kinds and 200
#: of others.
_DEPTH_LIMIT = 60
_COUNT = re.compile(r"\{\{\d+(,\d*)?\}\}")
_MINUS = re.compile(r"\{\{-\S")
_DATE_CHECKS: dict[str, Callable[[object], object]] = {
    "shift": date_filters.read_shift,
    "trailing": date_filters.check_step,
    "floor": date_filters.check_unit,
    "strftime": date_filters.check_format,
}
#: The states with which a task can end.
_STATES = ("SUCCEEDED", "SKIPPED", "FAILED", "TIMED_OUT", "CANCELLED", "UPSTREAM_FAILED")
_CALLABLE = frozenset({"cycle", "changed"}.union(*METHODS.values()))


def check(text: str) -> None:
    """Raises TemplateError with the first problem."""
    for node, loops in walk_nodes(parse(text), _DEPTH_LIMIT):
        match node:
            case nodes.Name(name="loop") if not loops:
                raise error_at("`loop` is known inside of {% for %} only", node)
            case nodes.Call():
                _check_call(node)
            case nodes.Mod(left=nodes.Const(value=str())):
                raise error_at(NO_FORMAT, node)
            case nodes.Filter(name=name):
                _check_arguments(node, f"the filter `{name}`", ENVIRONMENT.filters[name])
                _check_named(node)
                _check_date_filter(node)
            case nodes.Test(name=name):
                _check_arguments(node, f"the test `{name}`", ENVIRONMENT.tests[name])
                _check_states(node)
    if "{#" in text or _COUNT.search(text) or _MINUS.search(text):
        _check_marks(text)


def _check_states(node: nodes.Test) -> None:
    """Refuses a comparison with a state that no task can have, because it would always be false:
    `tasks.load.state == 'failed'`."""
    sides = [node.node, *node.args]
    if not any(isinstance(side, nodes.Getattr) and _is_state(side) for side in sides):
        return
    for side in sides:
        for item in side.items if isinstance(side, nodes.List | nodes.Tuple) else [side]:
            if isinstance(item, nodes.Const) and item.value not in _STATES:
                known = ", ".join(_STATES)
                name = str(item.value).upper()
                hint = f" (did you mean `{name}`?)" if name in _STATES else ""
                raise error_at(f"no task ends as {item.value!r}{hint}; it ends as {known}", node)


def _is_state(node: nodes.Getattr) -> bool:
    match node:
        case nodes.Getattr(node=nodes.Getattr(node=nodes.Name(name="tasks")), attr="state"):
            return True
    return False


def _check_call(node: nodes.Call) -> None:
    match node.node:
        case nodes.Name(name="range" | "either" | "zip"):
            return
        case nodes.Getattr(attr=name) if name in _CALLABLE:
            return
        case nodes.Getattr(attr=name):
            advice = f": write `| {name}`, a filter" if name in FILTERS else ""
            raise error_at(f"there is no method `{name}`{advice}", node)
    raise error_at("only methods, range, zip and either can be called", node)


def _check_arguments(node: nodes.Filter | nodes.Test, what: str, function: Any) -> None:
    if node.dyn_args is not None or node.dyn_kwargs is not None:
        return
    function = inspect.unwrap(function)
    if inspect.isbuiltin(function):
        # `len`, `abs` or `callable`. `inspect` reads their signatures with `ast.parse`, which
        # raises SystemError in some versions of Python 3.11 and 3.12 if two threads are in it.
        function = _takes_one_value
    # Counts the value itself, and for some functions an argument that Jinja passes before it.
    count = len(node.args) + (2 if hasattr(function, "jinja_pass_arg") else 1)
    named = {str(pair.key): None for pair in node.kwargs}
    try:
        inspect.signature(function).bind(*[None] * count, **named)
    except TypeError as error:
        raise error_at(f"{what}: {error}", node) from None


def _takes_one_value(obj: object, /) -> None:
    """Has the signature of the built-in functions among the filters and tests."""


def _check_named(node: nodes.Filter) -> None:
    """Checks the names of filters and tests that are arguments. They are the first argument of
    `map`, `select` and `reject`, and the second one of `selectattr` and `rejectattr`."""
    at = int(node.name.endswith("attr"))
    known = {"map": FILTERS}.get(node.name, ENVIRONMENT.tests)
    if node.name not in ("map", "select", "reject", "selectattr", "rejectattr"):
        return
    match node.args[at : at + 1]:
        case [nodes.Const(value=str(name))] if name not in known:
            what = "filter" if node.name == "map" else "test"
            raise error_at(f"there is no {what} `{name}`{did_you_mean(name, known)}", node)


def _check_date_filter(node: nodes.Filter) -> None:
    """Checks the argument of `shift`, `floor` and `strftime`, if it is a text."""
    has_step = node.name == "trailing" and node.kwargs
    check = None if has_step else _DATE_CHECKS.get(node.name)
    match node.args:
        case [nodes.Const(value=value)] if check is not None:
            try:
                check(value)
            except TemplateError as error:
                raise error_at(error.message, node) from None


def _check_marks(text: str) -> None:
    """Refuses comments, the braces of `[0-9]{{4}}`, and the minus of `{{-1}}`, because all of these
    would disappear without a message. Comments are still parsed, because earlier releases accepted
    them."""
    tokens = list(ENVIRONMENT.lex(replace_returns(text)[0]))
    for at, (line, kind, value) in enumerate(tokens):
        if kind == "comment_begin":
            reason = "there are no comments: all between `{#` and `#}` would be removed"
            raise TemplateError(f"{reason}; {LITERAL}", line)
        if value == "{{-" and tokens[at + 1][1] != "whitespace":
            reason = "`{{-` takes away the spaces before it, and is not a minus"
            raise TemplateError(f"{reason}: write `{{{{ -` or `{{{{- `", line)
        if kind == "variable_begin":
            inner = "".join(token[2] for token in tokens[at + 1 : at + 5]).partition("}}")[0]
            if _COUNT.fullmatch(f"{{{{{inner}}}}}"):
                raise TemplateError(f"`{{{{{inner}}}}}` would lose its braces; {LITERAL}", line)
