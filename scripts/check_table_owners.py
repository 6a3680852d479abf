"""Fails if code writes a ledger table that another folder owns. `make lint` runs it.

`schema.sql` names the owners. Statements that compute the name of their table aren't checked. They
are for a folder's own tables, and for the lists of tables whose rows are deleted or renamed along
with a run or a workflow. Migrations may write any table.
"""

import ast
import re
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path

ROOT = Path(__file__).parents[1]
LEDGER = ROOT / "src" / "grampus" / "ledger"
SCHEMA = ROOT / "tests" / "scenarios" / "ledger" / "schema.sql"

_OWNER = re.compile(r"^-- Owner: (\S+)\nCREATE TABLE (\w+)", re.MULTILINE)
_WRITE = re.compile(
    r"\b(?:(?:INSERT|REPLACE)(?:\s+OR\s+\w+)?\s+INTO|UPDATE(?:\s+OR\s+\w+)?|DELETE\s+FROM)\s+(\w+)"
)


def read_owners(schema: str) -> dict[str, str]:
    """Returns the folder of each table, such as `ledger/runs/`."""
    return {table: owner for owner, table in _OWNER.findall(schema)}


def _text_of(node: ast.AST, constants: Mapping[str, str]) -> str:
    """Returns the string that an expression builds, with `?` for the parts that are unknown."""
    match node:
        case ast.Constant(str(text)):
            return text
        case ast.JoinedStr(parts):
            return "".join(_text_of(part, constants) for part in parts)
        case ast.FormattedValue(value):
            return _text_of(value, constants)
        case ast.BinOp(left, ast.Add(), right):
            return _text_of(left, constants) + _text_of(right, constants)
        case ast.Name(name):
            return constants.get(name, "?")
    return "?"


def find_writes(source: str) -> Iterator[tuple[int, str]]:
    """Yields the line and the table of each statement that writes one."""
    module = ast.parse(source)
    constants: dict[str, str] = {}
    for statement in module.body:
        match statement:
            case ast.Assign([ast.Name(name)], value):
                constants[name] = _text_of(value, constants)
    for node in ast.walk(module):
        if isinstance(node, ast.Constant | ast.JoinedStr | ast.BinOp):
            for table in _WRITE.findall(_text_of(node, constants)):
                yield node.lineno, table


def find_foreign_writes(ledger: Path, owners: Mapping[str, str]) -> Iterator[str]:
    for path in sorted(ledger.rglob("*.py")):
        name = path.relative_to(ledger.parent)
        folder = "/".join(name.parent.parts[:2]) + "/"
        source = path.read_text()
        if folder == "ledger/migrations/" or not re.search("INSERT|REPLACE|UPDATE|DELETE", source):
            continue
        for line, table in sorted(set(find_writes(source))):
            if owners.get(table, folder) != folder:
                yield f"{name}:{line}: writes `{table}`, which belongs to {owners[table]}"


def main() -> int:
    findings = list(find_foreign_writes(LEDGER, read_owners(SCHEMA.read_text())))
    if findings:
        print(*findings, sep="\n")
        print("Call a function of the table's owner instead.")
    return 1 if findings else 0


if __name__ == "__main__":
    sys.exit(main())
