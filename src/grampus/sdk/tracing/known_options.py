"""Checks the names of a declaration's options. Python would only report the first unknown one."""

from __future__ import annotations

import functools
import os
from collections.abc import Callable
from typing import Any, TypeVar, cast

from grampus.domain.definition.workflow_module import WORKFLOW_MODULE

F = TypeVar("F", bound=Callable[..., Any])


class UnknownOptions(TypeError):
    """A call has options that don't exist. The message names them all, and the allowed ones."""


def is_in_task() -> bool:
    """Returns True in the processes with which a worker runs published code."""
    return "GRAMPUS_TASK" in os.environ or WORKFLOW_MODULE in os.environ


def checks_options(declaration: F) -> F:
    """Makes a function or class without `**kwargs` raise UnknownOptions."""
    target: Any = declaration
    function = target.__init__ if isinstance(declaration, type) else target
    code = function.__code__
    names = code.co_varnames[code.co_posonlyargcount : code.co_argcount + code.co_kwonlyargcount]
    known = frozenset(names) - {"self"}

    @functools.wraps(function)
    def checked(*args: Any, **options: Any) -> Any:
        if "data_rules" in options and is_in_task():
            del options["data_rules"]  # Published files may have it, and each task imports them.
        if not known.issuperset(options):
            from grampus.sdk.tracing.option_advice import describe_unknown

            unknown = [name for name in options if name not in known]
            raise UnknownOptions(describe_unknown(target.__name__, unknown, sorted(known)))
        return function(*args, **options)

    if function is target:
        return cast("F", checked)
    target.__init__ = checked
    return declaration
