"""Queries that decide who may read a note, and whose notes a workflow may run."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from shlex import quote

import msgspec

from grampus.domain.access.notes import is_author_of
from grampus.domain.access.visible import runs_private_note
from grampus.domain.note_path import area_of, folder_of
from grampus.ledger.access.former_authors import saved_as_author
from grampus.ledger.access.queries import has_users
from grampus.ledger.access.rows import held_grants
from grampus.ledger.notes.queries import find_note
from grampus.ledger.runs.queries.queries import RunQueries

PROJECT_FILE = "pyproject.toml"


def find_versions(queries: RunQueries, hashes: Sequence[str]) -> list[tuple[str, int, str]]:
    """Returns the hash, the size and the path of the note for the versions with these hashes."""
    marks = ", ".join("?" * len(hashes))
    return queries.database.query(
        "SELECT DISTINCT v.hash, v.size, n.path FROM note_version v JOIN note n ON n.id = v.note"
        f" WHERE v.hash IN ({marks})",
        tuple(hashes),
    )


def find_project(queries: RunQueries, note: str) -> str:
    """Returns the folder whose files a task gets with this note, once there are users."""
    folder = folder_of(note)
    top = area_of(folder)
    while folder != top and find_note(queries, f"{folder}/{PROJECT_FILE}") is None:
        folder = folder_of(folder)
    return folder


def find_strangers(queries: RunQueries, workflow: str, savers: Iterable[str]) -> set[str]:
    """Returns those authors of notes who are no authors of the workflow. Users who were disabled
    count with their grants, so that their notebooks keep running after they have left."""
    db = queries.database
    return {each for each in set(savers) if not is_author_of(workflow, each, held_grants(db, each))}


def follows_notes(queries: RunQueries, run: str) -> bool:
    """Returns False for a trial: the person who starts it has chosen to run its notes."""
    return not queries.database.one(
        "SELECT 1 FROM run r JOIN workflow_version w ON w.name = r.workflow"
        " AND w.version = r.version WHERE r.id = ? AND w.trial = 1",
        (run,),
    )


def refuse_note(queries: RunQueries, run: str, index: int, workflow: str, path: str) -> str:
    """Returns why a task must not run its note once there are users, or ""."""
    row = queries.database.one(
        "SELECT version, author, hash FROM run_note WHERE run = ? AND task = ?", (run, index)
    )
    if row is None or not follows_notes(queries, run):
        return ""
    version, saver, hash = row
    if not find_strangers(queries, workflow, [saver]):
        return ""
    if saved_as_author(queries, workflow, path, version, hash):
        return ""
    return (
        f"{saver} has saved version {version} of {path}, and is not an author of {workflow}. An"
        f" author can review it, adopt it with `grampus note restore {quote(path)} {version}`, and"
        " start a new run"
    )


def list_published_in_homes(queries: RunQueries, among: Sequence[str] | None) -> list[str] | None:
    """Returns the published workflows that run a private notebook; None while there are no users.
    No more of them appear once there are, so `among` can be the last result."""
    if not has_users(queries):
        return None
    only = "1" if among is None else "w.name IN (SELECT value FROM json_each(?))"
    rows = queries.database.query(
        "SELECT w.name FROM workflow w JOIN workflow_version v USING (name, version)"
        f" WHERE NOT w.deleted AND {only} AND {runs_private_note('v')} ORDER BY w.name",
        () if among is None else (msgspec.json.encode(among).decode(),),
    )
    return [name for (name,) in rows]
