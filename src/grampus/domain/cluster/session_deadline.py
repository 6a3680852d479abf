"""Decides how long the holder of a session may rely on it.

The session's time to live counts from when a keep-alive was *sent* that a server has confirmed, not
from the answer. The holder checks the deadline before it looks at any answer: once it has passed,
the session is over for the holder, and a late answer does not revive it. The holder thus always
stops before a server can give its locks to another client.
"""

from __future__ import annotations

#: Allowance for clocks of different speed: 1/DRIFT_FRACTION of the time to live is subtracted.
DRIFT_FRACTION = 1_000
#: Number of keep-alives per time to live, and of retries after one that was not confirmed.
KEEP_ALIVES_PER_TTL, RETRIES_PER_TTL = 5, 50
#: The `instance` of a session that is only the lifetime of a key begins with this.
LIFETIME_INSTANCE = "ttl:"


def revoked_text(session: int) -> str:
    """By this refusal, a holder knows that nobody gets its locks before its deadline."""
    return f"session {session} is over, because somebody broke one of its locks: begin a new one"


class SessionDeadline:
    """The time until which the holder of a session may rely on it. Times are in ms of a clock that
    includes suspend."""

    def __init__(self, ttl: int, sent: int) -> None:
        """`ttl` is the time to live in ms, `sent` the time at which the session was requested."""
        self._safe_ttl = ttl - ttl // DRIFT_FRACTION
        self._deadline = sent + self._safe_ttl
        self.is_over = False
        self.next_keep_alive_at = sent + ttl // KEEP_ALIVES_PER_TTL
        self._interval = ttl // KEEP_ALIVES_PER_TTL

    @property
    def deadline(self) -> int:
        """The time at which the session ends for its holder if no further keep-alive is
        confirmed."""
        return self._deadline

    def is_alive(self, now: int) -> bool:
        """Returns True if the session may still be relied on. Once False, it stays False."""
        if now >= self._deadline:
            self.is_over = True
        return not self.is_over

    def on_sent(self, now: int) -> None:
        """Records that a keep-alive is sent. The next one is due after one interval, whether this
        one is answered or not."""
        self.next_keep_alive_at = now + self._interval

    def on_failed(self, now: int) -> None:
        """Makes the next keep-alive due sooner, because the newest one was not confirmed."""
        self.next_keep_alive_at = min(
            self.next_keep_alive_at, now + max(self._safe_ttl // RETRIES_PER_TTL, 20)
        )

    def on_confirmed(self, sent: int, now: int) -> None:
        """Extends the deadline. `now` is when the answer is read, `sent` when its keep-alive was
        sent."""
        if self.is_alive(now):
            self._deadline = max(self._deadline, sent + self._safe_ttl)

    def on_lost(self) -> None:
        """Ends the session, because a server reports that it is over."""
        self.is_over = True
