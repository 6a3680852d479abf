"""Tells an attempt that is too large for this worker's disk from one that only has to wait."""

from __future__ import annotations

from grampus.domain.cluster.small_disks import describe_small_disk
from grampus.protocol import Invocation
from grampus.storage.blob_store import DiskFull
from grampus.worker.disk.owner import Disk
from grampus.worker.staging.needed_blobs import needed_inputs


def describe_too_large(invocation: Invocation, refusal: DiskFull, disk: Disk) -> str:
    """Returns the error if its data wouldn't even fit on the empty disk, or ""."""
    inputs = {blob.hash: blob.size for blob in needed_inputs(invocation)}
    datasets = sum(given.content.size for given in invocation.datasets if given.content)
    # Inputs can share columns, so their sum would be too much.
    needed = max(refusal.size, datasets + max(inputs.values(), default=0))
    return describe_small_disk(needed, disk.capacity()) if needed > disk.capacity() else ""


async def describe_vain_wait(refusal: DiskFull, disk: Disk) -> str:
    """For an attempt whose time is up. Returns "" if other tasks will free some room, or if the
    disk is full for every task, which is the worker's trouble."""
    new_bytes = 0 if disk.measure_new is None else await disk.measure_new()
    room = new_bytes + await disk.make_room(refusal.size) + disk.spare_bytes()
    is_vain = disk.count_tasks() <= 1 and disk.spare_bytes() and room < refusal.size
    return describe_small_disk(refusal.size, room) if is_vain else ""
