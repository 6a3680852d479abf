"""Opens the copy that fits the schema of the installed MLflow."""

from __future__ import annotations

import sqlite3
from contextlib import closing, suppress
from pathlib import Path

from alembic.script import ScriptDirectory
from mlflow.store.db.utils import _get_alembic_config
from mlflow.store.tracking.sqlalchemy_store import SqlAlchemyStore

from grampus.experiments.checksums import connect, create_empty, has_checksums, load_extension
from grampus.experiments.database import Database
from grampus.experiments.messages import ARTIFACTS
from grampus.storage.sqlite.checked_reads import mark_zeros


def open_database(folder: Path) -> Database:
    """Releases of MLflow with the same schema share a copy. Another schema starts an empty one."""
    scripts = ScriptDirectory.from_config(_get_alembic_config("sqlite://"))
    known = frozenset(script.revision for script in scripts.walk_revisions())
    revision = str(scripts.get_current_head())
    checksums = load_extension()
    for path in folder.glob("*.db"):
        if has_checksums(path) != checksums:
            continue
        if path.name != "new.db" and _read_revision(path) == revision:
            return Database(path, revision, known)
    for old in folder.glob("*.db*"):
        old.unlink()
    new, path = folder / "new.db", folder / f"{revision}.db"
    if checksums:
        create_empty(new)
    SqlAlchemyStore(f"sqlite:///{new}", ARTIFACTS).engine.dispose()
    if checksums:
        mark_zeros(new)
    new.rename(path)
    return Database(path, revision, known)


def _read_revision(path: Path) -> str:
    with suppress(sqlite3.DatabaseError), closing(connect(path, sqlite3.Connection)) as sql:
        for (revision,) in sql.execute("SELECT version_num FROM alembic_version"):
            return str(revision)
    return ""
