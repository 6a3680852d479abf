"""Reads the versions that the ledger has given to an attempt, for its assignment."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import NamedTuple

from msgspec.structs import replace

from grampus.domain.datasets.no_data import empty_key
from grampus.domain.datasets.options import DatasetUse, uses_of
from grampus.domain.datasets.partition_names import depth_of, is_pattern, select
from grampus.domain.datasets.records import describe_no_records, is_records, owner_of
from grampus.domain.datasets.versions import GivenDataset
from grampus.ledger.datasets.records import read_recording
from grampus.ledger.runs.dataset_flow.dated_writers import DatedWriter, find_dated_writer
from grampus.ledger.runs.dataset_flow.inputs import Inputs, read_levels
from grampus.ledger.runs.dataset_flow.selection import describe_gone, why_too_late_to_add
from grampus.ledger.runs.dataset_rows import (
    VersionKey,
    is_draft,
    latest_key,
    read_content,
    read_given,
    read_selectors,
    reader_index,
    trial_of,
    why_read_only,
)
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.partition_rows import (
    MANY_PARTITIONS,
    StoredPartition,
    read_depth,
    read_given_partitions,
    read_names_near,
    read_shape,
)
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.work.dated_reads import refuse_at_start
from grampus.storage.sqlite import Database

#: The root indexes in one assignment have at most so many bytes. Further ones are sent as blobs.
MAX_INLINE_BYTES = 32 * 1024
#: So many of the names that a reader misses are looked up in other spellings.
_MAX_RESPELLED = 12


class AssignedDatasets(NamedTuple):
    given: tuple[GivenDataset, ...] = ()
    #: Why the attempt has to fail, or "".
    refusal: str = ""
    warnings: tuple[str, ...] = ()
    #: What has to be stored first, by hash.
    new_blobs: Mapping[str, bytes] = {}


def read_assigned(queries: RunQueries, graph: Graph, run: str, index: int) -> AssignedDatasets:
    if not graph.datasets_of(index):
        return AssignedDatasets()
    new_blobs: dict[str, bytes] = {}
    with queries.database.transaction():
        if reason := refuse_at_start(queries, graph, run, index):
            return AssignedDatasets(refusal=reason)
        given, refusal = read_datasets(queries, graph, run, index, new_blobs)
        warnings = tuple(_describe_unmatched(queries.database, graph, run, index, given))
    return AssignedDatasets(given, refusal, warnings, new_blobs)


def may_get_many(queries: RunQueries, graph: Graph, run: str, index: int) -> bool:
    """Returns True if listing an attempt's partitions could hold up the event loop."""
    db = queries.database
    for use in uses_of(graph.task(index)):
        key = _read_version(db, graph, run, index, use)
        if key is not None and (shape := read_shape(db, key)):
            selectors = read_selectors(db, run, index, use.key)
            if not 0 < len(selectors) <= MANY_PARTITIONS:
                return True
            if any(is_pattern(each) or depth_of(each) < shape.depth for each in selectors):
                return True
            if use.is_write and not use.replaces and len(selectors) > 1:
                return True  # Each partition can have many layers.
    return False


def _read_version(
    db: Database, graph: Graph, run: str, index: int, use: DatasetUse
) -> VersionKey | None:
    """A task that also writes a dataset reads the version that it has got as a writer."""
    owner = index if use.is_write or use.is_also_written else reader_index(graph, index)
    key = read_given(db, run, owner, use.dataset)
    return None if use.is_also_written and key and not key.version else key


