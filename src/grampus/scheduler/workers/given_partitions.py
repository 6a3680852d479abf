"""Adds the partitions that an attempt names to the version that it gets."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from msgspec.structs import replace

from grampus.domain.datasets.missing_partitions import describe_missing
from grampus.domain.datasets.options import DatasetUse
from grampus.domain.datasets.partition_names import depth_of, select
from grampus.domain.datasets.partitions import encode_list
from grampus.domain.datasets.versions import GivenDataset
from grampus.ledger.runs.apply.datasets.partition_commits import describe_unpartitioned
from grampus.ledger.runs.partition_rows import StoredPartition


def with_partitions(
    given: GivenDataset,
    use: DatasetUse,
    stored: list[StoredPartition] | None,
    new_blobs: dict[str, bytes],
    find_near: Callable[[Sequence[str]], list[str]],
    empty: Sequence[str] = (),
) -> GivenDataset | str:
    """Returns why the attempt has to fail instead, if so. `given` has its selectors and depth, and
    `stored` is None unless its version is partitioned. `find_near` is `read_names_near` for it.
    `empty` has the selectors that match nothing because their writers had no data."""
    if stored is None and given.version:  # The worker selects a reader's folders.
        return describe_unpartitioned(use.dataset) if use.is_write else given
    if stored is None and not (use.is_write or use.allows_missing or empty):
        return given
    if why := _why_wrong_depth(given, use):
        return why
    if not use.is_write and not use.allows_missing:
        absent = select(given.selectors, [each.name for each in stored or ()])[1]
        if missing := [each for each in absent if each not in empty]:
            return describe_missing(use.dataset, missing, find_near(missing[:1]))
    listed = encode_list([each.partition for each in stored or ()], new_blobs)
    return replace(given, content=None, partitions=listed)


def _why_wrong_depth(given: GivenDataset, use: DatasetUse) -> str:
    name, depth = given.dataset, given.depth
    for selector in given.selectors if depth else ():
        is_above = use.is_write and selector != "*" and depth_of(selector) < depth
        if (is_above and not given.names_folders) or depth_of(selector) > depth:
            levels = "1 level" if depth == 1 else f"{depth} levels"
            return (
                f"the partitions of dataset {name} have {levels}, but {selector} has"
                f" {depth_of(selector)}. To see their names: grampus dataset show '{name}/*'"
            )
    return ""
