"""The check of `make lint` that lets only one folder of the ledger write each table."""

import runpy
from pathlib import Path

import pytest

SCRIPT = runpy.run_path(str(Path(__file__).parents[3] / "scripts" / "check_table_owners.py"))
OWNERS = SCRIPT["read_owners"]("-- Pools.\n-- Owner: ledger/pools/\nCREATE TABLE pool (name);")


def check(tmp_path, file, source):
    path = tmp_path / "ledger" / file
    path.parent.mkdir(parents=True)
    path.write_text(source)
    return list(SCRIPT["find_foreign_writes"](tmp_path / "ledger", OWNERS))


@pytest.mark.parametrize(
    "source",
    [
        'run("INSERT INTO pool VALUES (?)")',
        'run("INSERT OR REPLACE INTO pool VALUES (?)")',
        'run("UPDATE OR IGNORE pool SET name = ?")',
        'run("""DELETE FROM\n    pool""")',
        'run("DELETE FROM"\n    " pool")',
        'run("DELETE FROM " + "pool")',
        'run(f"DELETE FROM {ROWS} AND {more}")\nROWS = "pool WHERE name = ?"',
    ],
)
def test_it_finds_a_write_in_another_folder(tmp_path, source):
    assert check(tmp_path, "alerts/rules.py", source) == [
        "ledger/alerts/rules.py:1: writes `pool`, which belongs to ledger/pools/"
    ]


@pytest.mark.parametrize(
    ("file", "source"),
    [
        ("pools/apply/rows.py", 'run("DELETE FROM pool")'),
        ("migrations/pools.py", 'run("DELETE FROM pool")'),
        ("alerts/rules.py", 'run("INSERT INTO alert SELECT name FROM pool")'),
        ("runs/deleting.py", 'for table in ("pool",): run(f"DELETE FROM {table} WHERE run = ?")'),
    ],
)
def test_it_allows_owners_migrations_readers_and_lists_of_tables(tmp_path, file, source):
    assert check(tmp_path, file, source) == []
