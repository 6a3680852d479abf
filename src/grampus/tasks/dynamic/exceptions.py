"""Carries a task's exception to the workflow function, with its class, text and attributes.

Stored pickles name `rebuild`, so it must keep its name and this module.
"""

from __future__ import annotations

import base64
import pickle
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from grampus.tasks.failure import as_utf8, text_of
from grampus.tasks.masking.masks import Masks
from grampus.tasks.user_traceback import user_traceback

#: Limits on the pickle, and on each text. Together they fit into a partial output.
_MAX_BYTES, _MAX_TEXT = 512 * 1024, 8_000
_MAX_CAUSES = 4
#: Attributes that built-in exceptions keep outside their `__dict__`.
_BUILT_IN = ("errno", "strerror", "filename", "filename2", "name")


def describe_exception(error: Exception, secrets: Mapping[str, str]) -> dict[str, str]:
    """Returns a JSON object for `restore_exception`, without the values of `secrets`."""
    masks = Masks(secrets)
    packer, chain = _Packer(masks), [error]
    while isinstance(cause := chain[-1].__cause__, Exception) and len(chain) <= _MAX_CAUSES:
        chain.append(cause)
    pickled, *causes = (
        base64.b64encode(pickle.dumps(packer.pack(each), protocol=5)).decode() for each in chain
    )
    traceback = masks.mask_text(as_utf8(user_traceback(error)))[-_MAX_TEXT:]
    return {"exception": pickled, "causes": " ".join(causes), "traceback": traceback}


def restore_exception(description: Mapping[str, str], call: str) -> Exception:
    """Unpickles, so only the process of a task may call it."""
    error: Exception = pickle.loads(base64.b64decode(description["exception"]))
    last = error
    with suppress(Exception):  # A cause may come from a package that only the task has.
        for pickled in description.get("causes", "").split():
            last.__cause__ = cause = pickle.loads(base64.b64decode(pickled))
            last = cause
    with suppress(AttributeError):  # It may be a frozen dataclass.
        error.add_note(f"\nRaised by {call}:\n{description.get('traceback', '').rstrip()}")
    return error


def rebuild(kind: type[Exception], args: tuple[Any, ...], attributes: dict[str, Any]) -> Exception:
    """Creates an exception without its `__init__`, whose signature often differs from `args`."""
    built_in: Any = next(base for base in kind.__mro__ if base.__module__ == "builtins")
    given = args if issubclass(kind, ExceptionGroup) else ()
    error: Exception = built_in.__new__(kind, *given)
    for name, value in {"args": args, **attributes}.items():
        with suppress(AttributeError):
            object.__setattr__(error, name, value)
    return error


class _Parts:
    def __init__(self, *parts: object) -> None:
        self._parts = parts

    def __reduce__(self) -> tuple[Any, ...]:
        return rebuild, self._parts


class _Packer:
    """Chooses the parts of an exception that can travel."""

    def __init__(self, masks: Masks) -> None:
        self._masks, self._room = masks, _MAX_BYTES

    def pack(self, error: Exception) -> object:
        """Returns something that unpickles as the exception."""
        if not isinstance(error, ExceptionGroup) and self._travels(error):
            return error
        args: tuple[object, ...]
        if isinstance(error, ExceptionGroup):
            args = self._part(error.message), [self.pack(each) for each in error.exceptions]
        else:
            args = tuple(map(self._part, error.args))
        attributes = dict(vars(error))
        for name in _BUILT_IN:
            with suppress(Exception):  # `__getattr__` can raise anything.
                if (value := getattr(error, name)) is not None:
                    attributes[name] = value
        kept = {
            name: self._part(value) if isinstance(value, str) else value
            for name, value in attributes.items()
            if value is not error and (isinstance(value, str) or self._travels(value))
        }
        # A handler can't name a class that was defined inside a function, but it can name a base.
        kinds = (kind for kind in type(error).__mro__ if issubclass(kind, Exception))
        kind = next((kind for kind in kinds if _survives(_Parts(kind, args, {}))), Exception)
        return _Parts(kind, args, dict.fromkeys(attributes) | kept)

    def _part(self, value: object) -> object:
        if self._travels(value):
            return value
        return self._masks.mask_text(as_utf8(text_of(value)))[:_MAX_TEXT]

    def _travels(self, value: object) -> bool:
        data = _survives(value)
        if not data or len(data) > self._room or self._masks.find_secret([data]):
            return False
        self._room -= len(data)
        return True


def _survives(value: object) -> bytes:
    """Returns the pickle of a value, or nothing if it doesn't come back as it was."""
    try:
        data = pickle.dumps(value, protocol=5)
        copy = pickle.loads(data)
    except Exception:
        return b""
    if not isinstance(value, Exception):
        return data
    return data if type(copy) is type(value) and text_of(copy) == text_of(value) else b""
