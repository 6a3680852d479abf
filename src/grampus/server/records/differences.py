"""Stores a preflight's examples with the records, whose rights and expiry then apply to them."""

from __future__ import annotations

from msgspec import msgpack
from msgspec.structs import replace

from grampus.api.backend import BlobStore
from grampus.api.datasets.records import read_whole
from grampus.datasets.records.listing import Difference, read_listing, without_orphans
from grampus.domain.datasets.records import records_of
from grampus.domain.datasets.versions import Content, pack_hashes
from grampus.errors import Refused
from grampus.ledger.datasets.commands import StoreRecords
from grampus.ledger.datasets.records import read_root
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.server.records.keeper import MAX_TRIES, once


async def store_differences(
    proposer: Proposer,
    reads: RunReaders,
    blobs: BlobStore,
    now: int,
    service: str,
    differences: tuple[Difference, ...],
) -> None:
    """They replace the previous preflight's examples. Raises GrampusError and OSError."""
    name = records_of(service)
    for _ in range(MAX_TRIES):
        base, root = await reads.query(read_root, name)
        if not root:
            return
        before = read_listing(await read_whole(blobs, root))
        listing = without_orphans(replace(before, differences=differences))
        if listing == before:
            return
        hash, _ = await blobs.add(once(msgpack.encode(listing)))
        content = Content(hash, None, sum(each.size for each in listing.segments), 1)
        command = StoreRecords(
            now, name, base, content, pack_hashes({hash}), pack_hashes({root}), 0, has_deleted=False
        )
        if await proposer.propose(command) == [True]:
            return
    raise Refused(f"{name} keeps changing")
