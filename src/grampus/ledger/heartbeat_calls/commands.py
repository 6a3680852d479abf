"""The command of the leader about heartbeats. The rules of `ledger.runs.commands` apply here."""

from __future__ import annotations

from grampus.ledger.commands import Command


class ReportHeartbeat(Command, frozen=True, tag="report-heartbeat"):
    """Records that the heartbeat to a connection fails, or, with an empty `error`, that it works
    again. Answer: "told"."""

    at: int
    epoch: int
    connection: str
    error: str
