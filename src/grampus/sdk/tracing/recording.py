"""The interface through which placeholders and their helpers use a `Trace`."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol

from grampus.domain.workflow import Task
from grampus.errors import Problem
from grampus.sdk.tracing.strictness import Strictness

#: File and line, where they are known.
Place = tuple[str | None, int | None]


class Recording(Protocol):
    """`Trace` documents these members."""

    strictness: Strictness
    tasks: list[Task]
    functions: dict[str, Callable[..., Any]]
    with_requires: set[str]
    reprs: set[str]
    typed_params: set[str]
    settled_tests: set[str]
    last_operation: list[Any]
    updated_roots: set[str]
    run_warnings: list[str]

    def place(self) -> Place: ...
    def add_problem(self, field: str | None, message: str) -> Problem: ...
    def warn(self, message: str) -> None: ...
    def doubt(self, message: str) -> None: ...
    def on_misuse(self, message: str) -> None: ...
    def claim_name(self, base: str, explicit: bool) -> str: ...
    def check_owner(self, value: Any, field: str) -> None: ...
    def encode(self, value: Any, field: str) -> Any: ...
    def record(self, operation: str, *operands: object) -> Any: ...
    def compares_as_json(self, left: Any, right: object) -> bool: ...
    def needs_python(self, operator: str, *operands: object) -> bool: ...
    def tree_for(self, name: str, *operands: object) -> list[Any]: ...
