"""Pickles lambdas, closures and local classes with cloudpickle, as the same bytes in any process.

cloudpickle alone would write the attempt's folder and a random ID for each class, which would break
replays and the cache. Stored pickles name `restore_code`, `restore_class` and `fill_class`.
"""

from __future__ import annotations

import io
import marshal
import os
import sys
import sysconfig
from collections.abc import Callable
from types import CodeType, FunctionType
from typing import Any
from weakref import WeakKeyDictionary, WeakSet, WeakValueDictionary

import cloudpickle

from grampus.tasks.cache.hints import WATCHED, hint
from grampus.tasks.callables import find
from grampus.tasks.failure import TaskFailure

_PYTHON = "{}.{}".format(*sys.version_info)
#: The classes that this process has sent or received, so that one which comes back is the same.
_classes = WeakValueDictionary[str, type]()
#: Those that it has received. Its own are hashed each time, because their closures can change.
_digests = WeakKeyDictionary[type, str]()
_unfilled = WeakSet[type]()


class LocalCode:
    """Reduces the code in one pickle."""

    def __init__(self, digest_of: Callable[[type], str] | None) -> None:
        """`digest_of` hashes a class. It is None for the pickle that is being hashed."""
        self._cloud, self._digest_of = cloudpickle.CloudPickler(io.BytesIO()), digest_of

    def reduce_function(self, function: FunctionType) -> Any:
        reduced = self._cloud.reducer_override(function)
        for namespace in self._cloud.globals_ref.values():
            namespace.pop("__file__", None)
            namespace.pop("__path__", None)
        return reduced

    def reduce_class(self, kind: type) -> Any:
        reduced = self._cloud.reducer_override(kind)
        if reduced is NotImplemented or len(reduced) == 2:
            return reduced  # It is built in.
        if name := _other_name(kind):
            return find, (name,)
        create, (*arguments, _random_id, extra), state, _, _, fill = reduced
        digest = ""
        if self._digest_of is not None:
            digest = _digests.get(kind) or self._digest_of(kind)
            _classes[digest] = kind
        skeleton = digest, create, (*arguments, None, extra)
        return restore_class, skeleton, (fill, state), None, None, fill_class

    def reduce_other(self, value: object) -> Any:
        """Reduces what functions and classes consist of, such as cells and properties."""
        if type(value) is CodeType:
            # Later versions of marshal's format depend on reference counts.
            return restore_code, (_PYTHON, marshal.dumps(_without_folder(value), 2))
        reduce = self._cloud.dispatch_table.get(type(value))
        # cloudpickle would silently replace these with a StringIO and with bytes.
        if reduce is None or type(value) in (io.TextIOWrapper, memoryview):
            return NotImplemented
        return reduce(value)


def _other_name(kind: type) -> str:
    """Finds a class such as `Split = NamedTuple("Data", ...)`, so that `isinstance` still works."""
    libraries = sysconfig.get_path("stdlib"), sysconfig.get_path("purelib")
    for module in (kind.__module__, *sorted(sys.modules.keys() - {"__main__", "__mp_main__"})):
        if type(found := sys.modules.get(module)) is not type(sys):
            continue
        file = vars(found).get("__file__")
        if module == kind.__module__ or (file and not file.startswith(libraries)):
            for name, value in list(vars(found).items()):
                if value is kind:
                    return f"{module}:{name}"
    return ""


def _without_folder(code: CodeType) -> CodeType:
    """Tracebacks still show the lines, because they look for a relative file on `sys.path`."""
    names = (code.co_filename.removeprefix(f"{folder}{os.sep}") for folder in sys.path if folder)
    constants = (_without_folder(c) if type(c) is CodeType else c for c in code.co_consts)
    return code.replace(co_filename=min(names, key=len), co_consts=tuple(constants))


def restore_code(python: str, data: bytes) -> CodeType:
    if python != _PYTHON:  # Its bytecode would crash this interpreter.
        raise TaskFailure(
            f"a value contains a lambda, local function or local class from Python {python}, which"
            f" Python {_PYTHON} can't run. Define it with `def` or `class` at the top level of its"
            " module"
        )
    code: CodeType = marshal.loads(data)
    if WATCHED in os.environ:
        for name in (code.co_qualname.partition(".")[0], *code.co_names):
            hint("unpickled", name)
    return code


def restore_class(digest: str, create: Callable[..., type], arguments: tuple[Any, ...]) -> type:
    kind = _classes.get(digest)
    if kind is None:
        kind = _classes[digest] = create(*arguments)
        _digests[kind] = digest
        _unfilled.add(kind)
    return kind


def fill_class(kind: type, content: tuple[Callable[[type, Any], object], Any]) -> None:
    """Sets the methods and attributes, unless this process already had the class."""
    if kind in _unfilled:
        fill, state = content
        fill(kind, state)
        _unfilled.discard(kind)
