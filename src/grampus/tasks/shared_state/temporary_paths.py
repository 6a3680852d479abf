"""Remembers the temporary files and folders that a process makes only once, as on import. Fresh
processes would each have their own."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import wraps
from typing import Any

from grampus.tasks.shared_state.origin import importing_library

_MAKERS = ("mkdtemp", "mkstemp")
_made: list[str] = []


def temporary_paths() -> list[str]:
    return list(_made)


@contextmanager
def noting_temporary_paths(project: str) -> Iterator[None]:
    """Leaves out what libraries make for themselves while they are imported."""
    is_noting = True

    def noting(make: Callable[..., Any]) -> Callable[..., Any]:
        @wraps(make)
        def make_and_note(*args: Any, **kwargs: Any) -> Any:
            made = make(*args, **kwargs)
            if is_noting and not importing_library(project):
                path = made[1] if isinstance(made, tuple) else made
                _made.append(os.path.abspath(os.fsdecode(path)))
            return made

        return make_and_note

    makers = {name: getattr(tempfile, name) for name in _MAKERS}
    wrappers = {name: noting(make) for name, make in makers.items()}
    vars(tempfile).update(wrappers)
    try:
        yield
    finally:
        is_noting = False  # A module may have kept a wrapper.
        _made[:] = filter(os.path.lexists, _made)
        for name, wrapper in wrappers.items():
            if getattr(tempfile, name) is wrapper:
                setattr(tempfile, name, makers[name])
