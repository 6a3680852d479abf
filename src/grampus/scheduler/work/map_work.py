"""Does the leader's part of tasks with `map`: it stores their lists in the ledger, proposes to open
further elements, and collects the results."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Iterator, Sequence
from functools import partial

import msgspec

from grampus.clock import Clock
from grampus.domain.flow.elements import MAX_ITEM_BYTES, MAX_LIST_BYTES, MAX_OUTLINED_ITEM_BYTES
from grampus.domain.graph import references_of
from grampus.domain.run import IN_MEMORY_LIMIT, INLINE_LIMIT, Encoding, Value
from grampus.domain.scalars.size import format_size
from grampus.domain.templates.template import sole_reference
from grampus.domain.workflow import Python, StartWorkflow
from grampus.ledger.outputs.commands import MAX_HASHES, KeepListed
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.commands import COMMAND_LIMIT, Command
from grampus.ledger.runs.flow_commands import AddItems, CollectMap, FillMap
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.ledger.runs.queries.work.elements import (
    ResultSizes,
    map_counts,
    map_partials,
    map_results,
    map_results_size,
)
from grampus.ledger.runs.queries.work.open_work import OpenWork
from grampus.scheduler.work.outputs import MAX_WAIT_MS, OutputLost, TaskOutputs
from grampus.scheduler.work.result_list import ResultList, trailer_of_json

#: Maximum number of elements in a piece of a list, and the sizes in bytes from which on a piece and
#: a command are full.
PIECE_ITEMS, PIECE_BYTES, COMMAND_BYTES = 100, 16 * 1024, 128 * 1024
#: How long servers that may have the result of an element can be away before the task fails, in ms.
#: It is long, because all elements are done, and a failure would also skip the tasks that follow.
MAX_COLLECT_WAIT_MS = 24 * 3_600_000
#: Pickled results that are larger together are not joined. Their list refers to them.
MAX_JOINED_BYTES = 1024 * 1024
_NULL = Value("json", b"null", None, 4)
_ENCODER = msgspec.json.Encoder()


class ItemTooLarge(Exception):
    """An element of a list has more than MAX_ITEM_BYTES."""


async def add_items(
    proposer: Proposer,
    clock: Clock,
    epoch: int,
    work: OpenWork,
    items: Sequence[msgspec.Raw],
    pickled: bool = False,
    params: Sequence[msgspec.Raw] = (),
) -> bool:
    """Stores the list of a task in the ledger. Returns False if another command has already decided
    about the task. `pickled` and `params`: see `ItemList`.

    Raises ItemTooLarge, and what `Proposer.propose` does."""
    is_outlined = pickled and isinstance(work.task.action, StartWorkflow)
    limit = MAX_OUTLINED_ITEM_BYTES if is_outlined else MAX_ITEM_BYTES
    for number, item in enumerate(items):
        length = len(bytes(item)) * 3 // 4 if pickled else len(bytes(item))
        if length > limit:
            size = format_size(length)
            unit = "element" if work.task.batch is None else "the only element of batch"
            text = f"{unit} {number} has {size} (allowed: {limit >> 10} KiB): pass paths instead"
            raise ItemTooLarge(text)
    for first, pieces in _commands(items, pickled, params):
        command = AddItems(
            clock.now(), epoch, work.run, work.index, work.opened, first, tuple(pieces)
        )
        (answer,) = await proposer.propose(command)
        if answer is not True:
            return False
    return True


def _commands(
    items: Sequence[msgspec.Raw], pickled: bool, params: Sequence[msgspec.Raw]
) -> Iterator[tuple[int, list[tuple[int, bytes]]]]:
    """Yields the first number and the pieces of each command."""
    first, pieces, size = 0, list[tuple[int, bytes]](), 0
    start = 0
    while start < len(items):
        end, length = start, 0
        while end < len(items) and end - start < PIECE_ITEMS and length < PIECE_BYTES:
            length += len(items[end]) + (len(params[end]) if end < len(params) else 0)
            end += 1
        if pieces and size + length > COMMAND_LIMIT - PIECE_BYTES:
            yield first, pieces
            first, pieces, size = start, [], 0
        piece: object = items[start:end]
        if pickled:
            piece = {"params": params[start:end], "pickles": piece}
        pieces.append((end - start, _ENCODER.encode(piece)))
        size, start = size + length, end
        if size >= COMMAND_BYTES:
            yield first, pieces
            first, pieces, size = start, [], 0
    if pieces or not items:
        yield first, pieces


async def do_map_work(
    reads: RunReaders,
    clock: Clock,
    epoch: int,
    work: OpenWork,
    outputs: TaskOutputs,
    proposer: Proposer,
) -> Command | None:
    """Returns the command for a piece of work of a task with `map` that is RUNNING. Returns None if
    its run was deleted meanwhile."""
    if work.kind == "fill":
        return FillMap(clock.now(), epoch, work.run, work.index, work.opened)
    sizes = await reads.query_with_retries(map_results_size, work.run, work.index)
    if sizes is None:
        return None
    refers = await _should_refer(reads, work, sizes)
    output, reason, size = None, "", sizes.inline if refers else sizes.total
    if size <= IN_MEMORY_LIMIT:
        try:
            # Results of other lists may be read at the same time.
            async with outputs.reserve(size):
                values = await reads.query_with_retries(read_results, work)
                if values is None:
                    return None
                output, needs = await _store(work, values, outputs, refers)
            await keep_listed(proposer, clock, work, output, needs)
        except OutputLost as error:
            # Users read the results too. So this is a failure even if no task uses them.
            reason = str(error)
    elif await reads.query_with_retries(_is_used, work):
        reason = f"the results of {work.task.name} have {format_size(size)} together: return paths"
    return CollectMap(clock.now(), epoch, work.run, work.index, work.opened, output, reason)


async def _should_refer(reads: RunReaders, work: OpenWork, sizes: ResultSizes) -> bool:
    """Small lists hold their elements, and JSON stays JSON as long as that works."""
    if sizes.total > IN_MEMORY_LIMIT:
        return True
    if sizes.pickled:
        return sizes.total > MAX_JOINED_BYTES
    is_too_large = sizes.largest > MAX_ITEM_BYTES or sizes.total > MAX_LIST_BYTES
    is_python = isinstance(work.task.action, Python)
    return is_too_large and is_python and await reads.query_with_retries(_is_mapped, work)


def _is_mapped(queries: RunQueries, work: OpenWork) -> bool:
    """Returns True if the results are the list of another `map`."""
    graph, whole = queries.graph(work.workflow, work.version), ("tasks", work.task.name, "output")
    lists = [] if graph is None else [task.map for task in graph.tasks]
    return any(isinstance(each, str) and sole_reference(each) == whole for each in lists)


def read_results(queries: RunQueries, work: OpenWork) -> list[Value | None] | None:
    """Returns None if the run does not exist any more."""
    with queries.database.transaction():
        if map_counts(queries, work.run, work.index) is None:
            return None
        read = map_partials if work.kind == "partial" else map_results
        return read(queries, work.run, work.index)


def _is_used(queries: RunQueries, work: OpenWork) -> bool:
    """Returns True if a task uses the results."""
    graph = queries.graph(work.workflow, work.version)
    tasks = () if graph is None else graph.tasks
    return any(work.task.name in references_of(task).tasks for task in tasks)


async def _store(
    work: OpenWork,
    values: Sequence[Value | None],
    outputs: TaskOutputs,
    refers: bool,
) -> tuple[Value, tuple[str, ...]]:
    """Returns the list of these values, and the blobs that it needs. It is stored as a blob if it
    is long. Raises OutputLost."""
    # A cleanup should not wait for a day.
    wait = MAX_WAIT_MS if work.kind == "partial" else MAX_COLLECT_WAIT_MS
    read = partial(outputs.read, work.run, work.task.name, max_wait=wait)
    read_end = partial(outputs.read_end, work.run, work.task.name, max_wait=wait)
    results, listed = [value or _NULL for value in values], ResultList()
    # If one could not be read before, a new try does not read all the others first.
    for value in results:
        if outputs.is_awaited(work.run, value):
            await (read_end if refers else read)(value)
    encoding: Encoding
    if not refers and all(value.encoding == "json" for value in results):
        parts = [await read(value) for value in results]
        encoding, content = "json", await asyncio.to_thread(lambda: b"[%s]" % b",".join(parts))
    else:
        for number, value in enumerate(results):
            if value.blob is None:
                listed.contain(value, value.data or b"")
            elif not refers or value.encoding == "notebook":
                await asyncio.to_thread(listed.contain, value, await read(value))
            elif value.encoding == "pickle":
                listed.refer(value, await read_end(value))
            else:
                data = await read(value) if value.size <= MAX_LIST_BYTES else None
                listed.refer(value, trailer_of_json(data))
            if number % PIECE_ITEMS == 0:
                await asyncio.sleep(0)  # A long list must not hold up the event loop.
        encoding, content = "pickle", await asyncio.to_thread(listed.encode)
    return await store_list(outputs, encoding, content), tuple(listed.needs)


async def store_list(outputs: TaskOutputs, encoding: Encoding, content: bytes) -> Value:
    if len(content) <= INLINE_LIMIT:
        return Value(encoding, content, None, len(content))
    hash = await asyncio.to_thread(lambda: hashlib.sha256(content).hexdigest())
    await outputs.put(hash, content)
    return Value(encoding, None, hash, len(content))


async def keep_listed(
    proposer: Proposer, clock: Clock, work: OpenWork, output: Value, needs: tuple[str, ...]
) -> None:
    """Keeps the blobs that a list `needs` for as long as the list."""
    for start in range(0, len(needs), MAX_HASHES):
        assert output.blob is not None
        some = needs[start : start + MAX_HASHES]
        await proposer.propose(KeepListed(clock.now(), work.run, work.index, output.blob, some))
