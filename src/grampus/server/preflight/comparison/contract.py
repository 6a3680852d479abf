"""Finds outputs that a version has dropped, or whose type or shape it has changed."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from grampus.server.preflight.comparison.findings import Finding, Weight
from grampus.server.preflight.comparison.outputs import (
    FLOAT,
    INTEGER,
    ITEMS,
    LIST,
    OBJECT,
    Cell,
    Output,
    Pair,
    Place,
)

#: What the live version does in so many rows, it is expected to do always.
ENOUGH_ROWS = 10
#: The sample may lack the live version's own exceptions, so this share only gets a warning.
RARE = 0.05
_WRAPPED = "/invocations now returns an object for each row instead of a plain value"


def check_contract(outputs: Mapping[Place, Output], pairs: Sequence[Pair]) -> Iterator[Finding]:
    added = {x for pair in pairs[:1] for row in pair.new.rows for x in row if x not in outputs}
    moved = {(*place[:-2], place[-1]) for place in added if len(place) > 1}
    for place, output in outputs.items():
        if place and place[-1] != ITEMS:
            yield from _check_presence(output, outputs[place[:-1]], has_moved=place in moved)
        yield from _check_type(output)
        yield from _check_blanks(output)
        yield from _check_length(output, outputs.get((*place, ITEMS)))


def check_row_counts(pairs: Sequence[Pair]) -> Iterator[Finding]:
    sizes = {each.live.size for each in pairs}
    is_fixed = len(sizes) == 1 and 0 not in sizes and len(pairs) >= ENOUGH_ROWS
    if is_fixed or all(0 < each.asked == each.live.size for each in pairs):
        if changed := sum(each.new.size != each.live.size for each in pairs):
            yield Finding(_weigh(changed, len(pairs)), "it returns a different number of rows")


def check_second_output(pairs: Sequence[Pair], *, has_plain_callers: bool) -> Iterator[Finding]:
    """Takes answers in the V2 format, where a second output does no harm."""
    for pair in pairs[:1]:
        live, new = (
            {place[0] for row in x.rows for place in row if place} for x in (pair.live, pair.new)
        )
        if len(live) == 1 < len(new) and has_plain_callers:
            yield Finding(Weight.FAULT, f"it has a second output, so {_WRAPPED}")
        elif len(live) == 1 < len(new):
            text = "it has a second output, which can change the shape of what /invocations returns"
            yield Finding(Weight.WARNING, text)


def check_declared_labels(live: Sequence[Any], new: Sequence[Any]) -> Iterator[Finding]:
    """They are in the same order as the probabilities."""
    if live and new and list(live) != list(new):
        yield Finding(Weight.FAULT, f"its labels are {_list(new)} instead of {_list(live)}")


def _list(labels: Sequence[Any]) -> str:
    more = f" and {len(labels) - 6} more" if len(labels) > 6 else ""
    return ", ".join(repr(each)[:40] for each in labels[:6]) + more


def _weigh(changed: int, rows: int) -> Weight:
    return Weight.FAULT if changed > RARE * rows else Weight.WARNING


def kinds_of(cells: Iterable[Cell]) -> set[str]:
    return {kind for cell in cells for kind in cell.kinds}


def _check_presence(output: Output, parent: Output, *, has_moved: bool) -> Iterator[Finding]:
    expected = [id for id in output.live if id in parent.new and OBJECT in parent.new[id].kinds]
    missing = sum(id not in output.new for id in expected)
    is_required = all(
        len(own) == sum(OBJECT in cell.kinds for cell in around.values())
        for own, around in ((output.live, parent.live), (output.again, parent.again))
    )
    if missing and not output.new:
        weight = Weight.FAULT if is_required or missing >= ENOUGH_ROWS else Weight.WARNING
        moved = f"{output.name} has moved into another object, where its callers don't expect it"
        yield Finding(weight, moved if has_moved else f"it no longer returns {output.name}")
    elif missing and is_required and len(expected) >= ENOUGH_ROWS:
        text = f"{output.name} is missing in {missing} of {len(expected)} rows"
        yield Finding(_weigh(missing, len(expected)), text)


def _check_type(output: Output) -> Iterator[Finding]:
    before = kinds_of([*output.live.values(), *output.again.values()])
    after = kinds_of(output.new.values())
    # Some programs write 1.0 as 1.
    added = after - before - ({INTEGER} if FLOAT in before & after else set())
    if not (before and added):
        return
    text = f"{output.name} is {' or '.join(sorted(added))} instead of {' or '.join(sorted(before))}"
    if output.place == ("predictions",) and added == {OBJECT}:
        text = f"it has more outputs, so {_WRAPPED}, which its callers don't expect"
    elif output.place == ("predictions",) and OBJECT in before:
        text += " (/invocations returns objects only if a model has several outputs)"
    changed = sum(bool(cell.kinds & added) for cell in output.new.values())
    yield Finding(_weigh(changed, len(output.new)), text)


def _check_blanks(output: Output) -> Iterator[Finding]:
    blanks, rows = sum(map(_is_blank, output.new.values())), len(output.new)
    if blanks > RARE * rows and not any(map(_is_blank, output.live.values())):
        text = f"{output.name} is null or empty in {blanks} of {rows} rows, unlike before"
        yield Finding(Weight.FAULT if blanks >= ENOUGH_ROWS else Weight.WARNING, text)


def _is_blank(cell: Cell) -> bool:
    return not cell.kinds or cell.values == [""]


def _check_length(output: Output, items: Output | None) -> Iterator[Finding]:
    before = {n for cell in (*output.live.values(), *output.again.values()) for n in cell.lengths}
    if len(before) != 1 or items is None:
        return
    lists = [cell for cell in output.new.values() if LIST in cell.kinds]
    changed = [min(cell.lengths - before) for cell in lists if cell.lengths - before]
    if not changed:
        return
    # A few rows can't show whether a list of words or detections varies, but a vector rarely does.
    is_known = len(output.live) >= ENOUGH_ROWS or kinds_of(items.live.values()) == {FLOAT}
    yield Finding(
        _weigh(len(changed), len(lists)) if is_known else Weight.WARNING,
        f"{output.name} has a length of {changed[0]} instead of {min(before)}",
    )
