"""Remembers the temporary files and folders that a process makes only once, as on import. Fresh
processes would each have their own."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import update_wrapper
from typing import Any

from grampus.tasks.shared_state.origin import importing_library

_MAKERS = ("mkdtemp", "mkstemp", "NamedTemporaryFile")
_made: list[str] = []


def temporary_paths() -> list[str]:
    return list(_made)


@contextmanager
def noting_temporary_paths(project: str) -> Iterator[None]:
    """Leaves out what libraries make for themselves while they are imported."""
    wrappers = {name: _Maker(getattr(tempfile, name), project) for name in _MAKERS}
    vars(tempfile).update(wrappers)
    try:
        yield
    finally:
        _made[:] = filter(os.path.lexists, _made)
        for name, wrapper in wrappers.items():
            wrapper.is_noting = False  # A module may have kept it.
            if getattr(tempfile, name) is wrapper:
                setattr(tempfile, name, wrapper.make)


class _Maker:
    """Passes for a function of `tempfile`, also when it is pickled."""

    def __init__(self, make: Callable[..., Any], project: str) -> None:
        update_wrapper(self, make)
        self.make, self._project, self.is_noting = make, project, True

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        made = self.make(*args, **kwargs)
        if self.is_noting and not importing_library(self._project):
            path = made[1] if isinstance(made, tuple) else getattr(made, "name", made)
            _made.append(os.path.abspath(os.fsdecode(path)))
        return made

    def __reduce__(self) -> tuple[object, ...]:
        from pkgutil import resolve_name

        return resolve_name, (f"tempfile:{vars(self)['__name__']}",)
