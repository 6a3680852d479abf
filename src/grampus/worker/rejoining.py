"""Gets a worker a new certificate when its own isn't valid, so that it can't ask for a renewal.

The worker joins again with the key that it has, which keeps its name."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable

from grampus.clock import Clock
from grampus.errors import GrampusError, UsageError
from grampus.rpc.tls_folder import TlsFolder

log = logging.getLogger("grampus.worker")

CHECK_S = 60.0
#: Joins with the worker's secret or token. None if it was started without one.
Rejoin = Callable[[], Awaitable[object]] | None


async def rejoin_if_invalid(folder: TlsFolder, rejoin: Rejoin, now: int) -> bool:
    """Returns True if the folder has a new certificate. Raises GrampusError if it needs one and
    can't get it."""
    if not (problem := folder.date_problem(now)):
        return False
    if rejoin is None:
        raise UsageError(
            f"this worker's certificate can't be used, because {problem}. If the clock is right,"
            " start it with its --secret-file, or with a new --token-file from: grampus cluster"
            " token --role worker"
        )
    log.warning("joining again, because this worker's certificate can't be used: %s", problem)
    await rejoin()
    return True


async def keep_valid(
    folder: TlsFolder, rejoin: Rejoin, reload: Callable[[], None], clock: Clock
) -> None:
    """Does the same while the worker runs, as after a long suspension. Runs until cancelled."""
    logged = ""
    while True:
        try:
            if await rejoin_if_invalid(folder, rejoin, clock.now()):
                reload()
        except GrampusError as error:
            if str(error) != logged:
                logged = str(error)
                log.warning("%s", error)
        await asyncio.sleep(CHECK_S)
