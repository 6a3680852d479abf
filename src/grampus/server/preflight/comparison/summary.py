"""Applies all rules to the answers of two versions, and counts where they disagree."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from itertools import pairwise
from typing import Any, NamedTuple

from grampus.server.preflight.comparison.contract import check_contract, check_row_counts, kinds_of
from grampus.server.preflight.comparison.disagreement import (
    CLEAR_ROWS,
    LEAST_ROWS,
    check_constant,
    check_generated,
    check_label_set,
    check_labels,
    check_numbers,
    check_offset,
    check_rarer_labels,
    check_sensitivity,
    check_variety,
)
from grampus.server.preflight.comparison.findings import Finding, Weight
from grampus.server.preflight.comparison.outputs import (
    FLOAT,
    INTEGER,
    TEXT,
    Output,
    Pair,
    RowId,
    line_up,
)
from grampus.server.preflight.comparison.values import Nature, Values


class Comparison(NamedTuple):
    findings: list[Finding]
    #: These four leave out the extra requests.
    requests: int
    differing_requests: int
    rows: int
    differing_rows: int
    #: A row of each request that is worth looking at, the most telling first.
    examples: list[RowId]
    #: Of the differing rows, those with another label, or a very different probability for it.
    reclassified_rows: int

    def describe(self, live: str, what: str) -> str:
        text = f"it disagrees with {live} on {self.differing_requests} of {self.requests} {what}"
        if self.rows > self.requests:
            text += f" ({self.differing_rows} of {self.rows} rows)"
        return text

    def check_unscored(self) -> Iterator[Finding]:
        """Without true answers, a mistake in the training looks like a change of algorithm."""
        if self.reclassified_rows >= max(self.rows / 8, CLEAR_ROWS):
            yield Finding(
                Weight.WARNING,
                f"{self.reclassified_rows} of {self.rows} rows are classified differently."
                " To find out whether a version is better, add it with a holdout",
            )

    def check_limit(self, limit: float) -> Iterator[Finding]:
        """Rows count, because nearly every large batch has one that differs."""
        setting = f"`disagreement: {100 * limit:g}%`"
        if self.rows < LEAST_ROWS:
            yield Finding(Weight.WARNING, f"there are too few requests to apply {setting}")
        elif self.differing_rows / self.rows > limit:
            text = f"{self.differing_rows} of {self.rows} rows differ, more than {setting} allows"
            yield Finding(Weight.FAULT, text)


def compare(
    pairs: Sequence[Pair], known_labels: Collection[Any] = (), others: Sequence[Pair] = ()
) -> Comparison:
    """`others` are answers from another source, which may show that a version isn't constant."""
    outputs = line_up(pairs)
    findings = [*check_row_counts(pairs), *check_contract(outputs, pairs)]
    differing = {RowId(at, 0) for at, each in enumerate(pairs) if each.live.size != each.new.size}
    for output in outputs.values():
        differing |= _find_reshaped(output)
    reworded: set[RowId] = set()
    reclassified: set[RowId] = set()
    filled = [values for each in outputs.values() if (values := _read_values(each))]
    has_label = any(_is_decision(each) for each in filled)
    has_classes = any(_is_decision(x) and (x.exceptions or x.output.is_prediction) for x in filled)
    is_constant = all(each.is_constant for each in filled if not each.varies)
    other_rows = (row for each in others for row in each.new.rows)
    is_constant &= all(one == other for one, other in pairwise(other_rows))
    for values in filled:
        if len(filled) == 1 or values.nature is Nature.GENERATED or not values.varies:
            findings += check_constant(values, is_whole_answer=is_constant)
        is_score = has_label and values.is_probability
        rows = values.find_differing(is_score=is_score)
        if len(filled) > 1 and _is_setting(values, known_labels):
            findings += [_describe_setting(values, has_classes=has_classes)] if rows else []
            continue
        if why := _why_not_compared(values):
            if rows or values.varies:
                findings.append(Finding(Weight.NOTE, f"{values.name} {why}, so it doesn't count"))
            if values.nature is Nature.GENERATED:
                findings += [*check_generated(values), *check_variety(values)]
                reworded |= rows
            continue
        differing |= rows
        is_single = all(len(each) == 1 for each in values.live.values())
        if is_score or (values.nature is Nature.LABEL and is_single):
            reclassified |= rows
        found = list(_check_values(values, len(rows), known_labels, is_score=is_score))
        for part in () if found else values.split():
            found += _check_part(part, is_score=is_score)
            differing |= set() if part.varies else part.find_differing(is_score=is_score)
        if not found and values.nature is Nature.NUMBER:
            found += check_sensitivity(values)
        elif not found and not any(each.is_probability for each in filled):
            found += check_rarer_labels(values, {at for at, x in enumerate(pairs) if x.is_extra})
        findings += found
    return _count(pairs, findings, differing, reworded, reclassified)


