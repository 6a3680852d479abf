"""Replaces the functions in `sources.py` while somebody listens, and puts them back afterward.

Code that has stored a stand-in meanwhile keeps it. Without a listener, it only passes calls on.
"""

from __future__ import annotations

import datetime
import gc
import operator
import sys
from _thread import RLock
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack
from functools import cache, wraps
from importlib.machinery import SourceFileLoader
from types import BuiltinFunctionType, MethodType, ModuleType
from typing import Any, Protocol

from grampus.tasks.effects.sources import EVENTS, FUNCTIONS, NUMPY_RANDOM

_MODULES = ("time", "datetime", "os", "platform", "uuid", "random", "tempfile", NUMPY_RANDOM)
_AUDITED = frozenset((*EVENTS, "import", "exec"))
_DATE_CLASSES = {"date": datetime.date, "datetime": datetime.datetime}
_INHERITED = object()


class Listener(Protocol):
    def on_function(self, path: str, args: Sequence[Any], kwargs: Mapping[str, Any]) -> None: ...
    def on_event(self, event: str, args: Sequence[Any]) -> None: ...
    def importing(self, name: str, file: str) -> AbstractContextManager[None]: ...


_lock = RLock()
_listeners: list[Listener] = []
#: By path: the owner, the name, what the owner had, and what it has now.
_replaced: dict[str, tuple[Any, str, object, object]] = {}


class StandIn:
    """Reports its calls. Like a built-in function, it doesn't become a method in a class."""

    def __init__(self, function: Any, path: str) -> None:
        self.__wrapped__, self._path = function, path
        self.__module__, self.__doc__ = getattr(function, "__module__", ""), function.__doc__

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        for listener in _listeners:
            listener.on_function(self._path, args, kwargs)
        return self.__wrapped__(*args, **kwargs)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.__wrapped__, name)

    def __eq__(self, other: object) -> bool:  # For `os.stat in os.supports_fd`.
        return bool(self.__wrapped__ == original_of(other))

    def __hash__(self) -> int:
        return hash(self.__wrapped__)

    def __repr__(self) -> str:
        return repr(self.__wrapped__)

    def __reduce__(self) -> Any:
        import pkgutil

        if self._path.startswith("datetime."):  # It may be bound to a subclass.
            return operator.getitem, ([self.__wrapped__], 0)
        return pkgutil.resolve_name, (self._path,)


class _ClassMethod:
    def __init__(self, method: Any, path: str) -> None:
        self._method, self._path = method, path

    def __get__(self, instance: object, owner: type | None = None) -> StandIn:
        return StandIn(self._method.__get__(instance, owner), self._path)


#: Python's caches don't own what they find in a class, so these must never be freed.
_class_method = cache(_ClassMethod)


def _method(function: Any, path: str) -> Callable[..., Any]:
    @wraps(function)
    def method(*args: Any, **kwargs: Any) -> Any:
        for listener in _listeners:
            listener.on_function(path, args, kwargs)
        return function(*args, **kwargs)

    return method


def original_of(function: Any) -> Any:
    while type(function) is StandIn:
        function = function.__wrapped__
    return function


def path_of(function: Any) -> str:
    """Returns the path of a function that has a stand-in now, or "". Code that imported the
    function earlier still calls the original."""
    function = original_of(function)
    if not isinstance(function, BuiltinFunctionType | MethodType):
        return ""
    name = getattr(function, "__name__", "")
    for path in (f"{module}.{name}" for module in _MODULES):
        if path in _replaced and original_of(_replaced[path][2]) is function:
            return path
    owner = function.__self__
    if isinstance(owner, type) and issubclass(owner, datetime.date):
        return path if (path := f"datetime.datetime.{name}") in FUNCTIONS else ""
    return ""


def add_listener(listener: Listener) -> None:
    global _listeners  # Other threads may be reading the list.
    with _lock:
        _install_audit_hook()
        if not _listeners:
            for module in _MODULES:
                _replace_in(module)
            _watch_imports()
        _listeners = [*_listeners, listener]


def remove_listener(listener: Listener) -> None:
    global _listeners
    with _lock:
        _listeners = [each for each in _listeners if each is not listener]
        while _replaced and not _listeners:
            owner, name, before, stand_in = _replaced.popitem()[1]
            if vars(owner).get(name) is stand_in:  # Otherwise, the user's code has replaced it.
                _assign(owner, name, before)


def restore_imported_names() -> None:
    """Gives the originals to modules that have run `from time import time` under a listener."""
    for module in list(sys.modules.values()):
        if type(module) is ModuleType:
            for name, value in list(vars(module).items()):
                if type(value) is StandIn:
                    setattr(module, name, original_of(value))


@cache
def _install_audit_hook() -> None:
    def on_event(event: str, args: tuple[Any, ...]) -> None:
        if _listeners and event in _AUDITED:
            for listener in _listeners:
                listener.on_event(event, args)

    sys.addaudithook(on_event)  # Python can't remove a hook.


def _watch_imports() -> None:
    run = SourceFileLoader.exec_module

    def exec_module(loader: SourceFileLoader, module: ModuleType) -> None:
        with ExitStack() as stack:
            for listener in _listeners:
                stack.enter_context(listener.importing(loader.name, loader.path))
            run(loader, module)
            with _lock:
                if _listeners and loader.name in _MODULES:
                    _replace_in(loader.name)

    _replace("import", SourceFileLoader, "exec_module", exec_module)


def _replace_in(module_name: str) -> None:
    """Imports nothing, because each module that is loaded makes forks slower."""
    if (module := sys.modules.get(module_name)) is None:
        return
    for member in _members_of(module_name, module):
        path = f"{module_name}.{member}"
        class_name, _, name = member.rpartition(".")
        if owner := _DATE_CLASSES.get(class_name):
            if name in vars(owner):
                _replace(path, owner, name, _class_method(vars(owner)[name], path))
        elif owner := getattr(module, class_name, None):
            _replace(path, owner, name, _method(getattr(owner, name), path))
        elif function := original_of(getattr(module, member, None)):
            setattr(module, name, function)
            _replace(path, module, name, StandIn(function, path))


def _members_of(name: str, module: ModuleType) -> list[str]:
    if name != NUMPY_RANDOM:
        return [path.removeprefix(f"{name}.") for path in FUNCTIONS if path.startswith(f"{name}.")]
    methods = dir(getattr(module, "RandomState", None))
    return [each for each in methods if not each.startswith("_") and "_state" not in each]


def _replace(path: str, owner: Any, name: str, stand_in: object) -> None:
    _replaced[path] = owner, name, vars(owner).get(name, _INHERITED), stand_in
    _assign(owner, name, stand_in)


def _assign(owner: Any, name: str, value: object) -> None:
    if owner in _DATE_CLASSES.values():
        # Built-in classes refuse `setattr`, and a subclass would change the user's values.
        (methods,) = gc.get_referents(vars(owner))
        methods[name] = value
        (getattr(sys, "_clear_internal_caches", None) or sys._clear_type_cache)()
    elif value is _INHERITED:
        delattr(owner, name)
    else:
        setattr(owner, name, value)
