"""Prints the runs and dates that `dataset put` and `dataset undo` have undone."""

from __future__ import annotations

from typing import TYPE_CHECKING

from grampus.cli.hints import repair_command
from grampus.cli.output import count_text, note

if TYPE_CHECKING:
    from grampus.sdk.answers import DatasetPut, DatasetUndo

#: How many undone dates are listed.
MAX_DATES = 31


def note_undone(answer: DatasetPut | DatasetUndo, verb: str = "undoes") -> None:
    if runs := answer.undone_runs:
        note(f"this {verb} what {count_text(len(runs), 'run')} wrote:")
    for run in runs:
        kept = f"  still has writes in {', '.join(run.remaining)}" if run.remaining else ""
        note(f"  {run.run}  {run.workflow}{kept}" if run.run else "  a run that you may not see")
    if uploads := answer.undone_uploads:
        note(f"this {verb} {count_text(len(uploads), 'upload')}: {', '.join(uploads)}")
    # Undoing a run also undoes the later ones in its datasets.
    covered = set[str]()
    for run in runs:
        if not covered.issuperset(run.remaining):
            note(f"to take back {', '.join(run.remaining)} too: grampus dataset undo {run.run}")
            covered.update(run.remaining)
    if answer.undone:
        _note_dates(answer)


def _note_dates(answer: DatasetPut | DatasetUndo) -> None:
    note(f"this leaves {count_text(answer.undone_count, 'date')} undone, and so outdated:")
    for each in answer.undone[:MAX_DATES]:
        note(f"  {each.schedule}  {each.tick:%Y-%m-%d %H:%M}")
    if answer.undone_count > MAX_DATES:
        note(f"  and {answer.undone_count - MAX_DATES:,} more")
    for schedule in sorted({each.schedule for each in answer.undone}):
        note(f"to run them again: {repair_command(schedule)}")
