"""Swaps rewritten code into the user's functions as tracing reaches them, and restores them."""

from __future__ import annotations
import __future__

import ast
import functools
import linecache
import os
import sys
import sysconfig
import threading
from pathlib import Path
from types import CodeType, FrameType, FunctionType, MethodType, ModuleType
from typing import Any

from grampus.sdk.tracing.rewriting.rewrite import Block, Rewritten, rewrite

_NOT_THE_USERS = (sysconfig.get_path("stdlib") + os.sep, str(Path(__file__).parents[3]) + os.sep)
#: Functions are shared by all threads, so one trace must not restore what another still uses.
_SWAPPING = threading.RLock()


class Observer:
    """Observes the functions of one trace. Use it as a context manager."""

    def __init__(self, hooks: ModuleType, folder: Path | None) -> None:
        """`folder` has the workflow's file. Its code is the user's, even if it is installed."""
        self._hooks = hooks
        self._folder = folder
        self._files: dict[str, Rewritten] = {}
        self._originals: dict[FunctionType, CodeType] = {}
        self._classes: set[type] = set()
        self._instance_types: dict[int, type] = {}
        #: File and line of the `with` statements whose effect would be over before a run.
        self.managed: set[tuple[str, int]] = set()

    def __enter__(self) -> Observer:
        _SWAPPING.acquire()
        return self

    def __exit__(self, *_: object) -> None:
        for function, code in self._originals.items():
            function.__code__ = code
        _SWAPPING.release()

    def observe(self, target: Any) -> bool:
        """Rewrites the code that a call of `target` runs. Returns False if that isn't possible."""
        if isinstance(target, functools.partial):
            return self.observe(target.func)
        if isinstance(target, MethodType):
            self._observe_class(type(target.__self__))
            return self.observe(target.__func__)
        if isinstance(target, FunctionType):
            if isinstance(inner := vars(target).get("__wrapped__"), FunctionType):
                self.observe(inner)
            return self._swap(target)
        kind: Any = target if isinstance(target, type) else type(target)
        self._observe_class(kind)
        entry = kind.__init__ if kind is target else kind.__call__
        return isinstance(entry, FunctionType) and self._swap(entry)

    def functions(self) -> list[FunctionType]:
        """Returns the user's functions that tracing has reached."""
        return list(self._originals)

    def observe_instance(self, value: object) -> None:
        """Rewrites the class of an object that may have been created before the trace."""
        kind = type(value)
        if id(kind) not in self._instance_types:
            self._instance_types[id(kind)] = kind
            file = getattr(sys.modules.get(getattr(kind, "__module__", "")), "__file__", None)
            if isinstance(file, str) and file.endswith(".py") and self._is_the_users(file):
                self._observe_class(kind)

    def _is_the_users(self, file: str) -> bool:
        if Path(file).parent == self._folder:
            return True
        is_installed = "/site-packages/" in file or "/dist-packages/" in file
        return not is_installed and not file.startswith(_NOT_THE_USERS)

    def _observe_class(self, kind: type) -> None:
        """Properties and operators run without a visible call, so all methods are rewritten."""
        if kind in self._classes:
            return
        self._classes.add(kind)
        for member in [each for base in kind.__mro__ for each in vars(base).values()]:
            functions = [member]
            if isinstance(member, property):
                functions = [member.fget, member.fset]
            elif isinstance(member, functools.cached_property):
                functions = [member.func]
            for function in functions:
                if isinstance(function, FunctionType):
                    self._swap(function)

    def _swap(self, function: FunctionType) -> bool:
        code = function.__code__
        if function in self._originals or self._is_rewritten(code):
            return True
        codes = self._rewritten(code).codes
        if code not in codes:
            return code in codes.values()  # Rewritten code has created this function.
        self._originals[function] = code
        function.__code__ = codes[code]
        return True

    def _is_rewritten(self, code: CodeType) -> bool:
        return self._hooks in code.co_consts

    def _rewritten(self, code: CodeType) -> Rewritten:
        file = code.co_filename
        if file not in self._files:
            self._files[file] = (
                self._rewrite(code) if self._is_the_users(file) else Rewritten({}, [])
            )
        return self._files[file]

    def _rewrite(self, code: CodeType) -> Rewritten:
        file = code.co_filename
        linecache.checkcache(file)
        source = "".join(linecache.getlines(file))
        if code in (as_module := rewrite(source, file, self._hooks)).codes:
            return as_module
        # A cell may await at its top level, and inherits `from __future__` from earlier cells.
        inherited = code.co_flags & __future__.annotations.compiler_flag
        as_cell = rewrite(source, file, self._hooks, ast.PyCF_ALLOW_TOP_LEVEL_AWAIT | inherited)
        return as_cell if code in as_cell.codes else as_module

    def open_blocks(self) -> set[str]:
        """Returns the keywords of the blocks that the user's code is in right now."""
        found = set[str]()
        frame: FrameType | None = sys._getframe()
        while frame is not None:
            file = self._files.get(frame.f_code.co_filename)
            if file is not None and file.blocks and self._is_rewritten(frame.f_code):
                found.update(each.keyword for each in file.blocks if self._is_in(frame, each))
            frame = frame.f_back
        return found

    def _is_in(self, frame: FrameType, block: Block) -> bool:
        code = frame.f_code
        if block.statement_line < code.co_firstlineno or frame.f_lineno not in block.lines:
            return False
        return block.keyword != "with" or (code.co_filename, block.statement_line) in self.managed
