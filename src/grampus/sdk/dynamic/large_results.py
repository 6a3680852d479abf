"""Passes large results from one call to the next by reference, like futures.

A result that the function only passes on is never loaded. One that it has read is replaced with a
reference as long as its fingerprint is unchanged. A replay makes the same decisions.
"""

from __future__ import annotations

import hashlib
import os
import pickle
import stat
import sys
from collections.abc import Iterable
from contextlib import suppress
from operator import getitem, is_
from pathlib import PosixPath
from types import SimpleNamespace
from typing import Any, NamedTuple

from grampus.domain.flow.calls import MAX_INPUTS
from grampus.sdk.dynamic.driver import Pending
from grampus.tasks.dynamic.arguments import reduce_future
from grampus.tasks.values.carried_files import walk
from grampus.tasks.values.pickler import library_of
from grampus.tasks.values.value_pickler import ValuePickler

#: From these sizes on, a result goes by reference, and so does a part such as `train` in
#: `train, test = split()`. A part's reader loads the whole result, so that can have only a few.
MIN_BYTES, _MIN_PART_BYTES, _MAX_PARTS = 1024 * 1024, 16 * 1024 * 1024, 8
#: This leaves room for the user's own futures.
MAX_REFERENCES = MAX_INPUTS // 4
#: Smaller files are hashed, because one could be unpacked and changed within a tick of the clock.
_MIN_STAMPED_BYTES = 64 * 1024 * 1024
_MAX_DEPTH = 4


def is_large(call: Pending) -> bool:
    value = None if call.outcome is None or call.has_failed else call.outcome.value
    return value is not None and value.size >= MIN_BYTES


class Stored:
    """Unpickles as the result of a call, or as the part at `key`."""

    def __init__(self, call: Pending, key: tuple[object, ...] = ()) -> None:
        self.call, self._key = call, key

    def __reduce__(self) -> tuple[Any, ...]:
        if self._key:
            return getitem, (Stored(self.call), *self._key)
        return reduce_future(self.call)

    def __str__(self) -> str:
        return f"<result of {self.call}>"


class _Loaded(NamedTuple):
    value: object
    digest: bytes
    stored: Stored


class _Fingerprint(ValuePickler):
    """Hashes a value and its received files, without a copy of its buffers."""

    def __init__(self, value: object, received: str) -> None:
        self._hash, self._received = hashlib.sha256(), received
        self.size, self.libraries, self.digest = 0, set[str](), b""
        super().__init__(SimpleNamespace(write=self._add), protocol=5)
        with suppress(Exception):  # Without a digest, it goes by value.
            self.dump(value)
            self.digest = self._hash.digest()
        self.clear_memo()

    def _add(self, data: Any) -> None:
        self._hash.update(view := pickle.PickleBuffer(data).raw())
        self.size += len(view)

    def reducer_override(self, value: Any) -> Any:
        if (library := library_of(type(value))) not in sys.stdlib_module_names:
            self.libraries.add(library)
        if type(value) is PosixPath and self._received and value.is_relative_to(self._received):
            for path, status in sorted(walk(str(value))):
                self._add_file(path, status)
        return super().reducer_override(value)

    def _add_file(self, path: str, status: os.stat_result) -> None:
        content: object = None
        if status.st_size >= _MIN_STAMPED_BYTES:
            content = status.st_size, status.st_mtime_ns, status.st_ino
        elif stat.S_ISREG(status.st_mode):
            with open(path, "rb") as file:
                content = hashlib.file_digest(file, "sha256").digest()
        self._hash.update(ascii((path, status.st_mode, content)).encode())
        self.size += status.st_size if content else 0


class LargeResults:
    """The large results that the function has read and still holds."""

    def __init__(self, received: str) -> None:
        """`received` is the folder with their files."""
        self._received = received
        self._loaded: dict[int, _Loaded] = {}
        self._numbers: set[int | None] = set()

    def add(self, call: Pending, value: Any) -> None:
        """Call it before the function gets the value."""
        if call.number in self._numbers:
            return
        self._numbers.add(call.number)
        self._forget_unused()
        # `call` itself would keep the value alive.
        ended = Pending(call.task, call.line, number=call.number, outcome=call.outcome)
        whole = _Fingerprint(value, self._received)
        if not whole.digest:
            return
        self._loaded[id(value)] = _Loaded(value, whole.digest, Stored(ended))
        if whole.size < _MIN_PART_BYTES:
            return
        for key, part in _parts(value):
            own = _Fingerprint(part, self._received)
            # Its reader may lack the packages that the other parts need.
            if own.digest and own.size >= _MIN_PART_BYTES and own.libraries == whole.libraries:
                self._loaded[id(part)] = _Loaded(part, own.digest, Stored(ended, (key,)))

    def _forget_unused(self) -> None:
        """Lists, bytes and paths can't have weak references."""
        unused = SimpleNamespace(value=object())
        for key in list(self._loaded):
            if sys.getrefcount(self._loaded[key].value) <= sys.getrefcount(unused.value):
                del self._loaded[key]

    def with_references(self, given: Any) -> Any:
        """Replaces the unchanged results among the arguments, and in their outer containers."""
        if not self._loaded:
            return given
        replaced: dict[int, object] = {}
        room = MAX_REFERENCES

        def replace(value: Any, depth: int) -> Any:
            nonlocal room
            if id(value) in replaced:
                return replaced[id(value)]
            if (loaded := self._loaded.get(id(value))) and room:
                if _Fingerprint(value, self._received).digest == loaded.digest:
                    room -= 1
                    return replaced.setdefault(id(value), loaded.stored)
            kind = type(value)
            if depth == _MAX_DEPTH or kind not in (list, tuple, dict) or len(value) > MAX_INPUTS:
                return value
            old = value.values() if kind is dict else value
            new = [replace(each, depth + 1) for each in old]
            if all(map(is_, old, new)):
                return value
            copy = dict(zip(value, new, strict=True)) if kind is dict else kind(new)
            return replaced.setdefault(id(value), copy)

        return replace(given, 0)


def _parts(value: Any) -> Iterable[tuple[object, object]]:
    if type(value) not in (list, tuple, dict) or len(value) > _MAX_PARTS:
        return ()
    pairs = value.items() if type(value) is dict else enumerate(value)
    return [(key, part) for key, part in pairs if type(key) in (str, int)]
