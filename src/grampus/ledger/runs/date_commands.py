"""The command that fires a tick which is a date. The rules of `commands` apply."""

from __future__ import annotations

from grampus.domain.schedules.window import Window
from grampus.ledger.runs.commands import FireTick


class FireDate(FireTick, frozen=True, tag="fire-date"):
    """Like `FireTickWindow`, for a tick that queues unless its schedule says otherwise."""

    window: Window
    #: If set, the tick is skipped for this reason, because another one has had the same date.
    repeats: str = ""
