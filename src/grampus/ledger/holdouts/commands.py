"""The leader's commands for scoring a version without a replica."""

from __future__ import annotations

from grampus.ledger.commands import Command
from grampus.ledger.runs.commands import SubmitTrial


class SubmitHoldoutRun(SubmitTrial, frozen=True, tag="submit-holdout-run"):
    """Creates a trial that belongs to the team of `model`, and that general lists leave out."""

    model: str


class RecordScore(Command, frozen=True, tag="record-score"):
    """Gives a version its score, or the reason why it has none. Answer: "done"."""

    at: int
    model: str
    version: int
    note: str
    metrics: tuple[tuple[str, float], ...]
