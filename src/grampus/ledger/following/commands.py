"""Command about schedules that start after other workflows. The rules of `ledger.runs.commands`
apply."""

from __future__ import annotations

from grampus.ledger.commands import Command


class FireFollower(Command, frozen=True, tag="fire-follower"):
    """Creates the run for a succeeded tick of other workflows, or records why there is none, and
    stores up to which revision the schedule has processed successes.

    Compare-and-set on `seen`: refused if the schedule has processed other successes. Refused with
    `too-many` while too many runs of the workflow wait; then the command has to be repeated later.
    Answer: the outcome, or "passed" if no run begins, and "known" if the tick has an outcome
    already."""

    at: int
    epoch: int
    schedule: str
    version: int
    #: Revision of the newest processed success, before and after the command.
    seen: int
    revision: int
    #: The tick of the run: that of the other workflow, or the beginning of a period. None if the
    #: processed successes start no run.
    tick: int | None
    run: str
    #: All params as a JSON object, or None with the reason why they cannot be computed.
    params: bytes | None
    reason: str
