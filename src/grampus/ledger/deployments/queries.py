"""Reads sources and the origins of versions, for `RunReaders.query`."""

from __future__ import annotations

from msgspec import Struct

from grampus.domain.access.visible import Visible
from grampus.ledger.runs.queries.queries import RunQueries


class OriginView(Struct, frozen=True):
    source: str
    file: str
    commit: str
    branch: str
    author: str
    message: str
    committed_at: int | None
    dirty: int
    restored: int | None
    files_only: int


class MemberView(Struct, frozen=True):
    name: str
    file: str
    bundle: str | None


class SourceView(Struct, frozen=True):
    name: str
    number: int = 0
    commit: str = ""
    members: list[MemberView] = []


def read_origins(queries: RunQueries, name: str, first: int, last: int) -> dict[int, OriginView]:
    """Returns the origins of these versions of a workflow, as far as they are known."""
    files_only = (
        "EXISTS (SELECT 1 FROM files_version WHERE workflow = o.workflow AND version = o.version)"
    )
    rows = queries.database.query(
        "SELECT version, source, file, commit_id, branch, author, message, committed_at, dirty,"
        f" restored, {files_only} FROM version_origin o"
        " WHERE workflow = ? AND version BETWEEN ? AND ?",
        (name, first, last),
    )
    return {version: OriginView(*fields) for version, *fields in rows}


def read_origin(queries: RunQueries, name: str, version: int) -> OriginView | None:
    return read_origins(queries, name, version, version).get(version)


def list_tried_without_origin(queries: RunQueries, run: str) -> list[tuple[str, int]]:
    """Returns the name and version of the definitions that a trial has brought along."""
    used = (
        "SELECT workflow, version FROM run WHERE id = ?1"
        " UNION SELECT callee, callee_version FROM run_callee WHERE run = ?1"
    )
    return queries.database.query(
        f"SELECT name, version FROM workflow_version v WHERE (name, version) IN ({used}) AND trial"
        " AND NOT EXISTS (SELECT 1 FROM version_origin o"
        " WHERE o.workflow = v.name AND o.version = v.version)",
        (run,),
    )


def read_source(queries: RunQueries, name: str, visible: Visible) -> SourceView:
    """Returns a source with the members that the caller may see. An unknown source has none."""
    db = queries.database
    with db.transaction():
        row = db.one("SELECT number, commit_id FROM source WHERE name = ?", (name,))
        members = db.query(
            "SELECT m.workflow, m.file, v.bundle FROM source_member m"
            " JOIN workflow w ON w.name = m.workflow"
            " JOIN workflow_version v ON v.name = w.name AND v.version = w.version"
            f" WHERE m.source = ? AND {visible.sql('+m.workflow')} ORDER BY m.workflow",
            (name,),
        )
    number, commit = row or (0, "")
    return SourceView(name, number, commit if members else "", [MemberView(*m) for m in members])


def source_of(queries: RunQueries, name: str) -> str:
    """Returns the source to which a workflow belongs, or ""."""
    sql = "SELECT source FROM source_member WHERE workflow = ?"
    return queries.database.value(sql, (name,)) or ""


def version_before(queries: RunQueries, name: str, version: int) -> int | None:
    """Returns the newest version below `version` that is not a trial."""
    found: int | None = queries.database.value(
        "SELECT max(version) FROM workflow_version WHERE name = ? AND version < ? AND NOT trial",
        (name, version),
    )
    return found
