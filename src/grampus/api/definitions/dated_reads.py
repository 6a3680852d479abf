"""Refuses to publish a workflow whose dates would fail for what they read or write.

The caller's right to read each dataset has been checked before, and only the writers that they may
see count. So a refusal tells them nothing about another team that they couldn't look up.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from functools import partial
from typing import NamedTuple

from grampus.api.backend import Backend
from grampus.domain.access.visible import Visible
from grampus.domain.datasets.latest import written_by
from grampus.domain.flow.own_partitions import TICKS, Dates, unexplained_reads
from grampus.domain.validation.clock_changes import check_repeated_hours
from grampus.domain.validation.dated_reads import (
    check_reads,
    datasets_to_check,
    find_known_dates,
    find_ticks_among,
    find_written_examples,
)
from grampus.domain.workflow import Schedule, Workflow
from grampus.errors import Problem
from grampus.ledger.datasets.users import find_users
from grampus.ledger.runs.dataset_rows import latest_key
from grampus.ledger.runs.queries.dataset_writers import find_writing_workflows
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version
from grampus.ledger.runs.queries.work.dated_reads import read_example
from grampus.system.allowance import spend

#: The microseconds that rendering a name for one tick takes.
_RENDER_COST = 100


class _Known(NamedTuple):
    #: By the name of a reader.
    dates: dict[str, list[Dates]]
    #: The name of a partition, for each stored dataset that is partitioned.
    examples: dict[str, str]
    #: The datasets that don't exist yet, and the workflows that may write them.
    missing: set[str]
    writers: list[Workflow]
    #: The ticks of each dataset's writers, once these workflows are published.
    writer_ticks: dict[str, list[Schedule]]
    #: By the name of a writer.
    collisions: dict[str, list[Problem]]


async def check_dated_reads(
    backend: Backend, workflows: Sequence[Workflow], visible: Visible
) -> dict[str, list[Problem]]:
    """Returns the problems of workflows that are published together, by name."""
    known = await backend.reads.query(_read_known, workflows, visible)
    if not known.dates:
        return known.collisions
    for reader in (each for each in workflows if each.name in known.dates):
        reads = (x for task in reader.tasks for x in unexplained_reads(task).values())
        names = sum(len(read.partitions) for read in reads)
        spend(_RENDER_COST * TICKS * names * len(known.dates[reader.name]))
    return await asyncio.to_thread(_find_problems, workflows, known)


def _read_known(queries: RunQueries, workflows: Sequence[Workflow], visible: Visible) -> _Known:
    dates = {}
    if any(map(datasets_to_check, workflows)):
        dates = find_known_dates(workflows, partial(newest_version, queries))
    known, db = _Known(dates, {}, set(), list(workflows), {}, {}), queries.database
    own = {each.name: each for each in workflows}

    def find(name: str) -> Workflow | None:
        return own.get(name) or newest_version(queries, name)

    for each in workflows:
        if problems := list(check_repeated_hours(each, find)):
            known.collisions[each.name] = problems
    written = {name for each in workflows for task in each.tasks for name in written_by(task)}
    for name in sorted({x for w in workflows if w.name in dates for x in datasets_to_check(w)}):
        stored = (x for x in find_writing_workflows(queries, name) if x.name not in own)
        known.writer_ticks[name] = find_ticks_among([*workflows, *stored], name, find)
        if not (key := latest_key(db, name, "")).version:
            known.missing.add(name)
            users = [] if name in written else find_users(queries, name, visible)
            others = [x.workflow for x in users if x.writes and x.workflow not in own]
            known.writers.extend(filter(None, (newest_version(queries, x) for x in others)))
        elif (example := read_example(db, key)) is not None:
            known.examples[name] = example
    return known


def _find_problems(workflows: Sequence[Workflow], known: _Known) -> dict[str, list[Problem]]:
    examples = known.examples | find_written_examples(known.writers, known.missing)
    found: dict[str, list[Problem]] = {x.name: known.collisions.get(x.name, []) for x in workflows}
    for each in workflows:
        if each.name in known.dates:
            found[each.name] += check_reads(
                each, known.dates[each.name], examples, known.writer_ticks
            )
    return {name: problems for name, problems in found.items() if problems}
