"""Deletes old versions of services together with their last run.

They would fill the ledger: a service gets a new version whenever the alias of its model changes,
which can be every minute.
"""

from __future__ import annotations

from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.services.probation import find_predecessor

#: Number of the newest versions that always stay.
KEPT_VERSIONS = 100
#: A replica can have a version that no run has, because replicas get the number of a newer version
#: with the same content.
_DELETE = """
DELETE FROM workflow_version WHERE name = ?1 AND version = ?2
AND version <= (SELECT version FROM workflow WHERE name = ?1) - ?3
AND NOT EXISTS (SELECT 1 FROM service_run WHERE service = ?1 AND version = ?2)
AND NOT EXISTS (SELECT 1 FROM service WHERE name = ?1 AND ?2 IN (version, live))
AND NOT EXISTS (SELECT 1 FROM replica WHERE service = ?1 AND version = ?2)
"""


def forget_version(tx: RunTransaction, run: str) -> None:
    """Deletes the version that only this run had, if the run does not exist any more."""
    found = tx.db.one(
        "DELETE FROM service_run WHERE run = ?1"
        " AND NOT EXISTS (SELECT 1 FROM run WHERE id = ?1) RETURNING service, version",
        (run,),
    )
    if found is not None:
        if found[1] != find_predecessor(tx, found[0]):
            tx.db.execute(_DELETE, (*found, KEPT_VERSIONS))
        tx.forget_graph(*found)
