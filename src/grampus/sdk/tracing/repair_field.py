"""Reads the option `repair` of a workflow or a project."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from datetime import timedelta
from pathlib import Path
from typing import Any

from grampus.domain.scalars.duration import parse_duration
from grampus.domain.workflow import ANY_AGE, AutoRepair
from grampus.system.project_root import project_field

_ALLOWED = "auto, manual, or the limits of auto, such as {within: 30d, max_parallel: 2}"


def repair(value: Any) -> AutoRepair | None:
    """The converter for `repair`. Raises ValueError."""
    if value in ("auto", "manual"):
        return AutoRepair() if value == "auto" else None
    if not isinstance(value, Mapping) or value.keys() - set(AutoRepair.__struct_fields__):
        raise ValueError(_ALLOWED)
    within, parallel = value.get("within"), str(value.get("max_parallel", 1))
    if not parallel.isdecimal() or not 1 <= int(parallel) <= 100:
        raise ValueError("a `max_parallel` from 1 to 100")
    if within is None:
        return AutoRepair(max_parallel=int(parallel))
    if within == "all":
        return AutoRepair(ANY_AGE, int(parallel))
    with suppress(ValueError):
        if ms := parse_duration(
            within.total_seconds() if isinstance(within, timedelta) else within
        ):
            return AutoRepair(ms, int(parallel))
    raise ValueError("a `within` of up to ten years, such as 30d, or all")


def project_repair(folder: Path) -> AutoRepair | None:
    """Returns the default for the scheduled workflows in `folder`."""
    try:
        return repair(project_field(folder, "repair") or "manual")
    except ValueError:
        return None  # Loading the project reports the error.
