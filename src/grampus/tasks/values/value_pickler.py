"""The base of every pickler for results, arguments and exceptions.

What pickle can carry gets pickle's own bytes, so cloudpickle is only imported when it is needed.
"""

from __future__ import annotations

import pickle
import sys
from collections import OrderedDict
from types import FunctionType, MappingProxyType, ModuleType, SimpleNamespace
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from grampus.tasks.values.local_code import LocalCode

_VIEWS = (
    type(view)
    for mapping in (dict[str, str](), OrderedDict[str, str]())
    for view in (mapping.keys(), mapping.values(), mapping.items())
)
_NEED_CLOUDPICKLE = frozenset({ModuleType, MappingProxyType, *_VIEWS})
#: A file for pickles that are only written to see what happens.
NOWHERE = SimpleNamespace(write=id)


class ValuePickler(pickle.Pickler):
    _local_code: LocalCode | None = None
    _identifies_classes = True

    def reducer_override(self, value: Any) -> Any:
        kind = type(value)
        if kind is FunctionType:
            return NotImplemented if _is_importable(value) else self._code().reduce_function(value)
        if issubclass(kind, type):
            if value.__module__ == "pathlib._local":  # Only Python 3.13 has paths there.
                from pkgutil import resolve_name

                return resolve_name, (f"pathlib:{value.__qualname__}",)
            return NotImplemented if _is_importable(value) else self._code().reduce_class(value)
        if self._local_code is not None or kind in _NEED_CLOUDPICKLE:
            return self._code().reduce_other(value)
        return NotImplemented

    def _code(self) -> LocalCode:
        if self._local_code is None:
            from grampus.tasks.values.local_code import LocalCode

            self._local_code = LocalCode(_digest_of if self._identifies_classes else None)
        return self._local_code


def _is_importable(value: Any) -> bool:
    if getattr(sys.modules.get(value.__module__), value.__qualname__, None) is value:
        return True
    try:
        pickle.dumps(value, protocol=5)
    except Exception:
        return False
    return True


def _digest_of(kind: type) -> str:
    import hashlib

    digest = hashlib.sha256()
    file = SimpleNamespace(write=lambda data: digest.update(pickle.PickleBuffer(data).raw()))
    pickler = ValuePickler(file, protocol=5)
    pickler._identifies_classes = False
    pickler.dump(kind)
    return digest.hexdigest()[:32]
