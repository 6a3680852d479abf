"""Commands about quotas. The rules of `ledger.runs.commands` apply."""

from __future__ import annotations

from grampus.ledger.commands import Command


class SetQuota(Command, frozen=True, tag="set-quota"):
    """Creates a quota, or changes the limits that are not None. Answer: "set"."""

    at: int
    pattern: str
    slots: int | None
    gpus: int | None
    priority: int | None


class DeleteQuota(Command, frozen=True, tag="delete-quota"):
    """Lifts all limits of a team. Answer: "deleted"."""

    at: int
    pattern: str
