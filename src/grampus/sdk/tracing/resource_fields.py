"""Converts what users write for the needs of a task: sizes, GPUs, labels, notices and paths.

Each function is a converter of `field_reader`: its ValueError says what is allowed.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from datetime import timedelta
from typing import Any

from grampus.domain.resources.booking import WHOLE_GPU
from grampus.domain.scalars.duration import parse_duration
from grampus.domain.scalars.size import SIZE_FORMATS, parse_size
from grampus.domain.workflow import DatasetRead, DatasetWrite


def memory(value: Any) -> int:
    """Returns an amount of memory in bytes."""
    try:
        return parse_size(value)
    except ValueError:
        raise ValueError(SIZE_FORMATS) from None


def processors(value: Any) -> int:
    """Returns thousandths of a processor. `500m` is half a processor, as in Kubernetes."""
    allowed = "a number of CPUs such as 0.5 or 2"
    if isinstance(value, str) and value.endswith("m") and value[:-1].isdecimal():
        return int(value[:-1])
    if isinstance(value, bool) or not isinstance(value, int | float) or not 0 <= value < 1e9:
        raise ValueError(allowed)
    return round(value * 1000)


def gpus(value: Any) -> int:
    """Returns thousandths of a GPU. A share is rounded down, so that three thirds fit on one."""
    if isinstance(value, bool) or not isinstance(value, int | float) or not 0 <= value < 1e9:
        raise ValueError(
            "a number of GPUs such as 2, or a share such as 0.25; a type is `gpu_type`"
        )
    return max(int(round(value * WHOLE_GPU, 6)), 1 if value else 0)


def labels(value: Any) -> dict[str, tuple[str, ...]]:
    """Returns the allowed values of each label, sorted."""
    allowed = "an object such as {network: ib} or {zone: [a, b]}"
    if not isinstance(value, Mapping):
        raise ValueError(allowed)
    found = {}
    for name, given in value.items():
        values = given if isinstance(given, list | tuple) else [given]
        if not all(isinstance(each, str | int) for each in values):
            raise ValueError(allowed)
        texts = {str(each).lower() if isinstance(each, bool) else str(each) for each in values}
        found[str(name)] = tuple(sorted(texts))
    return found


def notice(value: Any) -> int | None:
    """Returns the notice of `preemptible` in ms; None for false."""
    if isinstance(value, bool):
        return 0 if value else None
    try:
        return parse_duration(value.total_seconds() if isinstance(value, timedelta) else value)
    except ValueError:
        raise ValueError("true, or the length of a notice such as 2m") from None


def paths(value: Any) -> tuple[str, ...]:
    values = value if isinstance(value, list | tuple) else [value]
    if not all(isinstance(each, str | os.PathLike) for each in values):
        raise ValueError("a path, or a list of paths")
    return tuple(dict.fromkeys(map(os.fsdecode, values)))


def dataset_reads(value: Any) -> dict[str, str | DatasetRead]:
    entries = _dataset_entries(value, ("read_only", "allow_missing", "dated"))
    return {key: x if isinstance(x, str) else DatasetRead(**x) for key, x in entries.items()}


def dataset_writes(value: Any) -> dict[str, str | DatasetWrite]:
    entries = _dataset_entries(value, ("replace", "allow_empty", "shared"))
    return {key: x if isinstance(x, str) else DatasetWrite(**x) for key, x in entries.items()}


def _dataset_entries(value: Any, flags: tuple[str, ...]) -> dict[str, str | dict[str, Any]]:
    """Returns the folder of each dataset, or its options."""
    if not isinstance(value, Mapping) or not all(
        isinstance(each, str | os.PathLike | Mapping) for each in value.values()
    ):
        name = value if isinstance(value, str) and value.isidentifier() else "shop"
        raise ValueError(f'each dataset with its folder, such as {{"{name}": "data"}}')
    return {
        str(key): _dataset_options(key, x, flags) if isinstance(x, Mapping) else _with_slashes(x)
        for key, x in value.items()
    }


def _dataset_options(name: str, entry: Mapping[str, Any], flags: tuple[str, ...]) -> dict[str, Any]:
    # The values of a YAML file arrive as they are written, because a folder may look like a number.
    folder, words = entry.get("folder"), {x: str(entry.get(x, False)).lower() for x in flags}
    if (
        not set(entry).issubset({"folder", "partitions", *flags})
        or not isinstance(folder, str | os.PathLike)
        or not {"true", "false"}.issuperset(words.values())
    ):
        listed = ", ".join(f"`{flag}`" for flag in flags)
        raise ValueError(
            f"for {name}, a `folder`, and optionally {listed} as true or false, and `partitions`"
        )
    options: dict[str, Any] = {flag: word == "true" for flag, word in words.items()}
    if "partitions" in entry:
        given = entry["partitions"]
        selectors = tuple(given) if isinstance(given, list | tuple) else (given,)
        if not selectors or not all(isinstance(each, str) for each in selectors):
            raise ValueError(f'for {name}, one or more `partitions`, such as ["day=2027-01-05"]')
        options["partitions"] = selectors
    return options | {"folder": _with_slashes(folder)}


def _with_slashes(path: str | os.PathLike[str]) -> str:
    return os.fsdecode(path).replace(os.sep, "/")
