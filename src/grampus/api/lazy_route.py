"""A route that FastAPI analyzes when it is first used.

Analyzing the parameters and models of all routes would take a third of a server's start.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from fastapi.routing import APIRoute
from starlette.routing import Match
from starlette.types import Scope


class LazyRoute(APIRoute):
    def __init__(self, path: str, endpoint: Callable[..., Any], **options: Any) -> None:
        self._options = options
        self._start, self._end = path.partition("{")[0], path.rpartition("}")[2]
        # The application reads these at its start.
        self.path, self.endpoint = path, endpoint
        self.operation_id = options["operation_id"]
        self.dependencies = options["dependencies"]

    def __getattr__(self, name: str) -> Any:
        """Completes the route when any other attribute is needed."""
        options = vars(self).pop("_options", None)
        if options is None:
            raise AttributeError(name)
        super().__init__(self.path, self.endpoint, **options)
        return getattr(self, name)

    def matches(self, scope: Scope) -> tuple[Match, Scope]:
        path = scope["path"]
        if self._start in path and self._end in path:
            return super().matches(scope)
        return Match.NONE, {}
