"""Uploads partitions, and stages them in pieces. They all become one version, or none does."""

from __future__ import annotations

import os
import shlex
import uuid
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from msgspec import Struct

from grampus.datasets.blobs import Damaged
from grampus.datasets.index import read_index
from grampus.datasets.named_folders import all_at, name_some
from grampus.datasets.partition_layout import Layout
from grampus.datasets.partitioned import commit_partitions
from grampus.datasets.progress import Progress
from grampus.domain.datasets.partition_names import LOOSE, takes_all
from grampus.domain.datasets.partitions import MAX_STAGED_AT_ONCE, Partition, PartitionChange
from grampus.domain.datasets.versions import MAX_BLOBS, unpack_hashes
from grampus.errors import Refused, UsageError
from grampus.http_client.transport import Transport
from grampus.sdk.answers.datasets import DatasetVersion, FileCounts
from grampus.sdk.datasets.addresses import Address
from grampus.sdk.datasets.lanes import Lanes
from grampus.sdk.datasets.parts import WORK_S, Parts, dataset_path
from grampus.sdk.datasets.upload_layout import plan_upload
from grampus.sdk.http.documents import API, Documents
from grampus.tasks.reports.run_warnings import warn


class _Stored(Struct):
    path: str
    hash: str
    size: int
    files: int


def list_stored(api: Documents, address: Address, run: str | None = None) -> list[Partition]:
    """Returns them without their fingerprints."""
    rows = api.items(f"{address.version_path}/partitions", _Stored, {"run": run, **address.query})
    return [Partition(row.path, row.hash, row.size, row.files, b"") for row in rows]


def warn_of_skipped(path: str) -> None:
    warn(f"left out {path}, which is a socket or a named pipe")


class PartitionUpload:
    """Its methods for staging return the body of the request that adds the version."""

    def __init__(
        self,
        transport: Transport,
        address: Address,
        latest: DatasetVersion | None,
        progress: Progress,
    ) -> None:
        self._transport, self._address = transport, address
        self._latest, self._progress = latest, progress
        self.parts, self.path = Parts(transport, address.name), dataset_path(address.name)
        self.key = uuid.uuid4().hex
        #: What has been staged, and from where.
        self.counts, self.folders = FileCounts(), list[Path]()

    def check_access(self) -> None:
        """Checks the name and your rights before anything is read."""
        self._send([])

    def stage(self, root: Path, replaces: bool) -> dict[str, Any]:
        address, latest = self._address, self._latest
        if latest is not None and latest.depth is None:
            raise Refused(
                f"dataset {address.name} isn't partitioned. Put all of it, or first run: grampus"
                f" dataset convert {address.name}"
            )
        self.check_access()
        base, depth = (latest.version, latest.depth or 0) if latest else (0, 0)
        rows = list_stored(Documents(self._transport), address.at(base)) if base else []
        existing = {row.name: row for row in rows}
        layout = plan_upload(root, address, depth, max(existing, default=""))
        is_mirror = replaces or not address.selector
        layout.deleted = sorted(existing.keys() - layout.paths.keys()) if is_mirror else []
        if not replaces and (lacking := list(filter(None, layout.deleted))):
            raise Refused(
                f"{root} lacks {name_some(lacking)}. To keep the dataset's other partitions, run:"
                f" grampus dataset put '{address.name}/*' {shlex.quote(str(root))}. To delete them,"
                " pass --replace (in Python, replace=True)"
            )
        if not is_mirror and LOOSE in layout.paths and LOOSE in existing:
            self._protect_loose_files(root, layout, existing[LOOSE])
        is_whole = takes_all(address.selectors)
        self.folders = [root] if is_whole else [root / path for path in layout.paths.values()]
        return self._upload(root, layout, existing) | {"base": base if is_mirror else 0}

    def _protect_loose_files(self, root: Path, layout: Layout, stored: Partition) -> None:
        """They are replaced together, so a marker such as `_SUCCESS` would delete all others."""
        try:
            entries = read_index(stored.content, self.parts.fetch).entries.values()
        except Damaged:  # The upload repairs that.
            return
        files = [os.fsdecode(each.path) for each in entries if each.size or each.target]
        if lacking := [file for file in files if not os.path.lexists(root / file)]:
            del layout.paths[LOOSE]
            warn(
                f"left out the files that lie outside the partitions in {root}, because they would"
                f" replace the dataset's {name_some(lacking)}. To change those, get and put all of"
                f" {self._address.name}"
            )

    def stage_conversion(self, copy: Path, base: int) -> dict[str, Any]:
        """`copy` has the files of the version `base`."""
        address = self._address
        depth = address.selector.count("*")
        try:
            layout = plan_upload(copy, address._replace(selector=""), depth, "")
            if layout.paths and not any(layout.paths):
                raise UsageError(f"it has no folders such as {all_at(depth).replace('*', 'day=5')}")
            return self._upload(copy, layout, {}) | {"base": base, "converts": True}
        except UsageError as error:
            why = str(error).replace(str(copy), address.name)
            raise Refused(f"dataset {address.name} can't be converted: {why}") from None

    def _upload(
        self, root: Path, layout: Layout, existing: Mapping[str, Partition]
    ) -> dict[str, Any]:
        with Lanes(self.parts) as lanes:
            replaced = [existing[name] for name in layout.paths if name in existing]
            bases = lanes.open(replaced, skips_damaged=True)
            blobs = sorted({hash for each in bases.values() for hash in each.contents.blobs})
            lost = set[str]()
            for at in range(0, len(blobs), MAX_BLOBS):
                lost.update(self.parts.missing(blobs[at : at + MAX_BLOBS]))
            changes, added, _ = commit_partitions(
                root, layout, bases, lanes.gather, lost=lost, on_skipped=warn_of_skipped,
                store_pack=partial(lanes.gather, for_bucket=True), progress=self._progress,
            )  # fmt: skip
        for piece in _in_pieces(changes):
            self._send(piece)
        stored = {each.name for each in changes if each.name and each.partition}
        self.counts = FileCounts(
            added=len(stored - existing.keys()),
            changed=len(stored & existing.keys()),
            removed=len(list(filter(None, layout.deleted))),
        )
        return {"count": len(changes), "depth": layout.depth, "added": added}

    def _send(self, changes: Sequence[PartitionChange]) -> None:
        stored = [each.partition for each in changes if each.partition]
        body = {
            "stored": [_Stored(each.path, each.hash, each.size, each.files) for each in stored],
            "deleted": [each.name for each in changes if each.partition is None],
        }
        path, headers = f"{API}{self.path}/staged-partitions", {"Idempotency-Key": self.key}
        send = partial(
            self._transport.request, "POST", path, body=body, headers=headers, work=WORK_S
        )
        self.parts.patiently(send)


def _in_pieces(changes: Sequence[PartitionChange]) -> Iterator[list[PartitionChange]]:
    piece, blobs = list[PartitionChange](), 0
    for change in changes:
        needed = len(unpack_hashes(change.blobs))
        if len(piece) == MAX_STAGED_AT_ONCE or blobs + needed > MAX_BLOBS:
            yield piece
            piece, blobs = [], 0
        piece.append(change)
        blobs += needed
    if piece:
        yield piece
