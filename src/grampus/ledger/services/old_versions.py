"""Deletes old versions of services together with their last run.

They would fill the ledger: a service gets a new version whenever the alias of its model changes,
which can be every minute.
"""

from __future__ import annotations

from grampus.ledger.runs.apply.rows import workflow_rows
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.services.probation import find_predecessor

#: Number of the newest versions that always stay.
KEPT_VERSIONS = 100


def forget_version(tx: RunTransaction, run: str) -> None:
    """Deletes the version that only this run had, if the run does not exist any more."""
    found = tx.db.one(
        "DELETE FROM service_run WHERE run = ?1"
        " AND NOT EXISTS (SELECT 1 FROM run WHERE id = ?1) RETURNING service, version",
        (run,),
    )
    if found is not None:
        service, version = found
        if version != find_predecessor(tx, service):
            workflow_rows.delete_old_service_version(tx.db, service, version, KEPT_VERSIONS)
        tx.forget_graph(service, version)
