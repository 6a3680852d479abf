"""The error of an attempt whose data doesn't fit on its worker's disk. The worker writes it, and
the leader, which knows the other workers, decides whether the task fails."""

from __future__ import annotations

from grampus.domain.scalars.size import describe_size

_BEGINNING = "its data doesn't fit on the worker's disk: "


def describe_small_disk(needed: int, room: int) -> str:
    return (
        f"{_BEGINNING}it needs {describe_size(needed)}, and there is room for"
        f" {describe_size(room)}. Free some space, or use a group whose workers have larger disks"
    )


def is_small_disk(error: str) -> bool:
    return error.startswith(_BEGINNING)
