"""Publishes one workflow or service, without asking whose it is (`ownership.py`)."""

from __future__ import annotations

from grampus.ledger.dates.renaming import apply_renamed
from grampus.ledger.publishing.commands import Member
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import ApplyWorkflow, ApplyWorkflow2
from grampus.ledger.services.commands import ApplyService


def apply_member(tx: RunTransaction, member: Member) -> object:
    if isinstance(member, ApplyWorkflow2):
        return apply_renamed(tx, member)
    return tx.handle(ApplyService if isinstance(member, ApplyService) else ApplyWorkflow, member)
