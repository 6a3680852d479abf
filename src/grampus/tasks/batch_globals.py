"""Follows the globals of the project through a batch: which have changed, and which hold something
that can't be compared."""

from __future__ import annotations

import gc
import io
import os
import sys
from _thread import _local
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import _lru_cache_wrapper, cached_property, lru_cache
from itertools import islice
from tempfile import _TemporaryFileWrapper
from types import CodeType, FrameType, FunctionType, ModuleType
from typing import Any

from grampus.tasks.shared_state.fingerprints import cached_attributes, is_mmap
from grampus.tasks.shared_state.project_globals import ProjectGlobals
from grampus.tasks.shared_state.value_states import describe_opaque, read_known_state

_MAX_DECORATORS = 20
#: How many parts of an object are searched for a file that it reads.
_MAX_PARTS = 1_000
#: By module and name.
_Values = dict[str, dict[str, Any]]
#: Stands in for the modules that have no global in a group. Only their names count.
_EMPTY = ModuleType("empty")


class _Group:
    """Globals that were added together. `compared` returns the part of a value that counts."""

    def __init__(
        self,
        modules: dict[str, ModuleType],
        values: _Values,
        compared: Callable[[Any], object],
    ) -> None:
        self._modules, self._compared = modules, compared
        self._stand_ins = {name: ModuleType(name) for name in values}
        for name, own in values.items():
            vars(self._stand_ins[name]).update({key: compared(own[key]) for key in own})
        self._globals = ProjectGlobals(compared)
        self.opaque = self._globals.add(dict.fromkeys(modules, _EMPTY) | self._stand_ins)
        self.too_large = self._globals.find_too_large()

    def find_changed(self) -> str:
        for name, stand_in in self._stand_ins.items():
            current = vars(self._modules[name])
            keys = vars(stand_in)
            vars(stand_in).update({key: self._compared(current.get(key)) for key in keys})
        return self._globals.find_changed()


class BatchGlobals:
    """Compares each global of the project with how it was when it was added."""

    def __init__(self, bundle: str | None, compared: Callable[[Any], object]) -> None:
        self._bundle, self._compared = bundle, compared
        #: By module, all known globals, and those in `_groups`.
        self._defined: dict[str, set[str]] = {}
        self._added: dict[str, set[str]] = {}
        self._groups: list[_Group] = []
        self._modules: dict[str, ModuleType] = {}
        #: The globals that the first element may fill.
        self._lazy: list[_Group] = []
        #: The files that the import has opened for reading, and where it has left them.
        self._positions: list[tuple[Any, int]] = []
        #: The globals with a connection, or with a file that can't be rewound.
        self.unchecked: set[str] = set()
        self.too_large: set[str] = set()
        self._cached_functions: set[CodeType] = set()
        self._searched_modules = 0

    def add_imported(self, imported: dict[str, ModuleType], *, is_first_turn: bool) -> None:
        """Adds the modules that have just been imported. Several threads may call it at once."""
        modules = self._keep_new(imported)
        if not modules:
            return
        plain: _Values = {name: {} for name in modules}
        lazy: _Values = {name: {} for name in modules}
        for name, module in modules.items():
            for key, value in vars(module).copy().items():
                (lazy if is_first_turn and self._is_lazy(value) else plain)[name][key] = value
            self._defined[name] = {*plain[name], *lazy[name]}
        self._add(plain, can_rewind=True)
        self._lazy.append(_Group(self._modules, lazy, self._compared))

    def add_filled(self) -> None:
        """Adds what the first element has put into lazy and new globals."""
        self._keep_new(self.find_modules())
        modules = self._modules.copy()
        values: _Values = {name: {} for name in modules}
        for name, module in modules.items():
            for key, value in vars(module).copy().items():
                if key not in self._added.get(name, ()):
                    values[name][key] = value
        self._add(values, can_rewind=False)

    def find_modules(self) -> dict[str, ModuleType]:
        return _project_modules(self._bundle, len(sys.modules)) if self._bundle else {}

    def _keep_new(self, found: dict[str, ModuleType]) -> dict[str, ModuleType]:
        new = {name: module for name, module in found.items() if name not in self._modules}
        self._modules |= new
        return new

    def _add(self, values: _Values, *, can_rewind: bool) -> None:
        for name, own in values.items():
            self._added.setdefault(name, set()).update(own)
            self._defined.setdefault(name, set()).update(own)
        self._groups.append(group := _Group(self._modules, values, self._compared))
        self.add_opaque(group.opaque, can_rewind=can_rewind)
        self.too_large.update(group.too_large)

    def _is_lazy(self, value: object) -> bool:
        kind: Any = type(value)
        if value is None or issubclass(kind, _local):
            return True
        return kind.__module__ in self._modules and bool(cached_attributes(kind))

    def add_opaque(self, opaque: list[tuple[str, Any]], *, can_rewind: bool) -> None:
        opaque = [(name, x.file if type(x) is _TemporaryFileWrapper else x) for name, x in opaque]
        files = {id(value): (name, value) for name, value in opaque if _is_open_file(value)}
        users = Counter(_descriptor_of(file) for _, file in files.values())
        held = {id(part) for _, value in opaque for part in _parts_of(value)} if files else set()
        for name, file in files.values():
            # What wraps a file, such as an archive, has a buffer that must stay in step with it.
            is_alone = (is_mmap(file) or users[_descriptor_of(file)] == 1) and id(file) not in held
            if can_rewind and is_alone and (position := _position_of(file)) is not None:
                self._positions.append((file, position))
            else:
                self.unchecked.add(name)
        self.unchecked.update(name for name, value in opaque if _is_unchecked(value))

    def reset_files(self) -> None:
        """Rewinds those that are only read."""
        for file, position in self._positions:
            with suppress(Exception):  # An element has closed it, so the next read fails.
                if _position_of(file) != position:
                    file.seek(position)

    def find_filled(self) -> str:
        """Returns a global that the first element has filled or created, or ""."""
        filled = next(filter(None, map(_Group.find_changed, self._lazy)), "")
        return filled or self._find_new()

    def _find_new(self) -> str:
        for name, keys in self._defined.copy().items():
            for key, value in vars(self._modules[name]).copy().items():
                if key not in keys and _is_state(key, value):
                    return f"{name}.{key}"
        return ""

    def cached_functions(self) -> set[CodeType]:
        """Returns the code of the project's cached functions, methods and properties."""
        if self._bundle is not None and self._searched_modules != len(sys.modules):
            self._searched_modules = len(sys.modules)
            modules = _project_modules(self._bundle, len(sys.modules))
            for module in modules.values():
                for value in list(vars(module).values()):
                    is_own_class = issubclass(type(value), type) and value.__module__ in modules
                    for part in list(vars(value).values()) if is_own_class else [value]:
                        self._cached_functions.update(_cached_code(part))
        return self._cached_functions

    def describe_change(self) -> str:
        changed = next(filter(None, map(_Group.find_changed, self._groups)), "")
        if changed := changed or self._find_new():
            return f"it changed the global {changed}"
        return ""


