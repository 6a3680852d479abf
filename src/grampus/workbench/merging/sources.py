"""Matches the cells of two versions of a notebook, even if their IDs differ, and merges them."""

from __future__ import annotations

import re
import uuid
from collections import Counter
from collections.abc import Callable
from difflib import SequenceMatcher
from functools import partial

from msgspec import Struct

from grampus.workbench.merging.cell_ids import add_cell_ids
from grampus.workbench.merging.lines import merge_lines

#: Comparisons take quadratic time. Beyond these limits, edits on both sides can become a conflict.
_MAX_WORDS, _MAX_SIMILAR_PAIRS, _MAX_ALIGNED_PAIRS = 300, 2_500, 1_000_000
_WORD = re.compile(r"\w+")


class Cell(Struct, frozen=True):
    id: str
    cell_type: str
    source: str


class Versions(Struct, frozen=True):
    base: list[Cell]
    ours: list[Cell]
    theirs: list[Cell]


class Merged(Struct, frozen=True):
    #: The ID that each of their cells has in our page.
    ids: list[str]
    #: The sources of the cells that both sides have edited without a conflict, by ID.
    sources: dict[str, str]
    #: Another matching that is just as good, if the cells' content doesn't tell them apart.
    alternative: Merged | None = None


def merge_sources(versions: Versions) -> Merged:
    """Matches the cells from the top and from the bottom, which breaks ties in opposite ways."""
    trusts_ids = not (_is_numbered(versions.theirs) or _has_derived_ids(versions.theirs))
    ids = _match_cells(versions, trusts_ids)
    upside_down = Versions(versions.base[::-1], versions.ours[::-1], versions.theirs[::-1])
    in_base = {cell.id for cell in versions.base}
    other_ids = [
        other if {id, other} & in_base else id
        for id, other in zip(ids, reversed(_match_cells(upside_down, trusts_ids)), strict=True)
    ]
    alternative = None if other_ids == ids else _merge(versions, other_ids, None)
    return _merge(versions, ids, alternative)


def _merge(versions: Versions, ids: list[str], alternative: Merged | None) -> Merged:
    base = {cell.id: cell.source for cell in versions.base}
    ours = {cell.id: cell.source for cell in versions.ours}
    sources = {}
    for id, cell in zip(ids, versions.theirs, strict=True):
        if id in base and id in ours and len({base[id], ours[id], cell.source}) == 3:
            if (source := merge_lines(base[id], ours[id], cell.source)) is not None:
                sources[id] = source
    return Merged(ids, sources, alternative)


def _match_cells(versions: Versions, trusts_ids: bool) -> list[str]:
    """Returns `Merged.ids`. Stronger evidence goes first."""
    base, theirs = versions.base, versions.theirs
    known = {cell.id for cell in base}
    added = [cell for cell in versions.ours if cell.id not in known]
    #: Our ID for each of theirs.
    matches: dict[str, str] = {}

    def match(candidates: list[Cell], *tests: Callable[[Cell, Cell], bool]) -> None:
        taken = set(matches.values())
        free = [cell for cell in candidates if cell.id not in taken]
        for cell in theirs:
            if cell.id not in matches:
                passing = (each for each in free if all(test(each, cell) for test in tests))
                if found := next(passing, None):
                    matches[cell.id] = found.id
                    free.remove(found)

    before_in_base, before_in_theirs = _previous_ids(base), _previous_ids(versions.theirs)
    before_in_page = _previous_ids(versions.ours) | before_in_base

    def has_same_place(old: Cell, new: Cell) -> bool:
        previous = before_in_theirs[new.id]
        return before_in_page[old.id] == (matches.get(previous) if previous else "")

    def is_unchanged(old: Cell, new: Cell) -> bool:
        return _has_same_input(old, new) and has_same_place(old, new)

    if trusts_ids:
        match(base + added, lambda old, new: old.id == new.id)
    repeats = Counter(cell.source for cell in base) | Counter(cell.source for cell in theirs)
    match([cell for cell in base if repeats[cell.source] == 1], _has_same_input)
    aligned = _align(base, theirs, matches)

    def is_aligned(old: Cell, new: Cell) -> bool:
        return aligned.get(new.id) == old.id

    match(base, is_aligned, _has_same_input)
    match(base, is_unchanged)
    match(base, _has_same_input)
    match(added, is_unchanged)
    match(base, is_aligned, partial(_is_similar, 0.9))
    match(base, has_same_place, partial(_is_similar, 0.9))
    if (len(base) - len(matches)) * (len(theirs) - len(matches)) <= _MAX_SIMILAR_PAIRS:
        for threshold in (0.9, 0.75, 0.6):
            is_similar = partial(_is_similar, threshold)
            match(base, is_aligned, is_similar)
            match(base, is_similar)
    match(base, is_aligned, partial(_is_similar, 0.3))
    # A cell that has replaced one that we have edited is most likely their version of it.
    edited = {cell.id for cell in set(versions.ours) - set(base)}
    match([cell for cell in base if cell.id in edited], has_same_place)
    used = known | {cell.id for cell in added}
    return [
        matches.get(cell.id) or (str(uuid.uuid4()) if cell.id in used else cell.id)
        for cell in theirs
    ]


