"""What a check has found out about a version. Viewers read it, so it quotes no recorded value."""

from __future__ import annotations

from collections.abc import Iterable
from enum import IntEnum
from typing import NamedTuple

#: The most findings of one weight that are reported.
MAX_SHOWN = 5


class Weight(IntEnum):
    NOTE = 0
    #: It gets a warning, unless a holdout shows that the version is better.
    DIFFERENCE = 1
    WARNING = 2
    #: It holds the version back, unless a holdout or the user's own threshold justifies it.
    DISAGREEMENT = 3
    FAULT = 4


class Finding(NamedTuple):
    weight: Weight
    text: str


def texts_of(findings: Iterable[Finding], weight: Weight) -> list[str]:
    return list(dict.fromkeys(each.text for each in findings if each.weight is weight))[:MAX_SHOWN]


def warn_of_difference(findings: Iterable[Finding]) -> list[Finding]:
    """One is enough, because records and a holdout show the same in other numbers."""
    return [Finding(Weight.WARNING, text) for text in texts_of(findings, Weight.DIFFERENCE)[:1]]


def excuse_disagreement(findings: Iterable[Finding]) -> list[Finding]:
    return [
        Finding(Weight.WARNING, each.text) if each.weight is Weight.DISAGREEMENT else each
        for each in findings
    ]
