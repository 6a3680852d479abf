"""Undoes what an element of a batch does to the environment variables, as the end of its own
process would. Code that runs only once can't set its variables again, so those stay."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from functools import _lru_cache_wrapper
from opcode import opmap
from types import CodeType, FrameType
from typing import Any

_CHANGES = ("putenv", "unsetenv")


class BatchVariables:
    def __init__(self, cached_functions: Callable[[], Collection[CodeType]]) -> None:
        self._cached_functions = cached_functions
        # Comparing `os.environ` itself would take longer than a tiny element.
        self._now: dict[bytes, bytes] = getattr(os.environ, "_data", {})
        self._before: dict[bytes, bytes] = {}
        #: What imports and cached functions have set during this element. None is a removal.
        self._imported: dict[bytes, bytes | None] = {}
        self._cached: dict[bytes, bytes | None] = {}
        #: The code that calls the elements, or None after the first one.
        self._first_caller: CodeType | None = None

    @contextmanager
    def watching(self) -> Iterator[None]:
        originals = {name: getattr(os, name) for name in _CHANGES}
        wrappers = {name: self._noting(change) for name, change in originals.items()}
        vars(os).update(wrappers)
        try:
            yield
        finally:
            for name, wrapper in wrappers.items():
                if getattr(os, name) is wrapper:
                    setattr(os, name, originals[name])

    def _noting(self, change: Callable[..., None]) -> Callable[..., None]:
        def noting(name: Any, /, *value: Any) -> None:
            change(name, *value)
            if (kept := self._find_reason_to_keep()) is not None:
                kept[os.fsencode(name)] = os.fsencode(value[0]) if value else None

        return noting

    def _find_reason_to_keep(self) -> dict[bytes, bytes | None] | None:
        frame: FrameType | None = sys._getframe(1)
        cached_functions = self._cached_functions()
        may_set_up, sets_up = self._first_caller is not None, False
        while frame is not None:
            if frame.f_code.co_filename == "<frozen importlib._bootstrap>":
                return self._imported
            if frame.f_code in cached_functions:
                return self._cached
            may_set_up &= frame.f_code is not self._first_caller
            sets_up |= may_set_up and _remembers_its_call(frame)
            frame = frame.f_back
        return self._cached if sets_up else None

    def begin_turn(self, *, is_first: bool) -> None:
        self._first_caller = sys._getframe(1).f_code if is_first else None
        self._before = self._now.copy()
        self._imported.clear()
        self._cached.clear()

    def end_turn(self, *, has_set_up: bool) -> list[str]:
        """Returns the variables that stay, except those of imports. `has_set_up` says whether the
        element has done something else that the next ones won't repeat."""
        if self._now == self._before:
            return []
        usual = self._before | self._imported
        wanted = self._now.copy() if has_set_up else usual | self._cached
        names = sorted(self._now.keys() | wanted.keys() | usual.keys())
        for name in names:
            if self._now.get(name) != wanted.get(name):
                _set(name, wanted.get(name))
        return [os.fsdecode(name) for name in names if wanted.get(name) != usual.get(name)]


def _remembers_its_call(frame: FrameType) -> bool:
    """Returns True for a function that is cached or assigns a global, also in a library."""
    is_cached = type(frame.f_globals.get(frame.f_code.co_name)) is _lru_cache_wrapper
    return is_cached or opmap["STORE_GLOBAL"] in frame.f_code.co_code[::2]


def _set(name: bytes, value: bytes | None) -> None:
    if value is None:
        del os.environb[name]
    else:
        os.environb[name] = value
    if name == b"TZ":
        time.tzset()
