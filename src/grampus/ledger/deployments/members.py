"""Publishes one workflow or service, without asking whose it is (`ownership.py`)."""

from __future__ import annotations

from grampus.ledger.apply_versions import PRODUCTION_VERSION
from grampus.ledger.commands import Refusal
from grampus.ledger.dates.renaming import apply_renamed
from grampus.ledger.publishing.commands import Member
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import ApplyWorkflow, ApplyWorkflow2
from grampus.ledger.services.commands import ApplyService


def apply_member(tx: RunTransaction, member: Member) -> object:
    if isinstance(member, ApplyWorkflow2):
        answer = apply_renamed(tx, member)
    else:
        kind = ApplyService if isinstance(member, ApplyService) else ApplyWorkflow
        answer = tx.handle(kind, member)
    if tx.version >= PRODUCTION_VERSION and not isinstance(answer, Refusal):
        # It is production now, unless `started_files.py` records its folder again.
        tx.db.execute("DELETE FROM started_from WHERE workflow = ?", (member.name,))
    return answer
