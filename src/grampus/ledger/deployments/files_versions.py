"""Marks the versions that only bring new project files, and deletes old ones that nothing uses.

In a project, every edit gives each workflow a version, which would keep its bundle forever.
"""

from __future__ import annotations

from grampus.domain.definition.file_changes import differs_beyond_files
from grampus.ledger.runs.apply.rows import workflow_rows
from grampus.ledger.runs.apply.rows.callee_rows import is_callee
from grampus.ledger.runs.apply.transaction import RunTransaction

#: Number of the newest published versions that always stay.
KEPT_VERSIONS = 20
_UNUSED = """
SELECT version FROM files_version f WHERE workflow = ?1
AND version <= (SELECT version FROM workflow_version WHERE name = ?1 AND trial = 0
    ORDER BY version DESC LIMIT 1 OFFSET ?2)
AND version NOT IN (SELECT version FROM backfill WHERE workflow = ?1)
AND NOT EXISTS (SELECT 1 FROM run r INDEXED BY run_by_workflow
    WHERE r.workflow = ?1 AND r.seq > f.run_seq AND r.version = f.version)
ORDER BY version
"""


def _without_bundle(tx: RunTransaction, name: str, version: int) -> bytes:
    sql = "SELECT content, bundle FROM workflow_version WHERE name = ? AND version = ?"
    content, bundle = tx.db.one(sql, (name, version))
    return bytes(content).replace(f'"bundle":"{bundle}"'.encode(), b"", 1 if bundle else 0)


def _differs(tx: RunTransaction, name: str, before: int, version: int) -> bool:
    """Avoids decoding the two, unless a line in `requires` may have a hash of the files."""
    old, new = _without_bundle(tx, name, before), _without_bundle(tx, name, version)
    if old == new or b'"requires"' not in new:
        return old != new
    return differs_beyond_files(tx.definition(name, before), tx.definition(name, version))


def on_new_version(tx: RunTransaction, name: str, before: int, version: int) -> None:
    if tx.db.one("SELECT 1 FROM service WHERE name = ?", (name,)):
        return  # See `services.old_versions`.
    if not _differs(tx, name, before, version):
        tx.db.execute(
            "INSERT INTO files_version (workflow, version, run_seq)"
            " SELECT ?, ?, value FROM meta WHERE key = 'run_seq'",
            (name, version),
        )
    for (unused,) in tx.db.query(_UNUSED, (name, KEPT_VERSIONS)):
        if is_callee(tx, name, unused):
            continue
        workflow_rows.delete_version(tx.db, name, unused)
        tx.forget_graph(name, unused)
