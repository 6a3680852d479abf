"""Writes the pins of packages. `packages/` decides when."""

from __future__ import annotations

from collections.abc import Sequence

from grampus.storage.sqlite import Database, Value


def add_resolution(db: Database, row: Sequence[Value]) -> None:
    db.execute(f"INSERT INTO package_resolution VALUES ({', '.join('?' * len(row))})", row)


def delete_resolutions(db: Database, condition: str, row: Sequence[Value]) -> list[tuple[str]]:
    return db.query(
        f"DELETE FROM package_resolution WHERE workflow = ?1 AND {condition} RETURNING digest", row
    )


def begin_generation(db: Database, workflow: str) -> None:
    db.execute(
        "INSERT OR IGNORE INTO package_refresh SELECT ?, value + 1 FROM meta WHERE key = 'run_seq'",
        (workflow,),
    )


def delete_generation(db: Database, workflow: str, generation: int) -> None:
    db.execute(
        "DELETE FROM package_refresh WHERE workflow = ? AND generation = ?", (workflow, generation)
    )


def add_generation(db: Database, workflow: str, generation: int) -> None:
    db.execute("INSERT INTO package_refresh VALUES (?, ?)", (workflow, generation))


def copy_resolutions(
    db: Database, new: str, new_generation: int, old: str, generation: int
) -> None:
    db.execute(
        "INSERT OR IGNORE INTO package_resolution SELECT ?, ?, list, requirements, platform,"
        " digest, model, worker, at, grp FROM package_resolution WHERE workflow = ? AND"
        " generation = ?",
        (new, new_generation, old, generation),
    )
