"""What `@task` and `@workflow` have in common."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple


class Target(NamedTuple):
    """A task or a workflow that a dynamic workflow can call."""

    function: Callable[..., Any]
    options: Mapping[str, Any]
    #: The name of the workflow, or "" for a task.
    workflow: str = ""
    #: For a workflow: converts arguments to its params, or raises ValueError.
    to_params: Callable[..., dict[str, Any]] = dict


class HasTarget:
    """The base of the objects that `@task` and `@workflow` return."""

    @property
    def _target(self) -> Target:
        raise NotImplementedError
