"""Reads and writes `table.txt`, which names one test for each command and background loop."""

from pathlib import Path

TABLE = Path(__file__).with_name("table.txt")
_HEAD = """\
# Each test fails unless the commands below it succeed, and the loops below it complete a turn.
# To add what is missing, run: pytest FILE --witness
"""


def is_command(name):
    return name.startswith("grampus ")


def read():
    """Returns the commands and loops of each test."""
    table = {}
    for line in TABLE.read_text().splitlines():
        if line.startswith("tests/"):
            names = table.setdefault(line, set())
        elif line.startswith(" "):
            names.add(line.strip())
    return table


def write(table):
    blocks = ["\n    ".join([test, *sorted(names)]) for test, names in sorted(table.items())]
    TABLE.write_text(_HEAD + "\n".join(blocks) + "\n")
