"""Places homes, and deletes them with their projects."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from grampus.ledger.commands import Refusal
from grampus.ledger.homes.commands import PlaceHome
from grampus.ledger.homes.queries import read_home
from grampus.ledger.runs.apply.rows.warning_rows import add_warning
from grampus.ledger.runs.apply.transaction import RunTransaction

_UNFINISHED = """
SELECT r.id FROM source_member m JOIN run r ON r.workflow = m.workflow
WHERE m.source = ? AND r.state IN ('RUNNING', 'PAUSED', 'CANCELLING')
UNION SELECT id FROM run WHERE id = ? ORDER BY 1
"""
_FORGET_TRIALS = """
DELETE FROM airflow_home
WHERE instr(name, '/') AND NOT EXISTS (SELECT 1 FROM run WHERE id = first_run)
"""


def place_home(tx: RunTransaction, command: PlaceHome) -> str | Refusal:
    name, before = command.name, read_home(tx.db, command.name)
    if command.number != before.number + 1:
        return Refusal("conflict", f"the home of {name} has been placed meanwhile")
    tx.db.execute(_FORGET_TRIALS)
    tx.db.execute(
        "INSERT OR REPLACE INTO airflow_home VALUES (?, ?, ?, ?, ?, ?, ?)",
        (
            name, command.number, before.deleted, command.disk, command.worker,
            int(command.is_local), command.run,
        ),
    )  # fmt: skip
    if before.disk:
        text = (
            f"Airflow's home was on {before.worker}, which has been removed or replaced. The new"
            f" one on {command.worker} lacks everything that earlier tasks wrote"
        )
        for (run,) in tx.db.query(_UNFINISHED, (name, command.run)):
            add_warning(tx, run, text)
    return "placed"


@contextmanager
def delete_with_project(tx: RunTransaction, name: str) -> Iterator[None]:
    """Deletes the home of the project of `name`, if the block removes its last member."""
    project = tx.db.value("SELECT source FROM source_member WHERE workflow = ?", (name,))
    yield
    if project and not tx.db.one("SELECT 1 FROM source_member WHERE source = ?", (project,)):
        sql = "UPDATE airflow_home SET deleted = number, disk = '' WHERE name = ?"
        tx.db.execute(sql, (project,))
