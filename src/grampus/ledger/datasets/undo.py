"""Takes several datasets back in one transaction."""

from __future__ import annotations

from grampus.domain.datasets.partition_states import ABSENT
from grampus.ledger.datasets.commands import UndoWrites
from grampus.ledger.datasets.handlers import refuse_change, trial_of_sender, warn_holders
from grampus.ledger.datasets.undo_plan import why_impossible
from grampus.ledger.datasets.undone_partitions import OwnPartitions, find_own_partitions
from grampus.ledger.runs.apply.datasets import use_rows
from grampus.ledger.runs.apply.datasets.partition_commits import Commit, add_partitions, go_back
from grampus.ledger.runs.apply.datasets.undoing import update_undone
from grampus.ledger.runs.apply.datasets.versions import Source
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.runs.dataset_rows import VersionKey, latest_key
from grampus.ledger.runs.partition_rows import read_content_ids, read_depth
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
    partial = find_own_partitions(db, command.run, command.reversals)
    for each in command.reversals:
        before, own = VersionKey(each.name, "", each.to), partial.get(each.name)
        source = Source(command.at, author=command.by)
        if own is None:
            go_back(tx, "", before, source._replace(restored=each.to), command.empty)
            outdate_users_of_reloads(tx, each.name, update_undone(tx, each.name))
        else:
            _undo_partitions(tx, before, own, source)
        warn_holders(tx, each.name, command.sender, "an undo changed", own and own.parts)
    return None


def _undo_partitions(
    tx: RunTransaction, before: VersionKey, own: OwnPartitions, source: Source
) -> None:
    db, name = tx.db, before.name
    wanted = read_content_ids(db, before, sorted(own.parts))
    changes = {part: wanted.get(part, ABSENT) for part in sorted(own.parts)}
    depth = read_depth(db, latest_key(db, name, "")) or 0
    commit = Commit(name, "", depth, changes, goes_back=True, is_forced=True, to=before.version)
    add_partitions(tx, commit, source)
    use_rows.mark_undone(db, [(name, version) for version in sorted(own.own)])
