"""Reads what each date has left in partitions. `domain/datasets/layers.py` has the rules."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import cache, partial

import msgspec

from grampus.domain.datasets.layers import NO_DATE, Layer, Stack, stack_from_history
from grampus.domain.datasets.partition_names import name_ranges, with_parents
from grampus.domain.datasets.partition_states import PartitionState
from grampus.domain.datasets.partitions import DATA_BYTES
from grampus.ledger.runs.dataset_rows import latest_key, outer_line
from grampus.ledger.runs.former_names import present_name
from grampus.ledger.runs.partition_rows import as_json, read_content_ids, read_shape
from grampus.storage.sqlite import Database

#: The fields of `Layer` that `partition_write` has.
STORED = Layer._fields[:-1]
#: Ends the name of a folder that a date has replaced with all below it. Its stack has no files.
BELOW = "/"
_STACKS = f"""
SELECT json_group_array(json_array(w.part, w.position, {", ".join(f"w.{x}" for x in STORED)}))
FROM json_each(?3) j CROSS JOIN partition_write w ON w.name = ?1 AND w.line = ?2
AND w.part = j.value
"""
_HISTORIES = f"""
SELECT json_group_array(json_array(p.part, {", ".join(f"p.{x}" for x in PartitionState._fields)}))
FROM json_each(?2) j CROSS JOIN dataset_partition p INDEXED BY sqlite_autoindex_dataset_partition_1
ON p.name = ?1 AND p.line = '' AND p.part = j.value WHERE p.first >= ?3
"""
_FILES = f"""
SELECT json_group_object(id, json_array(hex(substr(fingerprint, 1, {DATA_BYTES})), size))
FROM partition_content WHERE id IN (SELECT value FROM json_each(?))
"""
_WITHIN = """
SELECT DISTINCT w.part FROM json_each(?3) r CROSS JOIN partition_write w
ON w.name = ?1 AND w.line = ?2 AND w.part BETWEEN r.value ->> 0 AND r.value ->> 1
"""
_OF_DATE = """
SELECT DISTINCT part, via FROM partition_write INDEXED BY partition_write_by_date
WHERE workflow = ? AND date = ? AND name = ?
"""

Stacks = Mapping[str, Stack]


def lines_below(line: str) -> Iterator[str]:
    """Yields a line, and then those that it has branched from."""
    yield line
    while line:
        yield (line := outer_line(line))


def read_stored(db: Database, name: str, line: str, parts: Collection[str]) -> dict[str, Stack]:
    """Returns the stacks of those partitions that have rows."""
    found: dict[str, list[Layer]] = {}
    for each in lines_below(line):
        missing = as_json([part for part in parts if part not in found])
        for part, _, *fields in sorted(
            msgspec.json.decode(db.value(_STACKS, (name, each, missing)))
        ):
            found.setdefault(part, []).append(Layer(*fields))
    return with_files(db, found)


def read_stacks(db: Database, name: str, line: str, parts: Collection[str]) -> dict[str, Stack]:
    """Returns a stack for each of the partitions, also for those that have no rows yet."""
    found = read_stored(db, name, line, parts)
    if missing := [part for part in parts if part not in found]:
        found |= with_files(db, _derive(db, name, line, missing))
    return found


def _derive(db: Database, name: str, line: str, parts: Sequence[str]) -> Stacks:
    """A partition that doesn't exist was emptied by each date that has replaced its folders."""
    histories: dict[str, list[PartitionState]] = {}
    renamed = cache(partial(present_name, db))
    if shape := read_shape(db, latest_key(db, name, "")):
        for part, *state in msgspec.json.decode(
            db.value(_HISTORIES, (name, as_json(parts), shape.since))
        ):
            found = PartitionState._make(state)
            histories.setdefault(part, []).append(found._replace(workflow=renamed(found.workflow)))
    above = {x: [BELOW, *(folder + BELOW for folder in with_parents(x)[:-1])] for x in parts}
    replaced = read_stored(db, name, line, {each for folders in above.values() for each in folders})
    stacks = {}
    for part in parts:
        stack = stack_from_history(sorted(histories.get(part, ()), key=lambda state: state.first))
        emptied = (layer for folder in above[part] for layer in replaced.get(folder, ()))
        stacks[part] = stack or sorted(emptied)
    if line:  # A draft has no history, so a write without a date only shows in its content.
        drafted = read_content_ids(db, latest_key(db, name, line), parts)
        for part, stack in stacks.items():
            if part in drafted and not (stack and stack[-1].content == drafted[part]):
                stack.append(Layer(NO_DATE, content=drafted[part]))
    return stacks


def with_files(db: Database, stacks: Stacks) -> dict[str, Stack]:
    """Adds the fingerprints of the layers."""
    files = read_files(db, {each.content for stack in stacks.values() for each in stack})
    return {
        part: [Layer._make((*each[:-1], files[each.content][0])) for each in stack]
        for part, stack in stacks.items()
    }


def read_files(db: Database, contents: Collection[int]) -> dict[int, tuple[str, int]]:
    """Returns the fingerprint and the size of each content."""
    found = db.value(_FILES, (as_json([*contents]),)) if contents else "{}"
    return dict.fromkeys(contents, ("", 0)) | msgspec.json.decode(
        found, type=dict[int, tuple[str, int]]
    )


def read_parts(db: Database, name: str, line: str, selectors: Sequence[str]) -> set[str]:
    """Returns the partitions with layers that a writer names, also those that are absent now."""
    ranges = as_json(name_ranges(selectors))
    rows = (row for each in lines_below(line) for row in db.query(_WITHIN, (name, each, ranges)))
    return {part for (part,) in rows if not part.endswith(BELOW)}


def read_written(
    db: Database, name: str, writer: Layer, *, whole_date: bool
) -> list[tuple[str, str]]:
    """Returns where a writer's task, or its whole date, has layers in any line, with the tasks."""
    key = writer.workflow, writer.date, name
    rows = (
        db.query(_OF_DATE, key)
        if whole_date
        else db.query(f"{_OF_DATE} AND via = ?", (*key, writer.via))
    )
    return sorted(rows)
