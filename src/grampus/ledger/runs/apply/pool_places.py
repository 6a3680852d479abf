"""Places in pools, which attempts hold from their start to their end."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from grampus.domain.workflow import PoolClaim, Task
from grampus.ledger.runs.apply.rows.warning_rows import add_warning
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal
from grampus.storage.sqlite import Database, Value


def take_places(tx: RunTransaction, claims: Iterable[PoolClaim]) -> Refusal | None:
    """Takes the places for attempts that start together. If there are too few, takes none and
    returns a Refusal."""
    needed = Counter[str]()
    for claim in claims:
        needed[claim.pool] += claim.places
    for name, places in needed.items():
        row = tx.db.one("SELECT places, used FROM pool WHERE name = ?", (name,))
        if row is None:
            return Refusal("no-place", f"there is no pool {name}")
        if row[1] + places > row[0]:
            text = f"pool {name} has {row[1]} of {row[0]} places in use, {places} are needed"
            return Refusal("no-place", text)
    for name, places in needed.items():
        tx.db.execute("UPDATE pool SET used = used + ? WHERE name = ?", (places, name))
    return None


def release_places(tx: RunTransaction, claim: PoolClaim) -> None:
    """Gives the places of an ended attempt back to its pool."""
    tx.db.execute("UPDATE pool SET used = used - ? WHERE name = ?", (claim.places, claim.pool))


def read_rate(tx: RunTransaction, pool: str) -> str:
    return tx.db.value("SELECT rate FROM pool WHERE name = ?", (pool,)) or ""


def record_start(tx: RunTransaction, at: int, run: str, task: Task) -> None:
    """The leader keeps the rates by its steady clock. This tells the next one where to go on."""
    sql = "UPDATE pool SET started = ? WHERE name = ? AND rate != '' RETURNING 1"
    for claim in task.claims:
        if tx.db.query(sql, (at, claim.pool)) and task.batch:  # Its version is older than the rate.
            add_warning(tx, run, f"{task.name}: {describe_batch(claim.pool)}", counts=False)


def describe_batch(pool: str) -> str:
    return (
        f"the rate of pool {pool} would count a whole batch as one start, so the elements would"
        " exceed it. Remove `batch`"
    )


def put_pool(db: Database, name: str, places: int, at: int, author: str) -> None:
    db.execute(
        "INSERT INTO pool (name, places, used, changed, author) VALUES (?, ?, 0, ?, ?) ON"
        " CONFLICT (name) DO UPDATE SET places = excluded.places, changed = excluded.changed,"
        " author = excluded.author",
        (name, places, at, author),
    )


def set_rate(db: Database, rate: Value, name: str) -> None:
    db.execute("UPDATE pool SET rate = ? WHERE name = ?", (rate, name))


def delete_pool(db: Database, name: str) -> None:
    db.execute("DELETE FROM pool WHERE name = ?", (name,))
