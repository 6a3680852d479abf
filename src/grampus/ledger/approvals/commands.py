"""The command that answers an approval. The rules of `ledger.runs.commands` apply."""

from __future__ import annotations

from grampus.ledger.commands import Command


class AnswerTask(Command, frozen=True, tag="answer-task"):
    """Approves or declines. Compare-and-set on `question`, so only the first answer counts. The
    proposer has checked who may answer. Answer: the state of the task afterwards."""

    at: int
    run: str
    task: str
    #: Revision of the event that asked.
    question: int
    #: The result of the task as JSON; None declines.
    output: bytes | None
    reason: str
    by: str
