"""Keeps an unexpected exception in a check or a background loop from ending the process.

Only a failure of the log, of the ledger or of `apply` may end a node. All other work fails alone:
its traceback is logged, and it is tried again later.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable

log = logging.getLogger("grampus.parts")

#: Pause before a failed loop starts again, in seconds. It doubles while the loop keeps failing.
FIRST_PAUSE_S, MAX_PAUSE_S = 1.0, 30.0
#: The same failure is logged at most once in this time, in seconds.
QUIET_S = 60.0
Fatal = tuple[type[Exception], ...]

#: When each kind of work has last logged each type of exception. Both come from the source code,
#: which limits their number.
_logged_at: dict[tuple[str, type[Exception]], float] = {}


def log_failure(what: str, error: Exception) -> str:
    """Logs an unexpected exception of the work `what`, and returns its cause in one line."""
    while isinstance(error, ExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    cause = f"{type(error).__name__}: {' '.join(str(error).split())[:300]}"
    now, last = time.monotonic(), _logged_at.get((what, type(error)))
    if last is None or now - last >= QUIET_S:
        _logged_at[what, type(error)] = now
        log.error("%s failed, and the node keeps running: %s", what, cause, exc_info=error)
    return cause


class contained:
    """Logs and suppresses the exceptions of a block, except for those in `fatal`."""

    def __init__(self, what: str, fatal: Fatal = ()) -> None:
        self._what, self._fatal = what, fatal

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> bool:
        if not isinstance(error, Exception) or _is_fatal(error, self._fatal):
            return False
        log_failure(self._what, error)
        return True


async def keep_running(what: str, start: Callable[[], Awaitable[None]], fatal: Fatal = ()) -> None:
    """Awaits `start()` until it returns or is cancelled. After an exception that is not in `fatal`,
    calls it again."""

    async def run() -> Exception | None:
        try:
            await start()
        except Exception as error:
            if not _is_fatal(error, fatal):
                log_failure(what, error)
            return error
        return None

    pause = FIRST_PAUSE_S
    while True:
        began = time.monotonic()
        # Each try has its own task. Before Python 3.13, a task stays marked as cancelled after a
        # failure in one of its task groups.
        async with asyncio.TaskGroup() as group:
            running = group.create_task(run())
        if (error := running.result()) is None:
            return
        if _is_fatal(error, fatal):
            raise error
        if time.monotonic() - began > MAX_PAUSE_S:
            pause = FIRST_PAUSE_S
        await asyncio.sleep(pause)
        pause = min(2 * pause, MAX_PAUSE_S)


def _is_fatal(error: Exception, fatal: Fatal) -> bool:
    if isinstance(error, ExceptionGroup):
        return any(_is_fatal(each, fatal) for each in error.exceptions)
    return isinstance(error, fatal)
