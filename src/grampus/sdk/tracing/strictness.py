"""Decides what happens where a graph may differ from its function as plain Python."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from contextvars import ContextVar
from pathlib import Path
from typing import Literal

from grampus.system.project_root import format_2_root

#: "warn" builds the graph that earlier releases built, and warns about each difference. "strict"
#: turns those warnings into errors. "exact", for format 2, also preserves the types of arguments.
Strictness = Literal["warn", "strict", "exact"]

_chosen: ContextVar[Strictness] = ContextVar("grampus_strictness", default="warn")


@contextlib.contextmanager
def tracing_with(strictness: Strictness) -> Iterator[None]:
    """Sets the strictness of the workflows that are traced within the block."""
    token = _chosen.set(strictness)
    try:
        yield
    finally:
        _chosen.reset(token)


def strictness_for(folder: Path | None) -> Strictness:
    """Returns the strictness of a workflow whose file is in `folder`."""
    return "exact" if folder and format_2_root(folder) else _chosen.get()


def is_strict() -> bool:
    """Returns True if the user has asked for `--strict`, whatever the project's format is."""
    return _chosen.get() == "strict"
