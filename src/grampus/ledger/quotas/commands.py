"""Commands about quotas. The rules of `ledger.runs.commands` apply."""

from __future__ import annotations

from msgspec import Struct


class SetQuota(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag="set-quota"):
    """Creates a quota, or changes the limits that are not None. Answer: "set"."""

    at: int
    pattern: str
    slots: int | None
    gpus: int | None
    priority: int | None


class DeleteQuota(
    Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag="delete-quota"
):
    """Lifts all limits of a team. Answer: "deleted"."""

    at: int
    pattern: str


QuotaCommand = SetQuota | DeleteQuota
