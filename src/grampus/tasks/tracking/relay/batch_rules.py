"""MLflow's rules for what is logged, so that a call can fail although it waits for no server."""

from __future__ import annotations

import posixpath
import re

from grampus.tasks.tracking.mlflow_runs import Fields, MlflowError

_NAME = re.compile(r"[/\w.\- :]{1,250}")


def check_batch(batch: Fields) -> None:
    """Raises MlflowError for a name that MLflow would refuse."""
    for kind in ("metrics", "params", "tags"):
        for each in batch.get(kind, ()):
            name = each["key"]
            is_path = posixpath.normpath(name) == name != "." and not name.startswith(("..", "/"))
            if not (is_path and _NAME.fullmatch(name)):
                raise MlflowError(
                    400,
                    "INVALID_PARAMETER_VALUE",
                    f"MLflow refuses the name {name[:260]!r}. A name must be a plain relative path"
                    " of up to 250 letters, digits, spaces and the characters _ - . : /",
                )
