"""Tells code that a task calls whether it may refuse what earlier releases allowed."""

from __future__ import annotations

import json
import os
from pathlib import Path


def is_guarded() -> bool:
    """Returns `Spec.is_guarded` of the task that runs this process. Without a spec, it is True."""
    try:
        spec = json.loads(Path(os.environ["GRAMPUS_SPEC"]).read_bytes())
    except (KeyError, OSError, ValueError):
        return True
    return bool(spec.get("is_guarded", True))
