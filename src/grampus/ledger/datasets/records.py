"""Stores the versions of recorded requests, and says which services record."""

from __future__ import annotations

from grampus.domain.datasets.records import SUFFIX, owner_of
from grampus.domain.datasets.versions import unpack_hashes
from grampus.domain.workflow import Recording
from grampus.ledger.datasets.commands import StoreRecords
from grampus.ledger.datasets.expiry import read_expired
from grampus.ledger.runs.apply.datasets import use_rows
from grampus.ledger.runs.apply.datasets.versions import Source, add_version, delete_versions
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_rows import latest_key, read_blobs, read_content
from grampus.ledger.runs.queries.queries import RunQueries


def store_records(tx: RunTransaction, command: StoreRecords) -> bool:
    db, name, at = tx.db, command.name, command.at
    base, new = latest_key(db, name, ""), unpack_hashes(command.new_blobs)
    if base.version != command.base:
        # Otherwise they would stay for a day, which may be longer than their `keep`.
        use_rows.release_blobs(db, [(hash, at) for hash in new])
        return False
    if command.has_deleted:
        use_rows.stop_keeping(db, name)
    blobs = set(read_blobs(db, base)).difference(unpack_hashes(command.old_blobs)).union(new)
    source = Source(at, added=command.added, author=f"service {owner_of(name)}")
    add_version(tx, name, "", command.content, blobs, source)
    delete_versions(tx, at, name, "", read_expired(db, tx.find_graph, name, "", at))
    return True


def read_recording(queries: RunQueries, service: str) -> Recording | None:
    """The newest revision decides, so that a change applies at once."""
    version = queries.database.value("SELECT version FROM service WHERE name = ?", (service,))
    graph = queries.graph(service, version) if version else None
    return graph.workflow.service.record if graph and graph.workflow.service else None


def list_recorded(queries: RunQueries) -> set[str]:
    """Returns the services that record, or still have records."""
    rows = queries.database.query(
        "SELECT name FROM service CROSS JOIN workflow_version USING (name, version)"
        " WHERE instr(content, ?) UNION SELECT name FROM dataset d WHERE name GLOB ?"
        " AND EXISTS (SELECT 1 FROM dataset_version WHERE name = d.name)",
        (b'"record":{', f"*{SUFFIX}"),
    )
    return {owner_of(name) for (name,) in rows}


def read_root(queries: RunQueries, name: str) -> tuple[int, str]:
    """Returns the number and the hash of the latest version, or 0 and ""."""
    with queries.database.transaction():
        key = latest_key(queries.database, name, "")
        content = read_content(queries.database, key)
    return key.version, content.hash if content else ""
