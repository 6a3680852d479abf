"""Describes the dates and runs that going back undoes."""

from __future__ import annotations

from collections.abc import Sequence

from grampus.api.backend import Backend
from grampus.api.responses import local_text
from grampus.api.schemas.datasets import UndoneDateAnswer, UndoneRunAnswer, UndoneWork
from grampus.domain.access.visible import Visible
from grampus.ledger.datasets.commands import Reversal
from grampus.ledger.datasets.history import UndoneDate, read_undone_dates
from grampus.ledger.datasets.undo_plan import read_undone_runs, read_undone_uploads

_MAX_DATES = 1_000


async def describe_undone(
    backend: Backend,
    reversals: Sequence[Reversal],
    visible: Visible,
    *,
    is_done: bool = True,
    run: str = "",
) -> UndoneWork:
    """The dates are only known once the datasets have gone back."""
    dates = set[UndoneDate]()
    for reversal in reversals if is_done else ():
        dates.update(await backend.reads.query(read_undone_dates, reversal.name, visible))
    oldest = sorted(dates, key=lambda each: (each.tick, each.schedule))[:_MAX_DATES]
    runs = await backend.reads.query(read_undone_runs, reversals, visible, run)
    return UndoneWork(
        undone=[
            UndoneDateAnswer(schedule=each.schedule, tick=local_text(each.tick, each.tz))
            for each in oldest
        ],
        undone_count=len(dates),
        undone_runs=[UndoneRunAnswer.of(each) for each in runs],
        undone_uploads=await backend.reads.query(read_undone_uploads, reversals, run),
    )
