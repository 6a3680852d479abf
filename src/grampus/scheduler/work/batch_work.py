"""Joins the results of a map's batches to one list, and counts the elements that have failed."""

from __future__ import annotations

import asyncio
import io
from collections.abc import Sequence

import msgspec

from grampus.clock import Clock
from grampus.domain.flow.batches import ElementFailure
from grampus.domain.run import IN_MEMORY_LIMIT, Encoding, Value
from grampus.domain.run_warnings import NAMED_ELEMENTS, describe_tolerated
from grampus.domain.scalars.size import format_size
from grampus.domain.scalars.stored_reason import storable_reason
from grampus.domain.values.trailer import Trailer, read_trailer
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.commands import Command
from grampus.ledger.runs.flow_commands import CollectMap, MarkBatches
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.ledger.runs.queries.work.elements import map_results_size
from grampus.ledger.runs.queries.work.open_work import OpenWork
from grampus.scheduler.work.map_work import (
    MAX_COLLECT_WAIT_MS,
    keep_listed,
    read_results,
    store_list,
)
from grampus.scheduler.work.outputs import OutputLost, TaskOutputs
from grampus.scheduler.work.result_list import ResultList

#: A batch's result as JSON, and the outline of a pickled one, have the same shape.
_BATCH = msgspec.json.Decoder(tuple[list[msgspec.Raw], list[ElementFailure]])
#: How many batches get the error of their first failed element as their reason.
_MAX_REASONS = 100


class UnreadableBatch(Exception):
    """The results of the batches can't be joined."""


class JoinedBatches:
    """Add the results of the batches in order."""

    def __init__(self, encoding: Encoding) -> None:
        """`encoding` is "json" if that of every batch is."""
        self.encoding, self.listed = encoding, ResultList()
        self._texts: list[bytes] = []
        self.total = self.failed = 0
        #: The first failures of each batch.
        self.failures: list[list[ElementFailure]] = []

    def add(self, value: Value, content: bytes | Trailer) -> None:
        """`content` is the trailer of a pickled blob, or the bytes of any other value."""
        if value.encoding == "pickle" and isinstance(content, bytes):
            content = read_trailer(io.BytesIO(content), with_outline=True)
        try:
            data = content if isinstance(content, bytes) else content.outline or b""
            parts, failures = _BATCH.decode(data)
        except (ValueError, RecursionError):
            text = f"the results of batch {len(self.failures)} are missing, or too large to join"
            raise UnreadableBatch(f"{text}: lower `batch`, or remove it") from None
        self.total += len(parts)
        self.failed += len(failures)
        self.failures.append(failures[:NAMED_ELEMENTS])
        if self.encoding == "json":
            self._texts.append(b",".join(parts))
        elif isinstance(content, bytes):
            for part in map(bytes, parts):
                self.listed.contain(Value("json", part, None, len(part)), part)
        else:
            self.listed.add_batch(value, content, [bytes(part) for part in parts])

    def encode(self) -> bytes:
        return b"[%s]" % b",".join(self._texts) if self.encoding == "json" else self.listed.encode()


async def collect_batches(
    reads: RunReaders,
    clock: Clock,
    epoch: int,
    work: OpenWork,
    outputs: TaskOutputs,
    proposer: Proposer,
) -> list[Command]:
    """Returns the commands that end a task whose batches have all succeeded, for one proposal."""
    sizes = await reads.query_with_retries(map_results_size, work.run, work.index)
    if sizes is None:
        return []
    key = epoch, work.run, work.index, work.opened
    size = min(sizes.total, sizes.total - sizes.pickled + sizes.inline)  # Pickled blobs stay apart.
    output = None
    try:
        if size > IN_MEMORY_LIMIT:
            raise UnreadableBatch(f"its results have {format_size(size)} together: remove `batch`")
        async with outputs.reserve(size):
            values = await reads.query_with_retries(read_results, work)
            if values is None:
                return []
            joined = await _join(work, values, outputs)
            if joined.failed <= work.task.max_failed:
                content = await asyncio.to_thread(joined.encode)
                output = await store_list(outputs, joined.encoding, content)
    except (OutputLost, UnreadableBatch) as error:
        return [CollectMap(clock.now(), *key, None, str(error))]
    if output is not None:
        await keep_listed(proposer, clock, work, output, tuple(joined.listed.needs))
    failed = [(number, each[0]) for number, each in enumerate(joined.failures) if each]
    reason = warning = ""
    if output is None:
        number, first = failed[0]
        counted = f"{joined.failed} of {joined.total} elements failed"
        reason = storable_reason(f"{counted}: {work.task.name}.{number}: {first}")
    elif failed:
        names = [
            f"element {each.number} in {work.task.name}.{number}"
            for number, _ in failed[:NAMED_ELEMENTS]
            for each in joined.failures[number]
        ]
        warning = describe_tolerated(names, joined.failed, joined.total)
    marks = bytes(bool(each) for each in joined.failures) if failed else b""
    reasons = tuple(storable_reason(str(first))[:250] for _, first in failed[:_MAX_REASONS])
    return [
        MarkBatches(clock.now(), *key, marks, reasons, warning),
        CollectMap(clock.now(), *key, output, reason),
    ]


async def _join(
    work: OpenWork, values: Sequence[Value | None], outputs: TaskOutputs
) -> JoinedBatches:
    results = [value or Value("json", b"null", None, 4) for value in values]
    joined = JoinedBatches("json" if all(each.encoding == "json" for each in results) else "pickle")
    for value in results:
        read = outputs.read_end if value.encoding == "pickle" and value.blob else outputs.read
        content = await read(work.run, work.task.name, value, MAX_COLLECT_WAIT_MS)
        if value.blob is None:
            joined.add(value, content)
            await asyncio.sleep(0)  # A long list must not hold up the event loop.
        else:
            await asyncio.to_thread(joined.add, value, content)
    return joined
