"""Decides when a worker pauses because its wardens keep dying, although each one starts well."""

from __future__ import annotations

#: So many wardens have to die in a row.
MAX_DEATHS = 3
#: In checks, which are a second apart. It is long enough for an alert.
PAUSE_CHECKS = 60
#: A warden that lives for so many checks breaks the row, and so does one that ends an attempt.
WELL_CHECKS = 600


class WardenDeaths:
    def __init__(self) -> None:
        self._deaths = self._checks_since_last = 0
        self.is_paused = False

    def on_died(self) -> None:
        self._deaths, self._checks_since_last = self._deaths + 1, 0
        self.is_paused = self._deaths >= MAX_DEATHS

    def on_attempt_ended(self) -> None:
        self._deaths = 0

    def check(self) -> bool:
        """Returns True when a pause ends. Call it once a second."""
        self._checks_since_last += 1
        if self._checks_since_last >= WELL_CHECKS:
            self._deaths = 0
        if self.is_paused and self._checks_since_last >= PAUSE_CHECKS:
            self.is_paused = False
            return True
        return False
