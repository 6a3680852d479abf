"""Tells the worker which paths in a result point into the attempt's own folder.

That folder is deleted with the attempt. The worker never unpickles, so it can't find them itself.
"""

from __future__ import annotations

import json
import os
import pickle
from collections.abc import Iterable
from pathlib import PurePath
from typing import Any

from grampus.domain.tracking.metric_lines import RETURNED_FIELD

_MAX_PATHS = 100


def record_returned_paths(result: object, folders: Iterable[str | None]) -> None:
    """Appends the existing paths in `result` that lie in one of `folders` to the metrics stream."""
    inside = tuple(os.path.realpath(folder) + "/" for folder in folders if folder)
    found: dict[str, str] = {}

    class Finder(pickle.Pickler):
        """Visits exactly what the next task receives, inside any container or object."""

        def reducer_override(self, value: Any) -> Any:
            if isinstance(value, PurePath) and len(found) < _MAX_PATHS and os.path.exists(value):
                path = os.path.realpath(value)
                if (path + "/").startswith(inside) and path.isprintable():
                    found[str(value)] = path
            return NotImplemented

    with open(os.devnull, "wb") as nowhere:
        Finder(nowhere, protocol=5).dump(result)
    if found and (stream := os.environ.get("GRAMPUS_METRICS")):
        with open(stream, "a") as file:
            file.write(json.dumps({RETURNED_FIELD: found}) + "\n")
