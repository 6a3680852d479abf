"""Takes exceptions apart and rebuilds them, because their own pickles often lose data or fail.

Stored pickles name `create_exception` and `set_attributes`.
"""

from __future__ import annotations

import io
import pickle
import warnings
from contextlib import suppress
from functools import cache
from types import FunctionType, MemberDescriptorType
from typing import Any

from grampus.errors import GrampusError
from grampus.tasks.failure import text_of
from grampus.tasks.values.value_pickler import ValuePickler

#: An exception that has lost attributes gets these two: the reason for each, and its own text.
LOST, TEXT = "_grampus_lost", "_grampus_text"
_IMMUTABLE_TYPE = 1 << 8


class LostAttribute(GrampusError):
    """This is no AttributeError, which `getattr(error, name, None)` would turn into None."""


def attributes_of(error: BaseException) -> dict[str, Any]:
    """Includes slots, and the fields of built-in exceptions, such as `errno`."""
    found = {}
    for kind in type(error).__mro__:
        for name, member in vars(kind).items():
            if type(member) is not MemberDescriptorType or name.startswith("__"):
                continue
            if kind is BaseExceptionGroup or (kind, name) == (AttributeError, "obj"):
                continue
            with suppress(AttributeError):  # The slot is empty.
                if (value := member.__get__(error)) is not None or kind.__module__ != "builtins":
                    found[name] = value
    return found | vars(error)


def args_of(error: BaseException) -> tuple[Any, ...]:
    if isinstance(error, BaseExceptionGroup):
        return error.message, list(error.exceptions)
    return tuple(vars(BaseException)["args"].__get__(error))


def classes_of(error: BaseException) -> list[type[Any]]:
    """Returns its class and that class's bases, without the one that `_subclass` has added."""
    kinds = (kind for kind in type(error).__mro__ if issubclass(kind, BaseException))
    return [kind for kind in kinds if "_grampus_added" not in vars(kind)]


def is_compiled(error: BaseException) -> bool:
    """Returns True if only its own `__reduce__` can reach its data, as in pydantic's errors."""
    owner = next(kind for kind in type(error).__mro__ if "__reduce__" in vars(kind))
    return owner.__module__ != "builtins" and type(owner.__reduce__) is not FunctionType


def create_exception(kind: Any, args: tuple[Any, ...], has_lost: bool) -> Any:
    """Creates an exception without its `__init__`, whose signature often differs from `args`."""
    if has_lost:
        kind = _guarded(_subclass(kind) if kind.__flags__ & _IMMUTABLE_TYPE else kind)
    built_in: Any = next(base for base in kind.__mro__ if base.__module__ == "builtins")
    error = built_in.__new__(kind, *(args if issubclass(kind, BaseExceptionGroup) else ()))
    vars(BaseException)["args"].__set__(error, args)
    return error


def set_attributes(error: BaseException, attributes: dict[str, Any]) -> None:
    for name, value in attributes.items():
        with suppress(AttributeError):
            object.__setattr__(error, name, value)


@cache
def _subclass(kind: Any) -> type:
    return type(kind.__name__, (kind,), {"__module__": kind.__module__, "_grampus_added": True})


@cache
def _guarded(kind: Any) -> Any:
    """Makes reading a lost attribute an error, even if the class has a default for it. The class is
    changed in place, so that `type(error) is Bad` holds. Its other instances behave as before."""
    read, describe = kind.__getattribute__, kind.__str__
    find: Any = getattr(kind, "__getattr__", None)

    def read_unless_lost(self: object, name: str) -> Any:
        own = read(self, "__dict__")
        if name in own.get(LOST, ()) and name not in own:
            raise LostAttribute(
                f"`{name}` of this {kind.__name__} couldn't leave its task: {own[LOST][name]}."
                " Catch the exception in the task, and return or raise what you need from it"
            )
        return read(self, name)

    def find_unless_lost(self: object, name: str) -> Any:
        """`__getattr__` may need a lost attribute, like that of urllib's HTTPError."""
        try:
            return find(self, name)
        except KeyError as error:
            if name.startswith("__"):
                raise AttributeError(name) from None
            read_unless_lost(self, str(error.args[0]))
            raise

    if find is not None:
        kind.__getattr__ = find_unless_lost
    kind.__getattribute__ = read_unless_lost
    kind.__str__ = lambda self: vars(self).get(TEXT) or describe(self)
    return kind


def reduce_exception(error: BaseException) -> Any:
    """Reduces an exception inside a value. Returns NotImplemented if its own pickle will do."""
    attributes = attributes_of(error)
    if LOST not in attributes:
        data = b"" if is_compiled(error) else _pickle(error)
        if not data or _is_faithful(data, error):
            return NotImplemented
    args = args_of(error)
    named = attributes | {"args": args}
    if lost := {name: "it can't be pickled" for name in named if not _pickle(named[name])}:
        attributes = {name: value for name, value in attributes.items() if name not in lost}
        attributes |= {LOST: attributes.get(LOST, {}) | lost, TEXT: text_of(error)}
    if "args" in lost:
        if isinstance(error, BaseExceptionGroup):
            return NotImplemented  # A group can't exist without its members, so pickling fails.
        args = ()
    parts = classes_of(error)[0], args, LOST in attributes
    return create_exception, parts, attributes, None, None, set_attributes


def _is_faithful(data: bytes, error: BaseException) -> bool:
    def summary(each: BaseException) -> object:
        parts = attributes_of(each) | {"args": args_of(each)}
        return type(each), {name: (type(part), _pickle(part)) for name, part in parts.items()}

    try:
        with warnings.catch_warnings(action="ignore"):  # pandera warns of the loss.
            return summary(pickle.loads(data)) == summary(error)
    except Exception:
        return False


def _pickle(value: object) -> bytes:
    """Returns nothing if the value can't be pickled."""
    try:
        ValuePickler(file := io.BytesIO(), protocol=5).dump(value)
    except Exception:
        return b""
    return file.getvalue()
