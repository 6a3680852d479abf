"""Records which batches of a `map` have failed elements."""

from __future__ import annotations

from itertools import chain, repeat

from grampus.domain.flow.elements import element_index
from grampus.domain.run_warnings import TOLERATED
from grampus.ledger.runs.apply.maps import read_map, write_map
from grampus.ledger.runs.apply.rows import run_rows
from grampus.ledger.runs.apply.rows.warning_rows import add_warning, withdraw_warning
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.apply.work.map_handlers import check_epoch
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.runs.flow_commands import MarkBatches


def mark_batches(tx: RunTransaction, command: MarkBatches) -> bool | Refusal:
    if refusal := check_epoch(tx, command.epoch):
        return refusal
    run, index = command.run, command.index
    sql = "SELECT opened FROM work WHERE run = ? AND idx = ? AND kind = 'collect'"
    if tx.db.value(sql, (run, index)) != command.opened:
        return False
    failed = [element_index(index, number) for number, mark in enumerate(command.failed) if mark]
    reasons = chain(command.reasons, repeat("an element failed: see its log"))
    run_rows.fail_elements(
        tx.db, [(reason, run, batch) for batch, reason in zip(failed, reasons, strict=False)]
    )
    found = read_map(tx, run, index)
    write_map(tx, run, index, found._replace(done=found.total - len(failed), failed=len(failed)))
    withdraw_warning(tx, run, index, TOLERATED)
    if command.warning:
        add_warning(tx, run, command.warning, index=index)
    return True
