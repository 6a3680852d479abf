"""Checks `a += b` and the like, which are recorded as `a = a + b`.

The two differ only if Python would change `a` in place, and something else still refers to it.
"""

from __future__ import annotations

import sys
from typing import Any

from grampus.sdk.tracing.recorder import located
from grampus.sdk.tracing.refs import (
    Computed,
    Condition,
    ParamRef,
    Reference,
    Unknown,
    apply,
    tree_of,
)
from grampus.sdk.tracing.trace import Trace
from grampus.tasks.expressions import check_update

#: The result of these operations may be an operand, or a part of one.
_SELECTING = ("getitem", "attribute", "method", "if", "and", "or")


def check_last_update(trace: Trace, symbol: str) -> None:
    """Call it after the assignment, when the target no longer refers to its old value."""
    held, trace.last_operation = trace.last_operation, []
    if not held or not (_has_other_references(held) or _is_part(held[0])):
        return
    old, new = held
    if not isinstance(old, Reference):
        try:
            check_update(old, symbol)
        except TypeError as error:
            trace.on_misuse(str(error))
    elif not isinstance(old, Unknown | Condition) and _may_change(old._hint):
        # Only a run knows the type, so the tasks that use either value check it.
        check = apply(old, "check_update", old, symbol)
        if isinstance(check, Computed) and new._tree:
            old._tree = located(trace, check, "")
            trace.updated_roots.add(old._root)
            # The function's caller refers to every param, so that alone is no second name.
            if not isinstance(old, ParamRef) or old._path:
                new._tree = [new._tree[0], old._tree, *new._tree[2:]]


def _has_other_references(held: list[Any]) -> bool:
    alone = [object()]
    return sys.getrefcount(held[0]) > sys.getrefcount(alone[0])


def _is_part(value: object) -> bool:
    if not isinstance(value, Reference) or value._tree == []:
        return False
    match tree_of(value):
        case ["getitem", ["unpack", *_], _] | ["getitem", _, ["slice", *_]]:
            return False
        case tree:
            return tree[0] in _SELECTING


def _may_change(hint: Any) -> bool:
    if hint in (Any, object) or not isinstance(hint, type):
        return True
    return hasattr(hint, "__iadd__") or hasattr(hint, "__ior__")
