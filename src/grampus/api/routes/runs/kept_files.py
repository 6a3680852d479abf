"""Finds the files of a task in its archives. A gang has one for each member."""

from __future__ import annotations

import asyncio
import zipfile
from typing import NamedTuple

from grampus.api.backend import BlobStore
from grampus.api.routes.runs.archive_index import index_of
from grampus.domain.access.caller import Caller
from grampus.domain.access.roles import Role
from grampus.domain.training.file_patterns import is_selected
from grampus.domain.training.gang_files import UNMATCHED, join_files, unmatched_by_all
from grampus.domain.training.job_files import max_kept
from grampus.domain.training.unlisted_files import UNLISTED
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.work.member_files import read_member_files
from grampus.ledger.runs.queries.work.tracking import files_of_attempt

_MAX_REMEMBERED = 2


class Archives(NamedTuple):
    run: str
    attempt: int
    #: The blobs by task or member, in the order of the ranks.
    hashes: dict[str, str]
    left_out: list[str]
    #: See `MemberFiles.loss` and `doubt`.
    loss: str
    #: Whether the caller gets their unlisted files too.
    is_for_author: bool = False
    #: For a job, which keeps files without being asked: the patterns of those that others get.
    named: tuple[str, ...] | None = None


class KeptFile(NamedTuple):
    archive: str
    entry: zipfile.ZipInfo


class Listing(NamedTuple):
    files: dict[str, KeptFile]
    warnings: list[str]


#: A download asks for each file separately.
_listings: dict[tuple[object, ...], Listing] = {}


def is_author(queries: RunQueries, caller: Caller, run: str) -> bool:
    return any(caller.may(Role.AUTHOR, name) for name in queries.workflows_of([run]).values())


def find_archives(queries: RunQueries, run: str, task: str, attempt: int | None) -> Archives | None:
    """Returns None if there is no such run or task."""
    if (found := files_of_attempt(queries, run, task, attempt)) is None:
        return None
    number, own = found
    members = read_member_files(queries, run, task, number)
    hashes = {task: own.blob} if own and own.blob else {}
    texts = [each.left_out for each in (own, *members.kept.values()) if each]
    lines = (line for text in texts for line in text.splitlines() if not line.endswith(UNMATCHED))
    left_out = [*unmatched_by_all(texts), *dict.fromkeys(lines)]
    loss, named = members.loss or members.doubt, _named_by_job(queries, run, task)
    return Archives(run, number, hashes | members.archives, left_out, loss, named=named)


def _named_by_job(queries: RunQueries, run: str, task: str) -> tuple[str, ...] | None:
    inputs = queries.run_inputs(run)
    graph = inputs and queries.graph(*inputs[:2])
    if not graph or (index := graph.find(task.partition(".")[0])) is None:
        return None
    declared = graph.task(index)
    return tuple(declared.files) if max_kept(declared.env) else None


async def list_archives(blobs: BlobStore, archives: Archives) -> Listing:
    key = archives.run, archives.is_for_author, archives.named, *archives.hashes.items()
    if key in _listings:
        return _listings[key]
    indexes = {}
    for member, hash in archives.hashes.items():
        with await blobs.open_file(hash) as file:
            indexes[member] = await asyncio.to_thread(index_of, hash, file)
    named = None if archives.is_for_author else archives.named
    listed = {
        member: {
            path: entry
            for path, entry in index.items()
            if not path.startswith(UNLISTED) and (named is None or is_selected(named, path))
        }
        for member, index in indexes.items()
    }
    joined = await asyncio.to_thread(join_files, listed)
    files = {
        path: KeptFile(archives.hashes[member], indexes[member][path])
        for path, member in joined.owners.items()
    }
    for member, index in indexes.items() if archives.is_for_author else ():
        for path in sorted(index.keys() - listed[member].keys()):
            name = path.removeprefix(UNLISTED)
            kept = KeptFile(archives.hashes[member], index[path])
            files[f"{member}/{name}" if name in files else name] = kept
    listing = _listings[key] = Listing(files, joined.warnings(archives.run))
    if len(_listings) > _MAX_REMEMBERED:
        del _listings[next(iter(_listings))]
    return listing
