"""Takes several datasets back in one transaction."""

from __future__ import annotations

from grampus.ledger.datasets.commands import UndoWrites
from grampus.ledger.datasets.handlers import refuse_change, trial_of_sender, warn_holders
from grampus.ledger.datasets.undo_plan import why_impossible
from grampus.ledger.runs.apply.datasets.partition_commits import go_back
from grampus.ledger.runs.apply.datasets.undoing import update_undone
from grampus.ledger.runs.apply.datasets.versions import Source
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.runs.dataset_rows import VersionKey, latest_key
from grampus.ledger.subject import Subject
from grampus.ledger.succeeded_ticks.tick_links import outdate_users_of_reloads


def undo_writes(tx: RunTransaction, command: UndoWrites) -> Refusal | None:
    db = tx.db
    if trial_of_sender(tx, command.sender):
        return Refusal("conflict", "a trial never changes the real data, so it can't undo a run")
    for each in command.reversals:
        if refusal := refuse_change(tx, each.name, "", command.sender):
            return refusal
        if latest_key(db, each.name, "").version != each.latest:
            return Refusal("conflict", f"dataset {each.name} has just changed. Try again")
        if why := why_impossible(db, each):
            return Refusal("conflict", why)
    for each in command.reversals:
        before = VersionKey(each.name, "", each.to)
        source = Source(command.at, author=command.by, restored=each.to)
        go_back(tx, "", before, source, command.empty)
        outdate_users_of_reloads(tx, each.name, update_undone(tx, each.name))
        warn_holders(tx, each.name, command.sender, "an undo changed")
    return None


UNDO = Subject(commands={UndoWrites: undo_writes})
