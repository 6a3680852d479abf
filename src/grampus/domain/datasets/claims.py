"""The scheduler treats a dataset as a pool with one place, which a writer of all of it takes."""

from __future__ import annotations

from collections.abc import Iterable

from grampus.domain.workflow import PoolClaim

#: No run, and no limit of Airflow, begins the name of its pool like this.
_PREFIX = "dataset/"


def writer_claims(names: Iterable[str], trial: str) -> tuple[PoolClaim, ...]:
    """`trial` names the private versions that the task writes, or is "" for the real ones. As with
    the limits of Airflow, the name of the pool ends with its size."""
    return tuple(PoolClaim(f"{_PREFIX}{name}/{trial}/1") for name in names)


def dataset_of(pool: str) -> str:
    """Returns the dataset that a pool stands for, or ""."""
    return pool.split("/")[1] if pool.startswith(_PREFIX) else ""
