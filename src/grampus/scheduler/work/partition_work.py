"""Renders the partitions that a task names, and stores them before the task becomes ready.

A reader may then have to wait for the dates that write them, or be skipped for lack of data.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Sequence

import msgspec

from grampus.clock import Clock
from grampus.domain.datasets.options import partition_templates
from grampus.domain.datasets.selectors import Selectors
from grampus.domain.flow.conditions import Condition, Scope
from grampus.domain.flow.elements import element_index
from grampus.domain.flow.own_partition_advice import DatedRead
from grampus.domain.flow.own_partitions import is_quick
from grampus.domain.flow.partitions import NamedPartitions, name_partitions
from grampus.domain.scalars.stored_reason import storable_reason
from grampus.domain.templates.template import is_simple
from grampus.ledger.datasets.empty_partitions import Lack, judge_lack
from grampus.ledger.datasets.partition_reads import read_reader
from grampus.ledger.date_states.awaited_dates import DateSearch
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.flow_commands import AddSelectors, DecideWaits, WaitDecision
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.ledger.runs.queries.work.open_work import OpenWork
from grampus.scheduler.expressions.evaluator import EvaluationFailed, Evaluator
from grampus.scheduler.expressions.process import PartitionQuestion, ReadQuestion
from grampus.scheduler.work.background_work import MustWait
from grampus.scheduler.work.date_waits import describe_dates

#: A command is full with so many rows, or bytes.
_COMMAND_ROWS, _COMMAND_BYTES = 2_000, 64 * 1024
#: Plain references into a scope of at most so many bytes need no separate process.
_SMALL_SCOPE = 4 * 1024
_MAX_KNOWN = 4096


async def store_partitions(
    evaluator: Evaluator,
    proposer: Proposer,
    reads: RunReaders,
    clock: Clock,
    epoch: int,
    work: OpenWork,
    scope: Scope,
) -> Condition:
    """Returns whether the task can go on. Raises MustWait, EvaluationFailed, ExpressionFailed."""
    named = await _render(evaluator, work, scope)
    if named.error:
        return Condition("fail", named.error)
    rows, found = named.rows, Lack("go")
    if work.task.reads or work.writes_drafts:
        found = await reads.query_with_retries(_judge_reads, work, rows, clock.now())
    if found.empty:
        rows = [msgspec.Raw(msgspec.json.encode(_decode(rows[0]) | found.empty)), *rows[1:]]
    key = work.run, work.index, work.opened
    for group in _in_commands(work.index, rows):
        command = AddSelectors(clock.now(), epoch, *key, group)
        (answer,) = await proposer.propose(command)
        if answer is False:
            break  # The ledger ignores the decision too.
        if answer is not True:
            raise EvaluationFailed("the names of its partitions aren't stored yet")
    if found.outcome == "wait":
        decision = WaitDecision(*key, "later", found.reason)
        raise MustWait(DecideWaits(clock.now(), epoch, (decision,)))
    return Condition(found.outcome, storable_reason(found.reason))


def _judge_reads(queries: RunQueries, work: OpenWork, rows: list[msgspec.Raw], now: int) -> Lack:
    with queries.database.transaction():
        if (reader := read_reader(queries, work.run, work.index, map(_decode, rows))) is None:
            return Lack("go")
        if dates := DateSearch(queries, now).of_reader(reader):
            return Lack("wait", describe_dates(queries, dates))
        return judge_lack(queries, reader)


def _decode(row: msgspec.Raw) -> Selectors:
    return msgspec.json.decode(row, type=Selectors)


async def refuse_reads(
    evaluator: Evaluator, reads: Sequence[DatedRead], known: dict[bytes, str]
) -> str:
    """Returns why a task's reads are refused, or "". `known` keeps the answers, which are the same
    for all dates. Raises EvaluationFailed and ExpressionFailed."""
    for each in reads:
        if (key := hashlib.sha256(msgspec.json.encode(each)).digest()) not in known:
            if len(known) >= _MAX_KNOWN:
                known.clear()
            if is_quick(each.read, each.dates * (1 + len(each.writers))):
                known[key] = each.reason()
            else:
                known[key] = await evaluator.ask(ReadQuestion(each), str)
        if known[key]:
            return known[key]
    return ""


async def _render(evaluator: Evaluator, work: OpenWork, scope: Scope) -> NamedPartitions:
    task = work.task
    if task.map is None and all(map(is_simple, partition_templates(task))):
        if len(encoded := msgspec.json.encode(scope)) <= _SMALL_SCOPE:
            return name_partitions(task, msgspec.json.decode(encoded, type=Scope))
    return await evaluator.ask(PartitionQuestion(task, scope), NamedPartitions)


def _in_commands(task: int, rows: Sequence[msgspec.Raw]) -> Iterator[tuple[tuple[int, bytes], ...]]:
    group, size = [(task, bytes(rows[0]))], len(rows[0])
    for number, row in enumerate(rows[1:]):
        if len(group) == _COMMAND_ROWS or size >= _COMMAND_BYTES:
            yield tuple(group)
            group, size = [], 0
        group.append((element_index(task, number), bytes(row)))
        size += len(row)
    yield tuple(group)
