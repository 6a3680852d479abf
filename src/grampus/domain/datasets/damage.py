"""The error of an attempt whose version is not whole. Its worker writes it, and the ledger, which
knows the other versions, adds the advice."""

from __future__ import annotations

import re
from shlex import quote

from grampus.domain.datasets.versions import version_name

_DAMAGE = re.compile(r"dataset (\w+)@\d+ is not whole: its part ([0-9a-f]{64}) ")


def describe_damage(dataset: str, version: int, blob: str, problem: str) -> str:
    """`problem` completes a sentence about the blob, such as "is missing"."""
    return f"dataset {version_name(dataset, version)} is not whole: its part {blob} {problem}"


def find_damage(error: str) -> tuple[str, str] | None:
    """Returns the dataset and the blob that an error of `describe_damage` names."""
    found = _DAMAGE.match(error)
    return None if found is None else (found[1], found[2])


def advise(dataset: str, whole: int | None, partition: str = "") -> str:
    """`whole` is the newest version that doesn't need the blob."""
    target = quote(f"{dataset}/{partition}") if partition else dataset
    if whole is None:
        return (
            ". Every version needs that part. Restore a snapshot, or replace the data:"
            f" grampus dataset put {target} FOLDER"
        )
    name = version_name(dataset, whole)
    return (
        f". The last version that doesn't need it is {name}. To go back to it, run:"
        f" grampus dataset put {target} {name}"
    )
