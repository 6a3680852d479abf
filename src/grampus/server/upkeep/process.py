"""Runs a job in a process of its own.

A thread wouldn't do. It would compete for the interpreter's lock, couldn't be killed, and would
release SQLite's locks on the ledger whenever it closed that file.
"""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Awaitable, Callable
from contextlib import suppress
from subprocess import PIPE

import msgspec

from grampus.errors import Refused
from grampus.server.upkeep.jobs import Failed, Job, Notice
from grampus.system.child_environment import child_environment

#: How long the process may be silent, and how long it may take to end, in seconds.
SILENCE_S, EXIT_S = 12 * 3600.0, 5.0
_PROGRAM = "grampus.server.upkeep.main"


async def run_job(job: Job, on_notice: Callable[[Notice], Awaitable[None]]) -> None:
    """Returns when the job has succeeded. Raises Refused and OSError."""
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-P", "-m", _PROGRAM,
        stdin=PIPE, stdout=PIPE, env=child_environment(os.environ),
    )  # fmt: skip
    assert process.stdin is not None
    assert process.stdout is not None
    try:
        process.stdin.write(msgspec.json.encode(job) + b"\n")
        while line := await _read_line(process.stdout):
            notice: Notice = msgspec.json.decode(line, type=Notice)
            if isinstance(notice, Failed):
                raise Refused(notice.reason)
            await on_notice(notice)
            process.stdin.write(b"\n")
        if code := await process.wait():
            raise Refused(f"its process ended with exit code {code} (see the server's log)")
    finally:
        with suppress(ProcessLookupError, TimeoutError):
            process.kill()
            async with asyncio.timeout(EXIT_S):
                await process.wait()
        process.stdin.close()


async def _read_line(output: asyncio.StreamReader) -> bytes:
    try:
        async with asyncio.timeout(SILENCE_S):
            return await output.readline()
    except TimeoutError:
        raise Refused(f"it didn't finish within {SILENCE_S / 3600:.0f} hours") from None
