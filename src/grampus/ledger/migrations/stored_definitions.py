"""Rewrites the stored versions of all workflows, once, when a ledger gets apply version 16.

They keep their numbers, so rollbacks, retries and runs in flight all reach the converted form.
"""

from __future__ import annotations

import msgspec

from grampus.domain.flow.dataset_order import Usage
from grampus.ledger.migrations.definitions import convert, read_earlier_usages
from grampus.storage.sqlite import Database

#: SQL condition: the version `v` has a program that was published when any port could be open. A
#: program is a definition without what can change while the same code listens, so that it stays
#: the same after a rollback, with other numbers of replicas, and when it follows a model's alias.
WAS_EXPOSED = """EXISTS (
    SELECT 1 FROM exposed_program p WHERE p.service = v.name AND p.program = json_remove(
        CAST(v.content AS TEXT), '$.service', '$.description', '$.tasks[0].model.version'
    )
)"""
_VERSIONS = f"""
SELECT v.name, v.version, v.version <= coalesce(e.version, 0), {WAS_EXPOSED}
FROM workflow_version v LEFT JOIN earlier_version e USING (name) ORDER BY v.name, v.version
"""
_PARTITIONED = """
SELECT name FROM partitioned_version p WHERE line = ''
AND version = (SELECT max(version) FROM dataset_version WHERE name = p.name AND trial = '')
"""
_UNFINISHED = """
SELECT d.run, d.usages FROM run r CROSS JOIN dataset_run d ON d.run = r.id
WHERE r.workflow = ? AND r.state IN ('QUEUED', 'RUNNING', 'PAUSED', 'CANCELLING') AND r.version = ?
"""


def convert_stored_definitions(db: Database) -> None:
    """Call it within the transaction of the migration, at the schema of apply version 15."""
    partitioned = {name for (name,) in db.query(_PARTITIONED)}
    for name, version, is_before_08, was_exposed in db.query(_VERSIONS):
        sql = "SELECT content FROM workflow_version WHERE name = ? AND version = ?"
        content = db.value(sql, (name, version))
        converted = convert(
            content, is_before_08=is_before_08, was_exposed=was_exposed, partitioned=partitioned
        ).content()
        if converted != content:
            sql = "UPDATE workflow_version SET content = ? WHERE name = ? AND version = ?"
            db.execute(sql, (converted, name, version))
        if b"@latest" in content and (earlier := read_earlier_usages(content)):
            _keep_edges(db, name, version, earlier)


def _keep_edges(db: Database, name: str, version: int, earlier: dict[int, Usage]) -> None:
    """A run counts its edges when it is created, so those of a run in flight must not change."""
    for run, stored in db.query(_UNFINISHED, (name, version)):
        usages = earlier | msgspec.json.decode(stored, type=dict[int, Usage])
        sql = "UPDATE dataset_run SET usages = ? WHERE run = ?"
        db.execute(sql, (msgspec.json.encode(usages), run))
