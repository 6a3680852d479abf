"""Checks the names of a declaration's options. Python would only report the first unknown one."""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Any, TypeVar, cast

F = TypeVar("F", bound=Callable[..., Any])


class UnknownOptions(TypeError):
    """A call has options that don't exist. The message names them all, and the allowed ones."""


def checks_options(declaration: F) -> F:
    """Makes a function or class without `**kwargs` raise UnknownOptions."""
    target: Any = declaration
    function = target.__init__ if isinstance(declaration, type) else target
    code = function.__code__
    names = code.co_varnames[code.co_posonlyargcount : code.co_argcount + code.co_kwonlyargcount]
    known = frozenset(names) - {"self"}

    @functools.wraps(function)
    def checked(*args: Any, **options: Any) -> Any:
        if not known.issuperset(options):
            from grampus.sdk.tracing.option_advice import describe_unknown

            unknown = [name for name in options if name not in known]
            raise UnknownOptions(describe_unknown(target.__name__, unknown, sorted(known)))
        return function(*args, **options)

    if function is target:
        return cast("F", checked)
    target.__init__ = checked
    return declaration
