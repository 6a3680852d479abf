"""Writes a version of records as one Parquet file, whose columns fit all versions of the model.

Workers run this as a program, so that neither pyarrow nor the work is in a node's own process:

    python -m grampus.datasets.records.parquet BLOBS ROOT TARGET NOW
"""

from __future__ import annotations

import importlib
import sys
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import msgspec

from grampus.datasets.blobs import Fetch, read_blob
from grampus.datasets.records.bodies import inflate
from grampus.datasets.records.listing import Listing, read_listing
from grampus.datasets.records.rows import Row, Rows, read_rows
from grampus.datasets.records.segments import Record, read_record, split_segment
from grampus.domain.datasets.versions import MAX_RANGE_BYTES
from grampus.errors import UsageError

#: Callers can send any columns, so only the most frequent ones are kept.
MAX_COLUMNS = 2_000
_GROUP_CELLS, _GROUP_BYTES = 500_000, 16 << 20
_NUMBERS = {"bool", "int", "float"}


def download(root: str, fetch: Fetch, blobs: Path) -> None:
    """Copies the blobs of a version into a folder. Raises Damaged."""
    listed = read_blob(fetch, root, MAX_RANGE_BYTES)
    (blobs / root).write_bytes(listed)
    for each in read_listing(listed).segments:
        (blobs / each.hash).write_bytes(read_blob(fetch, each.hash, each.size))


def write_table(blobs: Path, root: str, target: Path, now: int) -> None:
    """`root` is "" before the first version. Raises UsageError without pyarrow."""
    try:
        pa, parquet = map(importlib.import_module, ("pyarrow", "pyarrow.parquet"))
    except ImportError:
        text = "reading records needs pyarrow: install Grampus with the `serving` extra"
        raise UsageError(f"{text} on this machine") from None
    listing = read_listing((blobs / root).read_bytes()) if root else Listing(0, 0)
    kinds: defaultdict[str, Counter[str]] = defaultdict(Counter)
    for _, found in _read(blobs, listing, now):
        for row in found.rows:
            for name, value in row.items():
                kinds[name][_kind_of(value)] += 1
    # DuckDB ignores case, and gives a name to the first column that has it.
    frequent = sorted(kinds, key=lambda name: -kinds[name].total())[:MAX_COLUMNS]
    names = set(frequent)
    types = {name: _choose_type(pa, set(kinds[name])) for name in frequent}
    text, number = pa.string(), pa.int64()
    schema = pa.schema({
        "id": text, "row": number, "time": pa.timestamp("ms", "UTC"), "version": text,
        "revision": number, "status": number, "duration_ms": pa.float64(),
        **{name: types[name][0] for name in sorted(types, key=lambda name: name[0])},
        "note": text, "path": text, "request": pa.binary(), "response": pa.binary(),
    })  # fmt: skip
    group: list[Row] = []
    size = 0
    with parquet.ParquetWriter(target, schema) as writer:
        for record, found in _read(blobs, listing, now):
            facts = describe(record) | {"note": found.note or None}
            bodies = {"request": inflate(record.request), "response": inflate(record.response)}
            size += sum(len(each or b"") for each in bodies.values())
            for at, row in enumerate(found.rows):
                values = {n: types[n][1](x) for n, x in row.items() if n in names and x is not None}
                if not names.issuperset(row):
                    values["note"] = f"the table is limited to {MAX_COLUMNS:,} columns"
                group.append(facts | values | {"row": at} | ({} if at else bodies))
                size += sum(len(x) for x in values.values() if type(x) is str)
                if size > _GROUP_BYTES or len(group) * len(schema) > _GROUP_CELLS:
                    writer.write_table(pa.Table.from_pylist(group, schema))
                    group, size = [], 0
        writer.write_table(pa.Table.from_pylist(group, schema))


def describe(record: Record) -> Row:
    return {
        "id": record.id.decode(errors="backslashreplace"),
        "time": record.at,
        "version": record.version or None,
        "revision": record.revision or None,
        "status": record.status,
        "duration_ms": record.duration_ms,
        "path": record.path.decode(errors="backslashreplace"),
    }


def _read(blobs: Path, listing: Listing, now: int) -> Iterator[tuple[Record, Rows]]:
    for segment in listing.segments:
        for record in map(read_record, split_segment((blobs / segment.hash).read_bytes())):
            if record.at + listing.keep > now:
                yield record, read_rows(record, listing.inputs.get(record.version, ()))


def _kind_of(value: Any) -> str:
    if type(value) is int and abs(value) > 2**53:  # A float would round it.
        return "long" if abs(value) < 2**63 else "str"
    if type(value) is list:
        if {*map(type, value)} == {float} or {*map(_kind_of_item, value)} <= {*_NUMBERS, ""}:
            return "vector"
    return "" if value is None else type(value).__name__


def _kind_of_item(value: Any) -> str:
    return "list" if type(value) is list else _kind_of(value)


def _choose_type(pa: Any, kinds: set[str]) -> tuple[Any, Callable[[Any], Any]]:
    """Returns the narrowest type that loses no value, and the conversion to it."""
    kinds.discard("")
    if kinds == {"bool"}:
        return pa.bool_(), bool
    if kinds and kinds <= {"bool", "int", "long"}:
        return pa.int64(), int
    if kinds <= _NUMBERS:
        return pa.float64(), float
    if kinds <= {*_NUMBERS, "vector"}:
        return pa.list_(pa.float64()), _as_vector
    return pa.string(), _as_text


def _as_vector(value: Any) -> list[Any]:
    return value if type(value) is list else [value]


def _as_text(value: Any) -> str | None:
    if value != value:  # pandas sends NaN for a missing text.
        return None
    return value if type(value) is str else msgspec.json.encode(value).decode()


if __name__ == "__main__":
    try:
        write_table(Path(sys.argv[1]), sys.argv[2], Path(sys.argv[3]), int(sys.argv[4]))
    except (UsageError, OSError) as error:
        sys.exit(str(error))
    except Exception as error:  # Its text could quote a record, and viewers see a task's error.
        sys.exit(f"{type(error).__name__}. For details, download them with `grampus dataset get`")
