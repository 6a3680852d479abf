"""Finds a `template()` among the arguments of a call. Nothing would fill it in."""

from __future__ import annotations

import inspect
from collections.abc import Iterator
from itertools import islice

from grampus.sdk.dynamic.current import Given
from grampus.sdk.tracing.constants import values_in
from grampus.sdk.tracing.marked_templates import is_marked, marked_defaults
from grampus.sdk.tracing.target import Target

#: How many values of each argument are looked at. Large ones are data, which nobody has typed.
_MAX_VALUES = 1_000


def templates_in(target: Target, given: Given) -> Iterator[str]:
    args, kwargs = given
    for argument in (*args, *kwargs.values()):
        yield from filter(is_marked, islice(values_in(argument), _MAX_VALUES))
    if not target.workflow and (defaults := marked_defaults(target.function)):
        passed = {*islice(inspect.signature(target.function).parameters, len(args)), *kwargs}
        yield from (text for name, text in defaults.items() if name not in passed)
