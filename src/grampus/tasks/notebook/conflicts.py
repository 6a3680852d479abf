"""Finds the merge conflicts that the Workbench, git or nbdime have left in a notebook.

Kernels load this file by its path, so it imports only the standard library.
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterator
from typing import Any

from grampus.system.text_files import to_text

#: The Workbench tags the other version of a cell, and gives both versions the same value of `PAIR`
#: in their metadata. Deleting either one resolves the conflict. Release 0.4 only set the tag.
TAG, PAIR = "conflict", "grampus_conflict"
#: A tagged cell has this if the two saves allow more than one order of the cells around it.
PLACE = "grampus_unclear_place"

_MARKERS = re.compile(r"^(<{7}|>{7})( .*)?\r?$", re.M)
_NBDIME_MARKERS = re.compile(
    r'^(<span style="color:red">(\*\*|<b>))?'
    r"(<{7} local|>{7} remote|<{7} (LOCAL|REMOTE) CELL DELETED >{7})((\*\*|</b>)</span>)?\r?$",
    re.M,
)
_TEXT_MARKERS = re.compile(r"^`?(<{7}|>{7}) ", re.M)
_LONG_STRING = re.compile(r"""('{3}|"{3}).*?\1""", re.S)
_CODE_BLOCK = re.compile(r"^(```|~~~).*?^\1", re.S | re.M)
_KEEP_ONE = "Keep one version, and delete the lines with <<<<<<<, ======= and >>>>>>>"


def describe_conflict(name: str, content: bytes) -> str:
    """Returns why this notebook must not run, or "". Other damage is left to its reader."""
    text, start = to_text(content, "replace"), f"{name} has an unresolved merge conflict"
    if marker := _MARKERS.search(text):  # No line of valid JSON begins like this.
        before = text[: marker.start()]
        line, cell = before.count("\n") + 1, max(1, before.count('"cell_type":'))
        return (
            f"{start} at line {line} of the file, in or after cell {cell}. Open it in a text"
            f" editor. {_KEEP_ONE}"
        )
    try:
        cells = json.loads(text)["cells"]
        found = list(find_conflicts(cells))
    except (ValueError, LookupError, TypeError, AttributeError, RecursionError):
        return ""
    if not found:
        return ""
    index, advice = found[0]
    first_line = _source(cells[index]).strip().partition("\n")[0][:60]
    others = ", ".join(str(at + 1) for at, _ in found[1:10])
    also = f". Also check these cells: {others}" if others else ""
    return f"{start} in cell {index + 1} ({first_line!r}). {advice}{also}"


def find_conflicts(cells: list[dict[str, Any]]) -> Iterator[tuple[int, str]]:
    """Yields the index of each cell with an open conflict, and how to resolve it."""
    all_metadata = [cell.get("metadata") or {} for cell in cells]
    versions = Counter(each.get(PAIR) for each in all_metadata)
    openings = set(_find_openings(cells))
    for index, cell in enumerate(cells):
        metadata = all_metadata[index]
        is_tagged, pair = TAG in (metadata.get("tags") or ()), metadata.get(PAIR)
        if is_tagged and metadata.get(PLACE):
            yield index, f"Check the order of the cells around it, and remove the tag `{TAG}`"
        elif is_tagged and pair is None:
            yield index, f"Delete the version that you don't want, and remove the tag `{TAG}`"
        elif is_tagged and versions[pair] > 1:
            yield index, "The notebook has two versions of that cell: delete one of them"
        elif index in openings or _has_markers(cell):
            yield index, _KEEP_ONE


def _find_openings(cells: list[dict[str, Any]]) -> Iterator[int]:
    """Yields the text cells that open a conflict around code cells, as after a merge with nbdev or
    Jupytext. Both versions of that code would run without an error."""
    opening, last_code = None, -1
    for index, cell in enumerate(cells):
        if cell.get("cell_type") == "code":
            last_code = index
            continue
        for marker in _TEXT_MARKERS.findall(_CODE_BLOCK.sub("", _source(cell))):
            if marker.startswith(">") and opening is not None and opening < last_code:
                yield opening
            opening = index if marker.startswith("<") else None


def _has_markers(cell: dict[str, Any]) -> bool:
    """nbdime writes its markers anywhere, even into a string. Git's only get into a cell by way of
    another format, so in prose, a string or a cell magic they are an example."""
    source = _source(cell)
    if cell.get("cell_type") != "code":
        return bool(_NBDIME_MARKERS.search(_CODE_BLOCK.sub("", source)))
    if _NBDIME_MARKERS.search(source):
        return True
    is_magic = source.lstrip().startswith("%%")
    return not is_magic and bool(_MARKERS.search(_LONG_STRING.sub("", source)))


def _source(cell: dict[str, Any]) -> str:
    return "".join(cell.get("source") or "")
