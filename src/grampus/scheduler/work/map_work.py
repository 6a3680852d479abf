"""Does the leader's part of tasks with `map`: it stores their lists in the ledger, proposes to open
further elements, and collects the results."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Iterator, Sequence

import msgspec

from grampus.clock import Clock
from grampus.domain.flow.elements import MAX_ITEM_BYTES
from grampus.domain.graph import references_of
from grampus.domain.run import IN_MEMORY_LIMIT, INLINE_LIMIT, Encoding, Value
from grampus.domain.scalars.size import format_size
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.commands import Command
from grampus.ledger.runs.flow_commands import AddItems, CollectMap, FillMap
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.ledger.runs.queries.work.elements import (
    map_counts,
    map_partials,
    map_results,
    map_results_size,
)
from grampus.ledger.runs.queries.work.open_work import OpenWork
from grampus.scheduler.work.outputs import MAX_WAIT_MS, OutputLost, TaskOutputs
from grampus.tasks.value import encode_list

#: Maximum number of elements in a piece of a list, and the sizes in bytes from which on a piece and
#: a command are full.
PIECE_ITEMS, PIECE_BYTES, COMMAND_BYTES = 100, 16 * 1024, 128 * 1024
#: How long servers that may have the result of an element can be away before the task fails, in ms.
#: It is long, because all elements are done, and a failure would also skip the tasks that follow.
MAX_COLLECT_WAIT_MS = 24 * 3_600_000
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
) -> bool:
    """Stores the list of a task in the ledger. Returns False if another command has already decided
    about the task. `pickled`: see `ItemList`.

    Raises ItemTooLarge, and what `Proposer.propose` does."""
    for number, item in enumerate(items):
        length = len(bytes(item)) * 3 // 4 if pickled else len(bytes(item))
        if length > MAX_ITEM_BYTES:
            size = format_size(length)
            text = (
                f"element {number} has {size} (allowed: {MAX_ITEM_BYTES >> 10} KiB): pass paths"
                " instead"
            )
            raise ItemTooLarge(text)
    for first, pieces in _commands(items, pickled):
        command = AddItems(
            clock.now(), epoch, work.run, work.index, work.opened, first, tuple(pieces)
        )
        (answer,) = await proposer.propose(command)
        if answer is not True:
            return False
    return True


def _commands(
    items: Sequence[msgspec.Raw], pickled: bool
) -> Iterator[tuple[int, list[tuple[int, bytes]]]]:
    """Yields the first number and the pieces of each command."""
    first, pieces, size = 0, list[tuple[int, bytes]](), 0
    start = 0
    while start < len(items):
        end, length = start, 0
        while end < len(items) and end - start < PIECE_ITEMS and length < PIECE_BYTES:
            length += len(bytes(items[end]))
            end += 1
        piece = {"pickles": items[start:end]} if pickled else items[start:end]
        pieces.append((end - start, _ENCODER.encode(piece)))
        size, start = size + length, end
        if size >= COMMAND_BYTES:
            yield first, pieces
            first, pieces, size = start, [], 0
    if pieces or not items:
        yield first, pieces


async def do_map_work(
    reads: RunReaders, clock: Clock, epoch: int, work: OpenWork, outputs: TaskOutputs
) -> Command | None:
    """Returns the command for a piece of work of a task with `map` that is RUNNING. Returns None if
    its run was deleted meanwhile."""
    if work.kind == "fill":
        return FillMap(clock.now(), epoch, work.run, work.index, work.opened)
    size = await reads.query_with_retries(map_results_size, work.run, work.index)
    if size is None:
        return None
    output, reason = None, ""
    if size <= IN_MEMORY_LIMIT:
        try:
            # Results of other lists may be read at the same time.
            async with outputs.reserve(size):
                values = await reads.query_with_retries(_read_results, work)
                if values is None:
                    return None
                output = await _store(work, values, outputs)
        except OutputLost as error:
            # Users read the results too. So this is a failure even if no task uses them.
            reason = str(error)
    elif await reads.query_with_retries(_is_used, work):
        reason = f"the results of {work.task.name} have {format_size(size)} together: return paths"
    return CollectMap(clock.now(), epoch, work.run, work.index, work.opened, output, reason)


def _read_results(queries: RunQueries, work: OpenWork) -> list[Value | None] | None:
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


async def _store(work: OpenWork, values: Sequence[Value | None], outputs: TaskOutputs) -> Value:
    """Returns the list of these values. It is stored as a blob if it is long. Raises OutputLost."""
    # A cleanup should not wait for a day.
    wait = MAX_WAIT_MS if work.kind == "partial" else MAX_COLLECT_WAIT_MS
    # If one could not be read before, a new try does not read all the others first.
    for value in values:
        if value is not None and outputs.is_awaited(work.run, value):
            await outputs.read(work.run, work.task.name, value, wait)
    encoded: list[tuple[Encoding, bytes] | None] = []
    for value in values:
        if value is None:
            encoded.append(None)
        else:
            data = await outputs.read(work.run, work.task.name, value, wait)
            encoded.append((value.encoding, data))
    encoding, content = await asyncio.to_thread(encode_list, encoded)
    if len(content) <= INLINE_LIMIT:
        return Value(encoding, content, None, len(content))
    hash = await asyncio.to_thread(lambda: hashlib.sha256(content).hexdigest())
    await outputs.put(hash, content)
    return Value(encoding, None, hash, len(content))
