"""Merges two edits of one text, line by line."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from difflib import SequenceMatcher
from itertools import pairwise
from typing import NamedTuple

#: Comparing takes quadratic time, so two edits of a longer text are a conflict.
MAX_LINES = 5_000


class _Edit(NamedTuple):
    """Replaces `base[start:end]`."""

    start: int
    end: int
    lines: tuple[str, ...]


def merge_lines(base: str, ours: str, theirs: str) -> str | None:
    """Returns None for a conflict."""
    lines, our_lines, their_lines = (text.split("\n") for text in (base, ours, theirs))
    if max(len(lines), len(our_lines), len(their_lines)) > MAX_LINES:
        return None
    edits = sorted({*_find_edits(lines, our_lines), *_find_edits(lines, their_lines)})
    for first, second in pairwise(edits):
        both_insert_here = first.start == second.end
        if second.start < first.end or both_insert_here:
            return None
    for edit in reversed(edits):
        lines[edit.start : edit.end] = edit.lines
    # If both have added a statement or moved it, but to different places, it would run twice.
    # If each has deleted another copy of it, none would be left.
    merged, our_counts, their_counts = Counter(lines), Counter(our_lines), Counter(their_lines)
    doubled, lost = merged - (our_counts | their_counts), (our_counts & their_counts) - merged
    if any(character.isalnum() for line in doubled + lost for character in line):
        return None
    return "\n".join(lines)


def _find_edits(old: list[str], new: list[str]) -> Iterator[_Edit]:
    for kind, start, end, new_start, new_end in SequenceMatcher(None, old, new).get_opcodes():
        lines = tuple(new[new_start:new_end])
        if kind == "replace" and len(lines) == end - start:
            # The other side may have made the same change to just one of these lines.
            yield from (_Edit(at, at + 1, (line,)) for at, line in enumerate(lines, start))
        elif kind != "equal":
            yield _Edit(start, end, lines)
