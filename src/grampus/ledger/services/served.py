"""Records in which periods a service has served each version of a model."""

from __future__ import annotations

from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.services.preflight import is_in_preflight

#: The number of periods that are kept for one service.
MAX_PERIODS = 20_000
#: Model, version, alias, and whether it is being rolled out.
_Use = tuple[str, int, str, int]


def record_served(tx: RunTransaction, at: int, name: str) -> None:
    """Call it after a service has changed."""
    db, present = tx.db, _read_present(tx, name)
    for n, *use in db.query(
        "SELECT n, model, version, alias, canary FROM served WHERE service = ? AND ended IS NULL",
        (name,),
    ):
        if present.pop(tuple(use), None) is None:
            db.execute("UPDATE served SET ended = ? WHERE service = ? AND n = ?", (at, name, n))
    for new, revision in present.items():
        n = db.value("SELECT coalesce(max(n), 0) + 1 FROM served WHERE service = ?", (name,))
        row = name, n, *new, revision, at
        db.execute("INSERT INTO served VALUES (?, ?, ?, ?, ?, ?, ?, ?, NULL)", row)
        db.execute(
            "DELETE FROM served WHERE service = ? AND n <= ? AND ended IS NOT NULL",
            (name, n - MAX_PERIODS),
        )


def _read_present(tx: RunTransaction, name: str) -> dict[_Use, int]:
    """Returns the versions that may get requests now, each with the revision of the service."""
    row = tx.db.one(
        "SELECT live, CASE WHEN updating AND rejected IS NULL AND NOT ? THEN version ELSE live END"
        " FROM service WHERE name = ? AND live AND NOT stopped",
        (is_in_preflight(tx, name), name),
    )
    present: dict[_Use, int] = {}
    for canary, revision in enumerate(row or ()):
        if action := tx.graph(name, revision).workflow.tasks[0].served:
            use = action.model, action.version or 0, action.alias or ""
            if (*use, 0) not in present:
                present[*use, canary] = revision
    return present
