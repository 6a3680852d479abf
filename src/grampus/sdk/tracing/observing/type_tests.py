"""Answers `is` and `isinstance` for placeholders: now if a param's type settles it, else in the
run."""

from __future__ import annotations

import enum
import types
import typing
from typing import Any

from grampus.sdk.tracing.refs import Computed, ParamRef, Reference, TypeTest, apply, trace_of
from grampus.tasks.signatures.annotations import UNIONS, parts
from grampus.tasks.signatures.arguments import converter
from grampus.tasks.signatures.model_classes import is_model


def is_same(value: Reference, other: object) -> Any:
    if value is other or type(other) is object:  # No run can produce a sentinel.
        return value is other
    if other is not None and not isinstance(other, bool | enum.Enum):
        trace_of(value).refuse("`is` sees a placeholder here, not its value. Compare with `==`")
        return False
    classes = _classes(value._hint)
    if classes and type(other) not in classes:
        trace_of(value).settled_tests.add(value._root)
        return False
    return _test(value, apply(value, "is_", value, other), False)


def is_instance(value: Reference, wanted: Any) -> Any:
    options = wanted if isinstance(wanted, tuple) else typing.get_args(wanted) or (wanted,)
    if any(isinstance(each, type) and issubclass(each, Reference) for each in options):
        return isinstance(value, wanted)
    answers = {issubclass(kind, wanted) for kind in _classes(value._hint)}
    models = tuple(filter(is_model, _classes(value._hint)))
    if any(isinstance(each, type) and issubclass(each, models) for each in options):
        answers.add(True)  # A calling workflow can pass a subclass.
    if len(answers) == 1:
        trace_of(value).settled_tests.add(value._root)
        return answers.pop()
    return _test(value, apply(value, "isinstance", value, wanted), isinstance(value, wanted))


def _test(value: Reference, test: Reference, answer: bool) -> Reference:
    """A test of a task's result, as in `if previous is not None`, has its own advice. `answer` lets
    the trace go on after that error."""
    if isinstance(value, ParamRef | Computed) or not isinstance(test, Computed):
        return test
    return TypeTest(test, answer)


def _classes(hint: Any) -> list[type]:
    """Returns the classes that a param with this annotation can have, or [] if it can have any."""
    kind, inner = parts(hint)
    if kind is typing.Literal:
        return [type(each) for each in inner]
    if kind in UNIONS:
        members = [_classes(each) for each in inner]
        return [each for member in members for each in member] if all(members) else []
    is_concrete = converter(kind) is not None and kind.__module__ != "collections.abc"
    return [kind] if is_concrete or kind in (str, int, bool, list, dict, types.NoneType) else []