def read_datasets(
    queries: RunQueries, graph: Graph, run: str, index: int, new_blobs: dict[str, bytes]
) -> tuple[tuple[GivenDataset, ...], str]:
    """Returns the versions, or why the attempt has to fail. Adds the blobs that have to be stored
    first to `new_blobs`."""
    db = queries.database
    task, trial, room = graph.task(index), trial_of(db, run), MAX_INLINE_BYTES
    found = []
    for use in sorted(uses_of(task), key=lambda use: use.key):
        name = use.dataset
        if use.is_write and (why := why_read_only(db, run, name)):
            return (), why
        key = _read_version(db, graph, run, index, use)
        if (
            key
            and use.is_write
            and not use.partitions
            and name not in graph.written_as_latest(index)
        ):
            inputs = Inputs(db, read_levels(db, queries.graph, run, index))
            if why := why_too_late_to_add(db, inputs, key):
                return (), why
        content = None if key is None else read_content(db, key)
        if is_records(name) and content is None:
            if key is not None:
                return (), f"its version of {name} has just expired. Retry it to read the latest"
            if read_recording(queries, owner_of(name)) is None:
                return (), describe_no_records(name)
            key = VersionKey(name, "", 0)
        is_partial = use.partitions and not use.is_write
        empty = read_selectors(db, run, index, empty_key(use.key)) if is_partial else ()
        if key is None and (use.allows_missing or empty):
            key = VersionKey(name, "", 0)
        if key is None or (key.version and content is None):
            if not use.is_write and latest_key(db, name, trial).version:
                return (), describe_gone(name, key.version if key else 0)
            return (), _describe_unknown(name, may_be_optional=key is None)
        if content is not None and content.data is not None:
            if len(content.data) <= room:
                room -= len(content.data)
            else:
                new_blobs[content.hash] = content.data
                content = replace(content, data=None)
        # Workers only use the number for advice, and nobody can go back to a draft.
        base = latest_key(db, name, trial).version if is_draft(key.trial) else 0
        selectors = read_selectors(db, run, index, use.key) if use.partitions else ()
        depth = read_depth(db, key)
        given = GivenDataset(
            name, base or key.version, content, trial, selectors,
            depth=depth or 0, is_also_written=use.is_also_written,
            names_folders=use.writes_partitions,
        )  # fmt: skip
        if selectors or depth is not None or use.allows_missing:
            from grampus.scheduler.workers.given_partitions import with_partitions

            if depth is not None and (writer := _find_rebuilder(queries, run, index, use)):
                stored: list[StoredPartition] | None = writer.read_bases(key)
            else:
                stored = read_given_partitions(db, run, graph, index, name, is_write=use.is_write)
            find_near = partial(read_names_near, db, key)
            if why := _why_misspelled(db, run, use, key, selectors, stored):
                return (), why
            if isinstance(
                selected := with_partitions(given, use, stored, new_blobs, find_near, empty), str
            ):
                return (), selected
            given = selected
        found.append(given)
    return tuple(found), ""


def _why_misspelled(
    db: Database,
    run: str,
    use: DatasetUse,
    key: VersionKey,
    selectors: Sequence[str],
    stored: list[StoredPartition] | None,
) -> str:
    if stored is None or not use.allows_missing:
        return ""
    missing = select(selectors, [each.name for each in stored])[1][:_MAX_RESPELLED]
    if not missing:
        return ""
    from grampus.domain.datasets.spellings import describe_misspelled, other_spellings

    places = {place for selector in missing for place in other_spellings(selector)}
    return describe_misspelled(use.dataset, missing, read_names_near(db, key, places))


def _find_rebuilder(
    queries: RunQueries, run: str, index: int, use: DatasetUse
) -> DatedWriter | None:
    """Returns a writer of partitions if it starts from what the dates before it have left."""
    if not use.is_write or use.replaces:
        return None
    return find_dated_writer(queries.database, queries.graph, run, index, use.dataset)


def _describe_unmatched(
    db: Database, graph: Graph, run: str, index: int, given: Sequence[GivenDataset]
) -> Iterator[str]:
    """Yields a warning for each table of which `allow_missing` leaves the attempt nothing."""
    uses = {use.key: use for use in uses_of(graph.task(index))}
    for each in given:
        use = uses[each.key]
        if not (use.allows_missing and each.selectors and each.partitions):
            continue
        from grampus.domain.datasets.missing_partitions import describe_unmatched
        from grampus.domain.datasets.partitions import is_empty

        key = _read_version(db, graph, run, index, use) if is_empty(each.partitions) else None
        if key and (shape := read_shape(db, key)) and shape.partitions:
            written = read_selectors(db, run, index, use.dataset) if use.is_also_written else ()
            names = read_names_near(db, key, (each.selectors[0], *written[:1]))
            if text := describe_unmatched(use.dataset, each.selectors, names, written):
                yield text


def _describe_unknown(name: str, may_be_optional: bool) -> str:
    text = (
        f"there is no dataset {name}. To create it, run a task that writes it first, or upload a"
        f" folder: grampus dataset put {name} FOLDER"
    )
    if may_be_optional:
        text += (
            ". If the task can begin with an empty folder, add `allow_missing: true` to its entry"
            " in `reads`"
        )
    return text