def _check_values(
    values: Values, changed: int, known_labels: Collection[Any], *, is_score: bool
) -> Iterator[Finding]:
    if values.nature is Nature.LABEL:
        yield from check_label_set(values, known_labels)
        yield from check_labels(values)
    else:
        yield from check_numbers(values, changed, is_score=is_score)
        yield from () if values.is_probability else check_variety(values)
    yield from check_offset(values)


def _check_part(part: Values, *, is_score: bool) -> Iterator[Finding]:
    """The probability or the flag of one rare class is too unsteady to hold a version back."""
    if part.varies or len(part.live) < LEAST_ROWS:
        return
    changed = len(part.find_differing(is_score=is_score))
    is_steady = part.nature is Nature.NUMBER and not part.is_probability
    for each in _check_values(part, changed, (), is_score=is_score):
        if each.weight > Weight.WARNING:
            yield each if is_steady else each._replace(weight=Weight.WARNING)


def _read_values(output: Output) -> Values | None:
    """Returns None for lists and objects, and for an output whose type has changed."""
    if kinds_of(output.live.values()).isdisjoint(kinds_of(output.new.values())):
        return None
    values = Values(output)
    return values if values.live else None


def _find_reshaped(output: Output) -> set[RowId]:
    if any(cell.lengths != output.live.get(id, cell).lengths for id, cell in output.again.items()):
        return set()
    has_floats = FLOAT in kinds_of(output.live.values()) & kinds_of(output.new.values())
    alike = {INTEGER, FLOAT} if has_floats else set()
    return {
        id
        for id, cell in output.live.items()
        if (new := output.new.get(id)) is None
        or new.lengths != cell.lengths
        or new.kinds - alike != cell.kinds - alike
    }


def _is_decision(values: Values) -> bool:
    is_label = values.nature is Nature.LABEL and not values.varies
    return is_label and (values.exceptions > 0 or _looks_like_a_class(values))


def _looks_like_a_class(values: Values) -> bool:
    """Tells an output that shows only its usual class from a version, a date or a threshold."""
    found = {*values.seen, *(each for value in values.new.values() for each in value)}
    return values.output.is_prediction or all(
        each in (-1, 0, 1) or not any(map(str.isdigit, str(each))) for each in found
    )


def _why_not_compared(values: Values) -> str:
    if values.varies:
        return "varies by itself"
    if values.nature is Nature.GENERATED:
        return "differs, but is free text or a file"
    return ""


def _is_setting(values: Values, known_labels: Collection[Any]) -> bool:
    """Returns True for an output that depends on the version, and not on the request."""
    is_known = len(values.live) >= LEAST_ROWS or values.nature is Nature.LABEL
    if values.varies or values.exceptions or not (is_known and values.is_constant):
        return False
    if TEXT not in kinds_of(values.output.live.values()):
        return not _looks_like_a_class(values)
    return not (values.output.is_prediction or any(each in known_labels for each in values.seen))


def _describe_setting(values: Values, *, has_classes: bool) -> Finding:
    """Unless another output has the classes, a word may be the only class in these requests."""
    if has_classes or values.nature is not Nature.LABEL or not _looks_like_a_class(values):
        text = "has changed, but looks like a version or a setting, so it doesn't count"
        return Finding(Weight.NOTE, f"{values.name} {text}")
    text = "has changed from one fixed word to another, which matters only if it is a label"
    return Finding(Weight.WARNING, f"{values.name} {text}")


def _count(
    pairs: Sequence[Pair],
    findings: list[Finding],
    differing: set[RowId],
    reworded: set[RowId],
    reclassified: set[RowId],
) -> Comparison:
    sample = [each for each in pairs if not each.is_extra]
    counted = [id for id in differing if not pairs[id.request].is_extra]
    examples: dict[int, RowId] = {}
    for id in (*sorted(differing), *sorted(reworded)):
        examples.setdefault(id.request, id)
    return Comparison(
        findings,
        requests=len(sample),
        differing_requests=len({id.request for id in counted}),
        rows=sum(min(len(each.live.rows), len(each.new.rows)) or 1 for each in sample),
        differing_rows=len(counted),
        examples=list(examples.values()),
        reclassified_rows=len(reclassified.intersection(counted)),
    )
