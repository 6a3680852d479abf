"""Renders the partitions that a task names, and stores them before the task becomes ready."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Sequence

import msgspec

from grampus.clock import Clock
from grampus.domain.datasets.options import partition_templates
from grampus.domain.flow.conditions import Condition, Scope
from grampus.domain.flow.elements import element_index
from grampus.domain.flow.own_partition_advice import DatedRead
from grampus.domain.flow.own_partitions import is_quick
from grampus.domain.flow.partitions import NamedPartitions, name_partitions
from grampus.domain.templates.template import is_simple
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.flow_commands import AddSelectors
from grampus.ledger.runs.queries.work.open_work import OpenWork
from grampus.scheduler.expressions.evaluator import EvaluationFailed, Evaluator
from grampus.scheduler.expressions.process import PartitionQuestion, ReadQuestion

#: A command is full with so many rows, or bytes.
_COMMAND_ROWS, _COMMAND_BYTES = 2_000, 64 * 1024
#: Plain references into a scope of at most so many bytes need no separate process.
_SMALL_SCOPE = 4 * 1024
_MAX_KNOWN = 4096


async def store_partitions(
    evaluator: Evaluator, proposer: Proposer, clock: Clock, epoch: int, work: OpenWork, scope: Scope
) -> Condition:
    """Returns whether the task can go on. Raises EvaluationFailed and ExpressionFailed."""
    named = await _render(evaluator, work, scope)
    if named.error:
        return Condition("fail", named.error)
    for rows in _in_commands(work.index, named.rows):
        command = AddSelectors(clock.now(), epoch, work.run, work.index, work.opened, rows)
        (answer,) = await proposer.propose(command)
        if answer is False:
            break  # The ledger ignores the decision too.
        if answer is not True:
            raise EvaluationFailed("the names of its partitions aren't stored yet")
    return Condition("go", warnings=named.warnings)


async def refuse_reads(
    evaluator: Evaluator, reads: Sequence[DatedRead], known: dict[bytes, str]
) -> str:
    """Returns why a task's reads are refused, or "". `known` keeps the answers, which are the same
    for all dates. Raises EvaluationFailed and ExpressionFailed."""
    for each in reads:
        if (key := hashlib.sha256(msgspec.json.encode(each)).digest()) not in known:
            if len(known) >= _MAX_KNOWN:
                known.clear()
            if is_quick(each.read, each.dates):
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