def _is_state(key: object, value: Any) -> bool:
    """Imports add modules, Python its own records, and libraries classes for `pickle` to find."""
    name = str(key)
    if type(value) is ModuleType or (name.startswith("__") and name.endswith("__")):
        return False
    return not (issubclass(type(value), type) and value.__name__ in name)


def _cached_code(value: Any) -> Iterator[CodeType]:
    """Looks through decorators, and yields the code of the functions below an `lru_cache`."""
    is_cached = False
    for _ in range(_MAX_DECORATORS):
        kind = type(value)
        if kind is FunctionType and is_cached:
            yield value.__code__
        is_cached |= kind in (_lru_cache_wrapper, cached_property)
        if kind is property:
            value = value.fget
        elif kind is cached_property:
            value = value.func
        elif kind in (FunctionType, _lru_cache_wrapper, staticmethod, classmethod):
            value = getattr(value, "__wrapped__", None)
        else:
            return


def _parts_of(top: object) -> list[object]:
    """Returns the objects that `top` holds, the nearest first."""
    parts, seen = [top], {id(top)}
    for value in islice(parts, _MAX_PARTS):
        if not issubclass(type(value), type | ModuleType | FunctionType | FrameType):
            new = {id(x): x for x in gc.get_referents(value)[:_MAX_PARTS] if id(x) not in seen}
            seen.update(new)
            parts += new.values()
    return parts[1:]


def _is_unchecked(value: Any) -> bool:
    """Returns True for a connection or an iterator whose state can't be compared."""
    return bool(describe_opaque(type(value))) and read_known_state(value) == (None, None)


def _is_open_file(value: Any) -> bool:
    """Leaves out what can only be written, such as a log."""
    with suppress(Exception):
        if is_mmap(value):
            return not value.closed
        return issubclass(type(value), io.IOBase) and not value.closed and value.readable()
    return False


def _descriptor_of(file: Any) -> int | None:
    with suppress(Exception):
        return int(file.fileno())
    return None


def _position_of(file: Any) -> int | None:
    """Returns None if it can be written too, can't seek, or a loop is reading its lines."""
    with suppress(Exception):
        if is_mmap(file) or (file.seekable() and not file.writable()):
            return int(file.tell())
    return None


@lru_cache(maxsize=1)
def _project_modules(bundle: str, _module_count: int) -> dict[str, ModuleType]:
    prefix = os.path.join(bundle, "")
    return {
        name: module
        for name, module in sys.modules.copy().items()
        if type(module) is ModuleType and str(vars(module).get("__file__")).startswith(prefix)
    }