def _align(base: list[Cell], theirs: list[Cell], matches: dict[str, str]) -> dict[str, str]:
    """Pairs the cells in order, so that the pairs are as alike as possible. That tells the copies
    of a repeated cell apart. Returns the base's ID for each of theirs that has a partner."""
    if len(matches) == len(theirs) or len(base) * len(theirs) > _MAX_ALIGNED_PAIRS:
        return {}
    taken = set(matches.values())
    words = {cell.source: set(_WORD.findall(cell.source)[:_MAX_WORDS]) for cell in base + theirs}

    def likeness(old: Cell, new: Cell) -> float:
        if old.id in taken or new.id in matches:
            return matches.get(new.id) == old.id
        if _has_same_input(old, new):
            return 1
        old_words, new_words = words[old.source], words[new.source]
        return 2 * len(old_words & new_words) / (len(old_words) + len(new_words) + 1)

    # `best[row][column]` is the highest total for `base[:row]` and `theirs[:column]`.
    best = [[0.0] * (len(theirs) + 1)]
    for old in base:
        above, totals = best[-1], [0.0]
        for at, new in enumerate(theirs):
            totals.append(max(totals[at], above[at + 1], above[at] + likeness(old, new)))
        best.append(totals)
    aligned, row, column = {}, len(base), len(theirs)
    while row and column:
        if best[row][column] == best[row - 1][column]:
            row -= 1
        elif best[row][column] == best[row][column - 1]:
            column -= 1
        else:
            row, column = row - 1, column - 1
            aligned[theirs[column].id] = base[row].id
    return aligned


def _is_numbered(cells: list[Cell]) -> bool:
    """Returns True if the IDs only count the cells, as after `nbstripout`."""
    numbers = [re.sub(r"^\D*0*(?=\d)", "", cell.id) for cell in cells]
    return any(numbers == [str(first + at) for at in range(len(cells))] for first in (0, 1))


def _has_derived_ids(cells: list[Cell]) -> bool:
    """Returns True if the stored cells may have no IDs. Equal ones are then only counted too."""
    derived = [{"source": cell.source} for cell in cells]
    add_cell_ids({"cells": derived})
    return [each["id"] for each in derived] == [cell.id for cell in cells]


def _previous_ids(cells: list[Cell]) -> dict[str, str]:
    ids = [cell.id for cell in cells]
    return dict(zip(ids, ["", *ids], strict=False))


def _has_same_input(old: Cell, new: Cell) -> bool:
    return old.cell_type == new.cell_type and old.source == new.source


def _is_similar(threshold: float, old: Cell, new: Cell) -> bool:
    old_words, new_words = (_WORD.findall(cell.source)[:_MAX_WORDS] for cell in (old, new))
    similarity = SequenceMatcher(None, old_words, new_words).ratio()
    return old.cell_type == new.cell_type and similarity >= threshold
