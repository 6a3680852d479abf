"""Finds out whether the results that a run takes from an earlier one still fit it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from grampus.domain.graph import references_of
from grampus.domain.workflow import Task


def changed_params(old: Mapping[str, Any], new: Mapping[str, Any]) -> list[str]:
    """Returns the params that both runs have, with different values. Unlike `==`, their JSON tells
    1 from true, and sees the order of keys."""
    encode = msgspec.json.encode
    return [name for name in new if name in old and encode(old[name]) != encode(new[name])]


def used_params(task: Task, changed: Sequence[str]) -> list[str]:
    """Returns those of the changed params that the templates of a task use."""
    if not changed or task.airflow is not None:  # Only Airflow sees an operator's templates.
        return list(changed)
    used = references_of(task)
    return [name for name in changed if used.all_params or name in used.params]
