"""Sets and deletes quotas."""

from __future__ import annotations

from grampus.domain.access.roles import overlap
from grampus.domain.resources.quota import MAX_QUOTAS
from grampus.ledger.commands import Refusal
from grampus.ledger.quotas.commands import DeleteQuota, SetQuota
from grampus.ledger.quotas.events import QuotaChanged
from grampus.ledger.quotas.queries import read_quotas
from grampus.ledger.runs.apply.transaction import RunTransaction


def set_quota(tx: RunTransaction, command: SetQuota) -> str | Refusal:
    pattern = command.pattern
    others = [each.pattern for each in read_quotas(tx.db) if each.pattern != pattern]
    if len(others) >= MAX_QUOTAS:
        return Refusal("too-many", f"the limit of {MAX_QUOTAS:,} quotas is reached: delete some")
    for other in others:
        if overlap(pattern, other):
            text = f"{pattern} overlaps with {other}, and a name can have only one quota"
            return Refusal("conflict", f"{text}. Change or delete the quota of {other}")
    tx.db.execute(
        "INSERT INTO quota (pattern, slots, gpus, priority) VALUES (?1, ?2, ?3, ?4)"
        " ON CONFLICT (pattern) DO UPDATE SET slots = coalesce(?2, slots),"
        " gpus = coalesce(?3, gpus), priority = coalesce(?4, priority)",
        (pattern, command.slots, command.gpus, command.priority),
    )
    tx.emit(QuotaChanged, at=command.at, keep=False, pattern=pattern)
    return "set"


def delete_quota(tx: RunTransaction, command: DeleteQuota) -> str | Refusal:
    if tx.db.one("SELECT 1 FROM quota WHERE pattern = ?", (command.pattern,)) is None:
        return Refusal("not-found", f"{command.pattern} has no quota: see grampus quota list")
    tx.db.execute("DELETE FROM quota WHERE pattern = ?", (command.pattern,))
    tx.emit(QuotaChanged, at=command.at, keep=False, pattern=command.pattern)
    return "deleted"
