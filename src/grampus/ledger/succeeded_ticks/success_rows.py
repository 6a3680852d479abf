"""Corrects successes and deletions for links and renamed workflows."""

from __future__ import annotations

from grampus.storage.sqlite import Database


def set_first_stamp(db: Database, stamp: int, name: str, tick: int) -> None:
    db.execute(
        "UPDATE data SET stamp = ? WHERE name = ? AND tick = ? AND stamp = 0", (stamp, name, tick)
    )


def lower_stamp_of_run(db: Database, stamp: int, up_to: int, run: str) -> None:
    db.execute(
        "UPDATE data SET stamp = ? WHERE stamp <= ? AND (name, tick) = (SELECT workflow, tick"
        " FROM run_tick WHERE run = ?)",
        (stamp, up_to, run),
    )


def restore_deletion(db: Database, version: int, workflow: str) -> None:
    db.execute(
        "UPDATE workflow_deletion SET version = ?, at = 0 WHERE workflow = ?", (version, workflow)
    )
