"""Makes the change of a partitioned dataset from a writer's folder. It blocks."""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import NamedTuple

from msgspec.structs import replace

from grampus.datasets.blobs import Store
from grampus.datasets.partition_layout import Writer, list_tree, plan_layout
from grampus.datasets.partitioned import commit_partitions
from grampus.datasets.progress import Progress
from grampus.datasets.reading import Secrets
from grampus.domain.datasets.partition_names import LOOSE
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
    writer = Writer(given.selectors, loan.replaces, given.depth)
    layout = plan_layout(list_tree(folder, saving.progress), writer, opened.existing or ())
    committed = commit_partitions(
        folder, layout, opened.partitions, scan=copy.record.scan, path=loan.path, **saving._asdict()
    )
    new_blobs: dict[str, bytes] = {}
    changes = encode_list(committed.changes, new_blobs)
    for hash, data in new_blobs.items():
        saving.store(hash, data)
    copy.record = replace(copy.record, scan=committed.scan, size=layout.size)
    change = PartitionedChange(given.dataset, layout.depth, changes, committed.added)
    warnings = layout.describe_losses(given.dataset)
    untouched = opened.partitions.keys() - {each.name for each in committed.changes} - {LOOSE}
    deleted = [name for name in layout.deleted if name != LOOSE]
    if writer.has_whole_dataset and opened.partitions and deleted and layout.size and not untouched:
        warnings.append(_describe_overwrite(given.dataset, deleted))
    return change, warnings


def _describe_overwrite(dataset: str, deleted: list[str]) -> str:
    """Many tools empty the whole folder when they are asked to overwrite."""
    return (
        f"it deleted every partition of {dataset} that it didn't write, such as {deleted[0]}. To"
        f" keep those, write `{dataset}/*` with `replace: true`. If you mean to replace the whole"
        f" table, write `{dataset}` with `replace: true`"
    )
