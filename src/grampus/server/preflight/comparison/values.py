"""Says what kind of values an output has, and in which rows two versions disagree on them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from enum import Enum, auto
from functools import cached_property
from random import Random
from statistics import fmean
from typing import Any

from grampus.server.preflight.comparison.outputs import MESSAGE, Cell, Output, RowId

#: What a row has in one output: one value, or a list's items.
Value = tuple[Any, ...]
#: Numbers agree within this share of their spread. Without a spread, their size counts.
TOLERANCE, SIZE_TOLERANCE = 0.1, 0.001
#: The tolerance for a probability beside a label. Equally good models are calibrated differently.
SCORE_TOLERANCE = 0.25
_MAX_INTEGER_LABELS, _MAX_LABEL_WORDS, _MAX_LABEL_LENGTH, _MAX_WORD_LENGTH = 20, 4, 60, 30
_MAX_SPLIT = 12


class Nature(Enum):
    LABEL = auto()
    NUMBER = auto()
    #: Text or a file, which two good versions hardly ever have in common.
    GENERATED = auto()


def distance(one: Value, other: Value) -> float:
    return fmean([abs(a - b) for a, b in zip(one, other, strict=False)])


def find_spread(values: Mapping[RowId, Value]) -> float:
    """Returns the mean distance between the numbers of two unrelated rows."""
    rows = list(values.values())
    Random(0).shuffle(rows)
    return fmean(map(distance, rows, rows[1:] + rows[:1]))


def _read(cells: Mapping[RowId, Cell]) -> dict[RowId, Value]:
    return {id: tuple(cell.values) for id, cell in cells.items() if cell.values}


class Values:
    """One output, in the rows where both versions have filled it."""

    def __init__(self, output: Output) -> None:
        self.output, self.name = output, output.name
        live, new = _read(output.live), _read(output.new)
        self.live = {id: value for id, value in live.items() if id in new}
        self.new = {id: new[id] for id in self.live}
        self.again = {id: value for id, value in _read(output.again).items() if id in self.live}
        #: How often the live version has returned each single value.
        self.seen = Counter(each for value in self.live.values() for each in value)

    @cached_property
    def nature(self) -> Nature:
        sides = self.live, self.new, self.again
        types = {type(each) for side in sides for value in side.values() for each in value}
        repeats = 2 * len(self.seen) <= self.seen.total()
        if types <= {int, float}:
            are_whole = all(each == int(each) for each in self.seen) and all(
                each == int(each) for value in self.new.values() for each in value
            )
            are_few = repeats and len(self.seen) <= _MAX_INTEGER_LABELS
            return Nature.LABEL if are_whole and are_few else Nature.NUMBER
        if bytes in types or self.output.place == MESSAGE:
            return Nature.GENERATED
        if repeats and all(each in self.seen for value in self.new.values() for each in value):
            return Nature.LABEL  # Both choose from the same few texts.
        is_label = _is_phrase if repeats else _is_word
        labels = sum(count for each, count in self.seen.items() if is_label(str(each)))
        return Nature.LABEL if labels >= 0.8 * self.seen.total() else Nature.GENERATED

    @cached_property
    def spread(self) -> float:
        return find_spread(self.live)

    @cached_property
    def size(self) -> float:
        return fmean(map(abs, self.seen.elements()))

    @cached_property
    def noise(self) -> float:
        """The mean distance between the live version's numbers for the same row."""
        return fmean([distance(self.live[id], each) for id, each in self.again.items()] or [0])

    @cached_property
    def varies(self) -> bool:
        """True if the live version disagrees with itself too much for a comparison."""
        if self.nature is Nature.NUMBER and not self.may_be_ids:
            return self.noise > max(self.spread / 2, 1e-6 * self.size)
        own = sum(each != self.live[id] for id, each in self.again.items())
        return own > 0 and 5 * own >= sum(self.new[id] != self.live[id] for id in self.again)

    @property
    def is_probability(self) -> bool:
        return self.nature is Nature.NUMBER and all(0 <= each <= 1 for each in self.seen)

    @property
    def may_be_ids(self) -> bool:
        """True for lists of integers, such as a ranking. Their distance means nothing."""
        has_lists = any(len(each) > 1 for each in self.live.values())
        return has_lists and all(type(each) is int for each in self.seen)

    @cached_property
    def offsets(self) -> list[int]:
        """By how much each row has changed, or [] unless all are single integers."""
        pairs = [(each[0], self.new[id][0]) for id, each in self.live.items()]
        are_integers = all(type(old) is type(new) is int for old, new in pairs)
        return [new - old for old, new in pairs] if are_integers and not self.may_be_ids else []

    @property
    def is_offset(self) -> bool:
        """True if the integers begin near 0, as classes do, and most have moved equally."""
        usual = Counter(self.offsets).most_common(1)
        has_moved = any(offset and 2 * rows > len(self.live) for offset, rows in usual)
        return has_moved and min(self.seen) <= max(1, max(self.seen) / 20)

    @property
    def exceptions(self) -> int:
        """The number of rows in which the live version doesn't give its most frequent answer."""
        return len(self.live) - max(Counter(self.live.values()).values())

    @cached_property
    def is_constant(self) -> bool:
        """True if the new version gives only one answer."""
        return len(set(self.new.values())) == 1

    def split(self) -> list[Values]:
        """Returns each position of a short vector, so that large values don't hide the others."""
        width, *others = {len(each) for side in (self.live, self.new) for each in side.values()}
        is_vector = all(type(each) is float or each in (0, 1) for each in self.seen)
        if others or not (is_vector and 1 < width <= _MAX_SPLIT):
            return []
        found = []
        for at in range(width):
            live, new, again = (
                {id: Cell(set(), list(each[at : at + 1]), set()) for id, each in side.items()}
                for side in (self.live, self.new, self.again)
            )
            name = f"item {at} of {self.name}"
            found.append(Values(Output(self.output.place, live, new, again, name)))
        return found

    def find_differing(self, *, is_score: bool = False) -> set[RowId]:
        unequal = {id for id, each in self.live.items() if each != self.new[id]}
        if self.nature is not Nature.NUMBER or self.may_be_ids or self.is_offset:
            return unequal
        tolerance = SCORE_TOLERANCE if is_score else TOLERANCE * self.spread
        tolerance = max(tolerance or SIZE_TOLERANCE * self.size, 4 * self.noise)
        return {id for id in unequal if distance(self.live[id], self.new[id]) > tolerance}


def _is_phrase(text: str) -> bool:
    is_sentence = text.endswith((".", "!", "?", "。"))
    is_short = len(text) <= _MAX_LABEL_LENGTH and len(text.split()) <= _MAX_LABEL_WORDS
    return is_short and not is_sentence


def _is_word(text: str) -> bool:
    """Other scripts may have no spaces between their words."""
    return len(text) <= _MAX_WORD_LENGTH and text.isascii() and " " not in text
