"""Notices when a workflow function uses a compiled library, whose effects Python can't see.

A profile function sees most calls, but not those of compiled classes, nor of functions that were
built with Cython or nanobind. So it also collects the user's code that runs, and any callable of
such a library that this code names counts too.
"""

from __future__ import annotations

import dis
import os
import re
import sys
from collections.abc import Callable, Iterator
from functools import cache
from types import CodeType, FrameType, ModuleType
from typing import Any

#: Compiled libraries that use files, clocks and randomness through Python or numpy.
TRANSPARENT = frozenset((
    "numpy", "pandas", "scipy", "sklearn", "pydantic_core", "msgspec", "orjson", "yaml",
    "markupsafe",
))  # fmt: skip
#: Of these, only some functions count. polars returns the rows of several in a random order.
_UNREPEATABLE = {
    "pyarrow": re.compile(
        r"read|write|open|dataset|_resolve_filesystem|random|aggregate|.*(File|memory_map|_stream)"
    ),
    "polars": re.compile(
        r"(read|scan|write|sink)_|(de)?serialize|sample|shuffle|unique|group_by|join|value_counts"
        r"|mode|top_k|bottom_k|sql|execute"
    ),
}
_ATTRIBUTES = ("LOAD_ATTR", "LOAD_METHOD")


class CompiledCalls:
    def __init__(
        self, is_users: Callable[[FrameType], bool], notice: Callable[[str], None]
    ) -> None:
        self._is_users, self._notice = is_users, notice
        self._libraries: set[str] = set()
        #: The user's code that has run, with its globals, and the part that is still to be read.
        self._ran: dict[CodeType, dict[str, Any]] = {}
        self._unread: dict[CodeType, dict[str, Any]] = {}

    def on_extension(self, package: str) -> None:
        if package not in sys.stdlib_module_names and package not in TRANSPARENT:
            self._libraries.add(_library_of(package))
            self._unread = dict(self._ran)
            frame: FrameType | None = sys._getframe()
            while frame is not None:
                self._remember(frame)
                frame = frame.f_back
            self.start()

    def start(self) -> None:
        """A profile function slows Python down, so it is only set once it is needed."""
        if self._libraries:
            sys.setprofile(self._on_profile)

    def stop(self) -> None:
        if sys.getprofile() == self._on_profile:
            sys.setprofile(None)

    def find_named(self) -> str:
        """Returns the first effect among the names in the code that has run, or ""."""
        unread, self._unread = self._unread, {}
        for code, names in unread.items():
            for module, name, line in _named_callables(code, names):
                if what := self._describe(module, name):
                    return f"it {what} at {os.path.basename(code.co_filename)}:{line}"
        return ""

    def _remember(self, frame: FrameType) -> None:
        if self._is_users(frame) and frame.f_code not in self._ran:
            self._ran[frame.f_code] = self._unread[frame.f_code] = frame.f_globals

    def _on_profile(self, frame: FrameType, event: str, called: Any) -> None:
        if event == "call":
            self._remember(frame)
            module, name = frame.f_globals.get("__name__"), frame.f_code.co_name
        elif event == "c_call":
            module, name = called.__module__ or type(called.__self__).__module__, called.__name__
        else:
            return
        if what := self._describe(str(module), name):
            self._notice(what)

    def _describe(self, module: str, name: str) -> str:
        if (library := _library_of(module)) not in self._libraries:
            return ""
        if library not in _UNREPEATABLE:
            return f"called the compiled library {library}"
        return f"called {name}() of {library}" if _UNREPEATABLE[library].match(name) else ""


@cache
def _library_of(module: str) -> str:
    """Extensions are often in a package of their own, such as `_duckdb` or `psycopg_binary`."""
    return re.sub(r"^_|(_binary|_runtime|_c\b|\.).*", "", module)


def _named_callables(
    code: CodeType, names: dict[str, Any]
) -> Iterator[tuple[str, str, int | None]]:
    """Yields the module, name and line of each function that code names, and of each class that
    it calls. If a function imports a module, any of its names may belong to that module."""
    steps = [each for each in dis.get_instructions(code) if each.opname != "EXTENDED_ARG"]
    calls = {_start_of(each) for each in steps if each.opname.startswith("CALL")}
    for position, step in enumerate(steps):
        line = _start_of(step)[0]
        if step.opname == "IMPORT_NAME" and code.co_name != "<module>":
            yield from ((step.argval, name, line) for name in code.co_names)
        elif step.opname in ("LOAD_GLOBAL", "LOAD_NAME"):
            value = _attribute_of(names.get(step.argval), steps, position + 1)
            is_class = issubclass(type(value), type)
            if is_class and (issubclass(value, BaseException) or _start_of(step) not in calls):
                continue
            # Looking at a proxy or a mock could run its code.
            if callable(value) and (is_class or not hasattr(type(value), "__getattr__")):
                module = getattr(value, "__module__", None)
                yield str(module), str(getattr(value, "__name__", "")), line


def _attribute_of(value: Any, steps: list[dis.Instruction], position: int) -> Any:
    """Follows a path such as `pyarrow.fs.LocalFileSystem` through its modules."""
    while issubclass(type(value), ModuleType) and steps[position].opname in _ATTRIBUTES:
        value, position = vars(value).get(steps[position].argval), position + 1
    return value


def _start_of(step: dis.Instruction) -> tuple[int | None, int | None]:
    return (step.positions.lineno, step.positions.col_offset) if step.positions else (None, None)
