"""Makes the change of a partitioned dataset from a writer's folder. It blocks."""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import NamedTuple

from msgspec.structs import replace

from grampus.datasets.blobs import Store
from grampus.datasets.partition_layout import Writer, check_for_data, list_tree, plan_layout
from grampus.datasets.partitioned import commit_partitions
from grampus.datasets.progress import Progress
from grampus.datasets.reading import Secrets
from grampus.domain.datasets.partitions import encode_list
from grampus.domain.datasets.versions import PartitionedChange
from grampus.worker.datasets.copies import Copy
from grampus.worker.datasets.versions import Opened


class Saving(NamedTuple):
    """The arguments of `commit_partitions` that come from the attempt."""

    store: Store
    store_pack: Store
    lost: Collection[str]
    on_skipped: Callable[[str], object]
    secrets: Secrets | None
    progress: Progress


def save_partitions(
    folder: str, copy: Copy, opened: Opened, saving: Saving
) -> tuple[PartitionedChange, list[str]]:
    """Returns the change and its warnings, and updates the copy's record. Raises as `commit`."""
    loan = copy.record.loan
    assert loan is not None
    given = loan.given
    writer = Writer(given.selectors, loan.replaces, given.depth, given.names_folders)
    tree = list_tree(folder, saving.progress)
    layout = plan_layout(tree, writer, opened.existing or ())
    if loan.needs_data:
        check_for_data(tree, layout)
    committed = commit_partitions(
        folder, layout, opened.partitions, scan=copy.record.scan, path=loan.path, **saving._asdict()
    )
    new_blobs: dict[str, bytes] = {}
    changes = encode_list(committed.changes, new_blobs)
    for hash, data in new_blobs.items():
        saving.store(hash, data)
    copy.record = replace(copy.record, scan=committed.scan, size=layout.size)
    change = PartitionedChange(given.dataset, layout.depth, changes, committed.added)
    return change, layout.describe_losses(given.dataset)
