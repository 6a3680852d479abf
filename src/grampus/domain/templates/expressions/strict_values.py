"""Filters and tests of strict conditions, which never take a text for a boolean or a number.

What a shell task or a form gives is text, so Jinja's own rules pick the wrong branch without a
word: "false" is true, "10" is less than "9", and `"unknown" | int` is 0. These functions raise an
error that says what to write instead. `strict_conditions` puts them into a template.
"""

from __future__ import annotations

import datetime
import json
import re
from collections.abc import Callable, Iterable
from contextlib import suppress
from itertools import pairwise
from typing import Any

import jinja2
from jinja2 import filters

from grampus.domain.templates.expressions import comparison
from grampus.domain.templates.references import TemplateError

_ORDER = frozenset("> gt greaterthan >= ge < lt lessthan <= le".split())
_DIGIT = re.compile(r"\d")
#: Texts with digits whose alphabetical order is their real one: 2026-12-20, 2026-W51, and 06:30.
_SORTABLE = re.compile(r"\d{4}-(\d\d|W\d\d|Q\d)(?!\d)"), re.compile(r"\d\d:\d\d(?!\d)")
_READS_AS_FALSE = re.compile(r"\s*(false|no|off|[-+]?0+([.,]0*)?)\s*", re.IGNORECASE)
_NUMBER = re.compile(r"\s*[-+]?(\d+([.,]\d*)?|[.,]\d+)\s*")
_UNREADABLE: Any = object()


def _shown(value: Any) -> str:
    text = json.dumps(value, ensure_ascii=False, default=str)
    text = text if len(text) <= 60 else f"{text[:59]}…"
    return f"the text {text}" if isinstance(value, str) else text


def truth(value: Any) -> Any:
    """Returns a value whose truth is about to be tested, unless it is a text."""
    if not isinstance(value, str):
        return value
    advice = "compare it, as in `== 'true'` or `!= ''`"
    if _NUMBER.fullmatch(value):
        advice = "convert it, as in `| int > 0`"
    raise TemplateError(f"{_shown(str(value))} is neither true nor false: {advice}")


def truth_or_presence(value: Any) -> Any:
    """Like `truth`, but a text that nobody would read as false may stand for "is not empty", as in
    `{% if item.region %}--region {{ item.region }}{% endif %}`."""
    return truth(value) if isinstance(value, str) and _READS_AS_FALSE.fullmatch(value) else value


def is_number_text(value: object) -> bool:
    return isinstance(value, str) and "," not in value and bool(_NUMBER.fullmatch(value))


def summand(value: Any) -> Any:
    """Returns a value to calculate with, unless it is a number as text: "10" + "9" is "109"."""
    if isinstance(value, str) and _NUMBER.fullmatch(value):
        advice = "write | int or | float, or join strings with ~"
        raise TemplateError(f"{_shown(value)} is not a number to calculate with: {advice}")
    return value


def _in_order(left: Any, right: Any) -> tuple[Any, Any]:
    """Returns two values in a form whose order is what people expect."""
    if isinstance(left, list | tuple) and isinstance(right, list | tuple):
        for first, second in zip(left, right, strict=False):
            if first != second:  # The first pair that differs decides.
                _in_order(first, second)
                break
    if not isinstance(left, str) or not isinstance(right, str):
        return left, right
    if not _DIGIT.search(left) and not _DIGIT.search(right):
        return left, right
    if not any(form.match(left) and form.match(right) for form in _SORTABLE):
        raise TemplateError(
            f"{_shown(left)} and {_shown(right)} would be ordered letter by letter: write | int or"
            " | float for numbers, and dates as 2026-12-20"
        )
    if min(len(left), len(right)) > len("2026-12-20"):
        with suppress(ValueError):
            first, second = map(datetime.datetime.fromisoformat, (left, right))
            if first.tzinfo and second.tzinfo:
                return first, second
            return first.replace(tzinfo=None), second.replace(tzinfo=None)
    return left, right


def _comparing(name: str) -> Callable[[Any, Any], Any]:
    def test(left: Any, right: Any) -> Any:
        with comparison.strict_types():
            if name != "in":
                left, right = comparison.comparable(left, right)
                for text, other in ((left, right), (right, left)):
                    if isinstance(text, str) and isinstance(other, list | dict):
                        raise TemplateError(f"{_shown(text)} is compared with {_shown(other)}")
            if name in _ORDER:
                left, right = _in_order(left, right)
            return comparison.TESTS[name](left, right)

    return test


def _to_int(value: Any, default: Any = _UNREADABLE, base: int = 10) -> Any:
    return _readable(value, filters.do_int(value, default, base), "int")


def _to_float(value: Any, default: Any = _UNREADABLE) -> Any:
    return _readable(value, filters.do_float(value, default), "float")


def _readable(value: Any, number: Any, name: str) -> Any:
    if number is _UNREADABLE:
        advice = f"to use a default in its place, write | {name}(0)"
        raise TemplateError(f"{_shown(value)} is not a number; {advice}")
    return number


def _ordering(function: Callable[..., Any]) -> Callable[..., Any]:
    """Returns `min`, `max` or `sort` with a check of the texts that it orders."""
    position = 2 if function is filters.do_sort else 1

    @jinja2.pass_environment
    def ordered(environment: Any, values: Iterable[Any], *args: Any, **options: Any) -> Any:
        values = list(values)
        attribute = args[position] if len(args) > position else options.get("attribute")
        for keys in pairwise(map(filters.make_multi_attrgetter(environment, attribute), values)):
            for left, right in zip(*keys, strict=True):
                _in_order(left, right)
        return function(environment, values, *args, **options)

    return ordered


#: By the name that they replace.
FILTERS: dict[str, Callable[..., Any]] = {
    "int": _to_int,
    "float": _to_float,
    "min": _ordering(filters.do_min),
    "max": _ordering(filters.do_max),
    "sort": _ordering(filters.do_sort),
}
TESTS: dict[str, Callable[..., Any]] = {
    **{name: _comparing(name) for name in comparison.TESTS},
    "true": lambda value: truth(value) is True,
    "false": lambda value: truth(value) is False,
    "sameas": lambda value, other: (truth(value) if type(other) is bool else value) is other,
}
#: Checks of a value, which are both filters and tests.
CHECKS: dict[str, Callable[[Any], Any]] = {
    "truth": truth,
    "truth or presence": truth_or_presence,
    "summand": summand,
}
