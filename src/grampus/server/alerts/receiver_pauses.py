"""Remembers which receivers have asked for a pause with `Retry-After`. It does no I/O.

The ledger delays only the notification that got this answer. Others for the same receiver are held
back here. A new leader knows nothing of that, and gets the answer once more.
"""

from __future__ import annotations

from typing import NamedTuple

from grampus.domain.secrets.connection import Connection
from grampus.ledger.alerts.views import NotificationView
from grampus.scheduler.core.notifications import PAUSES_MS, TryResult

#: Longest time for which other notifications are held back, in ms: a wrong answer must not silence
#: a channel for a day.
MAX_PAUSE_MS = PAUSES_MS[-1]


class _Pause(NamedTuple):
    #: The notification that got the answer.
    notification: int
    #: Hash of the fields of the connection. When a user changes them, the pause ends.
    fields: int
    #: End in ms since boot.
    until: int


class ReceiverPauses:
    """At most one pause for each channel. `ticks` are ms since boot."""

    def __init__(self) -> None:
        self._pauses: dict[str, _Pause] = {}

    def refusal(
        self, view: NotificationView, connection: Connection, ticks: int
    ) -> TryResult | None:
        """Returns the result of a try that has to wait, or None. A test never waits."""
        pause = self._pauses.get(view.channel)
        if pause is None or pause.until <= ticks or pause.fields != _hash(connection):
            return None
        if view.is_test or view.id == pause.notification:
            return None
        text = "the receiver has asked for a pause (Retry-After)"
        return TryResult(text, retry_after=pause.until - ticks)

    def on_result(
        self, view: NotificationView, connection: Connection, result: TryResult, ticks: int
    ) -> None:
        """Begins a pause if the receiver has asked for one, and ends it if it took the message."""
        self._pauses = {name: each for name, each in self._pauses.items() if each.until > ticks}
        if not result.error:
            self._pauses.pop(view.channel, None)
        elif result.retry_after:
            until = ticks + min(result.retry_after, MAX_PAUSE_MS)
            self._pauses[view.channel] = _Pause(view.id, _hash(connection), until)


def _hash(connection: Connection) -> int:
    return hash(frozenset(connection.fields.items()))
