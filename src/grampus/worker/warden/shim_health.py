"""Decides whether a task caused its shim's death, and when the warden can't run attempts.

After each death, the warden tests a new shim with an attempt of its own. If that one dies too, the
machine is at fault: the lost attempt isn't charged, and nothing starts until a test succeeds. If it
works, the attempt is charged, so a task that kills its shim isn't repeated forever.

When the shims of several tasks die in a row although the tests succeed, the warden may be broken in
a way that the test misses, so it pauses too, for a limited time. An unfit warden without attempts
exits, and the worker starts a new one. Times are in monotonic ms.
"""

from __future__ import annotations

from collections.abc import Callable

#: The shims of so many different tasks have to die in a row for a pause.
MAX_DEATHS = 3
PAUSE_MS = 30_000
#: By then the leader knows of the trouble, so no launch is under way when the warden exits.
REPLACE_AFTER_MS = 3_000
#: If it has never been well, its successor probably won't be either.
REPLACE_NEW_AFTER_MS = 60_000
CHECK_INTERVAL_MS = 1_000
_KEEP_DYING = "the processes that supervise its tasks keep dying (see worker/warden.log)"


class ShimHealth:
    def __init__(self, test: Callable[[], str]) -> None:
        """`test` returns why a new shim doesn't work, or ""."""
        self._test = test
        #: Why no attempt may start, or "".
        self.trouble = ""
        self._replace_at = self._paused_until = 0
        #: The tasks that have lost their shims since an attempt last ended normally.
        self._victims: set[str] = set()

    def on_attempt_ended(self) -> None:
        self._victims.clear()

    def on_shim_died(self, stem: str, now: int) -> str:
        """Returns the machine's fault, or "" if the attempt with this stem is to blame."""
        fault = self._test()
        if not fault:
            # All elements of a map, and all attempts, are one task.
            run, _, name = stem.rpartition("/")
            self._victims.add(f"{run}/{name.partition('.')[0]}")
        if len(self._victims) >= MAX_DEATHS:
            self._victims.clear()
            self._paused_until = now + PAUSE_MS
        self._update(fault, now)
        return fault

    def on_new_warden(self, fault: str, now: int) -> None:
        """Takes the result of the test at the warden's start."""
        self._update(fault, now)
        self._replace_at = now + REPLACE_NEW_AFTER_MS

    def check(self, now: int) -> None:
        """Call it every `CHECK_INTERVAL_MS` while there is trouble."""
        self._update(self._test(), now)

    def needs_new_warden(self, now: int) -> bool:
        return bool(self.trouble) and now >= self._replace_at

    def _update(self, fault: str, now: int) -> None:
        if not self.trouble:
            self._replace_at = now + REPLACE_AFTER_MS
        self.trouble = fault or (_KEEP_DYING if now < self._paused_until else "")
