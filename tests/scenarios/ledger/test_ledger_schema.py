"""`schema.sql` shows the tables and indexes that all the scripts of the ledger add up to."""

from pathlib import Path

from grampus.ledger import versions
from grampus.ledger.commands import RaiseVersion, encode_command
from grampus.ledger.ledger import Ledger

FILE = Path(__file__).with_name("schema.sql")
HEADER = """\
-- The ledger's schema at apply version {}. Written by `make generate`; don't edit it.
-- The scripts in src/grampus/ledger/migrations/ explain the columns.
"""


def test_the_file_shows_the_newest_schema(request):
    ledger = Ledger(None)
    ledger.apply(1, 1, [encode_command(RaiseVersion(0, versions.newest()))])
    rows = ledger.database.query(
        "SELECT type, sql FROM sqlite_schema WHERE name NOT LIKE 'sqlite_%'"
        " ORDER BY tbl_name, type != 'table', name"
    )
    ledger.close()
    text = HEADER.format(versions.newest())
    for kind, sql in rows:
        text += f"\n{sql};\n" if kind == "table" else f"{sql};\n"
    if request.config.getoption("--rewrite", False):
        FILE.write_text(text)
    assert FILE.read_text() == text, "run `pytest tests/scenarios/ledger --rewrite`, read the diff"
