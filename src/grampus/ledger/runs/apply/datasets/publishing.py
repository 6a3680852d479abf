"""Begins, publishes and drops the drafts of atomic runs."""

from __future__ import annotations

from grampus.domain.datasets.expiry import KEPT_FAILURES
from grampus.domain.run import RunState
from grampus.ledger.runs.apply.datasets.dated_commits import publish_partitions
from grampus.ledger.runs.apply.datasets.handing_on import leave
from grampus.ledger.runs.apply.datasets.partition_commits import (
    Commit,
    read_own_changes,
)
from grampus.ledger.runs.apply.datasets.replaced_versions import add_replacement
from grampus.ledger.runs.apply.datasets.versions import Source, add_version, delete_all_versions
from grampus.ledger.runs.apply.rows.warning_rows import add_warning
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_flow.dated_writers import find_dated_writer
from grampus.ledger.runs.dataset_flow.drafts import (
    IDLE_DRAFTS,
    ROUND_SIGN,
    Draft,
    find_conflict,
    line_of,
    read_drafts,
    read_replaced_rounds,
)
from grampus.ledger.runs.dataset_flow.inputs import END, read_levels
from grampus.ledger.runs.dataset_flow.replacements import read_replacer
from grampus.ledger.runs.dataset_rows import (
    DRAFT_SIGN,
    WROTE_DRAFT,
    VersionKey,
    is_draft,
    latest_key,
    outer_line,
    read_blobs,
    read_content,
)
from grampus.ledger.runs.partition_rows import read_shape
from grampus.ledger.runs.story import listed

_FAILED = f"""
SELECT d.run FROM {IDLE_DRAFTS} WHERE d.name = ?
ORDER BY r.ended DESC NULLS FIRST, r.seq DESC, d.run != r.id, length(d.run) DESC, d.run DESC
"""
_SOURCE = f"""
SELECT base, {", ".join(Source._fields)} FROM dataset_version
WHERE name = ? AND trial = ? AND version = ?
"""
#: Each writer that has changed something now leads from the run's base to the published version.
_MERGE = """
UPDATE dataset_left SET draft = ?7,
    base_trial = iif(base_trial != ?2, base_trial, iif(base = version, ?3, ?5)),
    base = iif(base_trial != ?2, base, iif(base = version, ?4, ?6)),
    version = iif(trial = ?2, ?4, version), trial = iif(trial = ?2, ?3, trial)
WHERE name = ?1 AND draft = ?2 AND draft != ''
"""


def begin_drafts(tx: RunTransaction, run: str, outer: str) -> None:
    """Gives an atomic run an empty line. No name is used twice, since old rows may have it."""
    line = f"{outer}{DRAFT_SIGN}{run}.{tx.batch.revision}"
    tx.db.execute("INSERT OR REPLACE INTO atomic_run VALUES (?, ?)", (run, line))


def take_over_drafts(tx: RunTransaction, run: str, source: str) -> None:
    tx.db.execute("UPDATE atomic_run SET line = ? WHERE run = ?", (line_of(tx.db, source), run))
    tx.db.execute("UPDATE dataset_draft SET run = ? WHERE run = ?", (run, source))


def restart_drafts(tx: RunTransaction, at: int, run: str) -> None:
    """Call it for a new round that doesn't continue from the run's drafts."""
    db = tx.db
    if _changed_by_drafts(tx, run):
        round = db.value("SELECT round - 1 FROM run WHERE id = ?", (run,))
        owner = f"{run}{ROUND_SIGN}{round}"
        for table in ("atomic_run", "dataset_draft"):
            db.execute(f"UPDATE {table} SET run = ? WHERE run = ?", (owner, run))
        warn_of_replaced(tx, run, owner)
    else:
        drop_drafts(tx, at, run)
    begin_drafts(tx, run, line_of(db, run, above=True))


def warn_of_replaced(tx: RunTransaction, run: str, owner: str) -> None:
    """A draft may be the only copy of its data, for example of files that a task has moved."""
    if names := _changed_by_drafts(tx, owner):
        text = (
            f"it started over, without what its earlier try had written to {listed(names)}. If the"
            " writers can't fetch that data again, download the draft before it expires:"
            f" grampus dataset get {names[0]} --run {owner}"
        )
        add_warning(tx, run, text)


def _changed_by_drafts(tx: RunTransaction, run: str) -> list[str]:
    drafts = read_drafts(tx.db, run)
    return [base.name for line, base in drafts if latest_key(tx.db, base.name, line).trial == line]


