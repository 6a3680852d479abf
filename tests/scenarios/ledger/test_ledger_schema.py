"""`schema.sql` explains the tables and indexes that all the scripts of the ledger add up to."""

import re
from pathlib import Path

import grampus
from grampus.ledger import versions
from grampus.ledger.commands import RaiseVersion, encode_command
from grampus.ledger.ledger import Ledger

SCHEMA = Path(__file__).with_name("schema.sql").read_text()
TABLES = [part for part in SCHEMA.split("\n\n") if "CREATE TABLE" in part]


def normalize(sql):
    """Leaves out comments, quotes around names, and differences in spacing."""
    return " ".join(re.findall(r"\w+|'[^']*'|[^\s\"]", re.sub(r"--.*", "", sql)))


def test_the_file_has_the_newest_schema():
    ledger = Ledger(None)
    ledger.apply(1, 1, [encode_command(RaiseVersion(0, versions.newest()))])
    rows = ledger.database.query("SELECT sql FROM sqlite_schema WHERE name NOT LIKE 'sqlite_%'")
    ledger.close()
    written = [statement.strip() for statement in re.split("; (?=CREATE)|;$", normalize(SCHEMA))][
        :-1
    ]
    created = [normalize(sql) for (sql,) in rows]
    assert set(written) == set(created), "make the same change in schema.sql as in the scripts"
    assert len(written) == len(created)


def test_each_table_has_a_comment_and_an_owner():
    assert len(TABLES) == SCHEMA.count("CREATE TABLE")
    for table in TABLES:
        found = re.match(r"(?:-- .+\n)+-- Owner: (ledger/(?:\w+/)?)\nCREATE TABLE", table)
        assert found, table
        assert (Path(grampus.__file__).parent / found[1]).is_dir(), table


def test_each_column_has_its_own_line_with_a_comment():
    for table in TABLES:
        body = re.search(r"^CREATE TABLE \w+ \(\n(.*?)\n\)", table, re.MULTILINE | re.DOTALL)
        assert body, table
        for line in body[1].splitlines():
            if not line.strip().startswith(("PRIMARY KEY", "FOREIGN KEY", "UNIQUE", "CHECK")):
                assert re.fullmatch(r" +\w+[^,]*,? +-- .+", line), line
