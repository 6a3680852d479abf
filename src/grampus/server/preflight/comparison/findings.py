"""What a check has found out about a version. Viewers read it, so it quotes no recorded value."""

from __future__ import annotations

from collections.abc import Iterable
from enum import IntEnum
from typing import NamedTuple

#: The most findings of one weight that are reported.
MAX_SHOWN = 5


class Weight(IntEnum):
    NOTE = 0
    WARNING = 1
    #: It holds the version back, unless a holdout or the user's own threshold justifies it.
    DISAGREEMENT = 2
    FAULT = 3


class Finding(NamedTuple):
    weight: Weight
    text: str


def texts_of(findings: Iterable[Finding], weight: Weight) -> list[str]:
    return list(dict.fromkeys(each.text for each in findings if each.weight is weight))[:MAX_SHOWN]


def excuse_disagreement(findings: Iterable[Finding]) -> list[Finding]:
    return [
        Finding(Weight.WARNING, each.text) if each.weight is Weight.DISAGREEMENT else each
        for each in findings
    ]