def drop_replaced_drafts(tx: RunTransaction, at: int, run: str) -> None:
    for owner in read_replaced_rounds(tx.db, run):
        drop_drafts(tx, at, owner)


def drop_drafts(tx: RunTransaction, at: int, run: str) -> None:
    for line, base in read_drafts(tx.db, run):
        delete_all_versions(tx, at, base.name, line)
        tx.db.execute("DELETE FROM dataset WHERE name = ? AND trial = ?", (base.name, line))
    tx.db.execute("DELETE FROM dataset_draft WHERE run = ?", (run,))
    if ROUND_SIGN in run:
        tx.db.execute("DELETE FROM atomic_run WHERE run = ?", (run,))


def drop_failed_drafts(tx: RunTransaction, at: int, name: str, kept: int = 0) -> None:
    """Drops the drafts of the failed runs that have written a dataset, except the newest ones."""
    for (run,) in tx.db.query(_FAILED, (name,))[kept:]:
        drop_drafts(tx, at, run)


def end_atomic_run(
    tx: RunTransaction, at: int, run: str, state: RunState, reason: str
) -> tuple[RunState, str]:
    """Publishes the drafts of a run that is about to succeed. Returns how it ends."""
    db, drafts = tx.db, read_drafts(tx.db, run)
    if state == RunState.SUCCEEDED and (conflict := find_conflict(db, run)):
        # It has lost its turn, or has waited in the queue without one.
        state = RunState.FAILED
        reason = f"nothing was published, because {conflict}. To try again: grampus run retry {run}"
        db.execute("UPDATE run SET failed = 1, ruled = 1 WHERE id = ?", (run,))
    if state != RunState.SUCCEEDED:
        for draft in drafts:
            drop_failed_drafts(tx, at, draft.base.name, KEPT_FAILURES - 1)
        return state, reason
    for draft in drafts:
        _publish(tx, at, run, draft)
    drop_drafts(tx, at, run)
    db.execute("DELETE FROM atomic_run WHERE line = ?", (line_of(db, run),))
    return state, reason


def _publish(tx: RunTransaction, at: int, run: str, draft: Draft) -> None:
    db, (line, base), outer = tx.db, draft, outer_line(draft.line)
    last = latest_key(db, base.name, line)
    new = _add_last(tx, at, run, last) if last.trial == line else base
    db.execute(_MERGE, (base.name, line, *new[1:], *base[1:], outer if is_draft(outer) else ""))
    for parent in read_levels(db, tx.find_graph, run, END)[1:2]:
        leave(tx, parent.run, parent.idx, new, base)


def _add_last(tx: RunTransaction, at: int, run: str, last: VersionKey) -> VersionKey:
    """Adds the last draft to the outer line, and lets its writer and readers refer to that."""
    db, outer, content = tx.db, outer_line(last.trial), read_content(tx.db, last)
    assert content is not None
    before, *fields = db.one(_SOURCE, last)
    writer = Source(*fields)
    added, keep = db.one(
        "SELECT sum(added), max(keep) FROM dataset_version WHERE name = ? AND trial = ?", last[:2]
    )
    source = writer._replace(at=at, added=min(added, content.size), keep=keep)
    dated = find_dated_writer(db, tx.find_graph, run, END, last.name)
    if shape := read_shape(db, last):
        commit = Commit(last.name, outer, shape.depth, read_own_changes(db, last), publisher=run)
        wrote = publish_partitions(tx, dated, commit, last.trial, source)
    elif dated is not None and (replacer := read_replacer(db, last)):
        files, layer = (
            (content, read_blobs(db, last)),
            replacer.as_layer(dated.layer)._replace(replaces=bool(replacer.via)),
        )
        wrote = add_replacement(tx, layer, last.name, outer, files, source, run)
    else:
        wrote = add_version(tx, last.name, outer, content, read_blobs(db, last), source, run)
    if wrote and not is_draft(outer):
        db.execute(
            "UPDATE dataset_use SET wrote = ? WHERE run = ? AND name = ? AND trial IN (?, ?, '')"
            " AND version = ? AND wrote = ?",
            (wrote, writer.run, last.name, last.trial, outer, before, WROTE_DRAFT),
        )
    new = VersionKey(last.name, outer, wrote) if wrote else latest_key(db, last.name, outer)
    db.execute(
        "UPDATE OR IGNORE dataset_use SET trial = ?, version = ?"
        " WHERE name = ? AND trial = ? AND version = ?",
        (*new[1:], *last),
    )
    return new
