"""The rate of a pool, which people write as `60/1m`."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import NamedTuple

from grampus.domain.scalars.duration import UNITS, format_duration, parse_duration

#: In place of a rate: the pool has none.
NO_RATE = "none"
_RATE = re.compile(r"\s*([0-9]{1,9})\s*/\s*(.{1,40}?)\s*")


class Rate(NamedTuple):
    starts: int
    period_ms: int

    def __str__(self) -> str:
        return f"{self.starts}/{format_duration(self.period_ms)}"

    @property
    def gap_ms(self) -> int:
        """The least time between two starts."""
        return -(-self.period_ms // self.starts)


def parse_rate(text: str) -> Rate:
    """Raises ValueError."""
    if found := _RATE.fullmatch(text):
        with suppress(ValueError):
            rate = Rate(int(found[1]), UNITS.get(found[2]) or parse_duration(found[2]))
            if 0 < rate.starts <= rate.period_ms:
                return rate
    raise ValueError(
        f"{text!r} is not a rate: write the starts and their period, such as 60/1m or 5/s, up to"
        " 1000/s"
    )
