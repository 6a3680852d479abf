"""Starts work processes on demand, and lets users take turns at them.

On the event loop, such work would hold up Raft's heartbeats. On a thread, it would still compete
with all other requests for the interpreter's lock.
"""

from __future__ import annotations

import asyncio
import logging
import os
import pickle
import socket
import subprocess
import sys
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from weakref import WeakValueDictionary

from grampus.errors import Overloaded
from grampus.ledger.runs.queries.work_process.frames import HEADER, RELEASE, Kind
from grampus.storage.sqlite.damage_reports import report
from grampus.storage.sqlite.errors import Damaged
from grampus.system.child_environment import child_environment

log = logging.getLogger("grampus.server")

MAX_PROCESSES = 2
#: How many requests of one user may wait or run.
MAX_PER_USER = 32
#: Seconds that a request may wait, and then run; and after which an unused process ends.
TIMEOUT_S, IDLE_S = 180.0, 60.0
_PROGRAM = "grampus.ledger.runs.queries.work_process.main"
#: Responds to `frames.ask_server`.
Serve = Callable[[bytes], Awaitable[bytes]]


class _Child:
    def __init__(self, ledger: Path) -> None:
        self._socket, theirs = socket.socketpair()
        with theirs:
            try:
                self.process = subprocess.Popen(
                    [sys.executable, "-P", "-m", _PROGRAM, str(ledger), RELEASE],
                    env=child_environment(os.environ),
                    stdin=theirs.fileno(),
                    stdout=subprocess.DEVNULL,
                    start_new_session=True,
                )
            except OSError:
                self._socket.close()
                raise
        self._socket.setblocking(False)

    async def ask(self, request: bytes, serve: Serve | None) -> tuple[Kind, bytes]:
        """Raises OSError if the process has ended."""
        kind, data = await self._exchange(Kind.REQUEST, request)
        while kind is Kind.QUESTION:
            assert serve is not None
            kind, data = await self._exchange(Kind.RESULT, await serve(data))
        return kind, data

    async def _exchange(self, kind: Kind, data: bytes) -> tuple[Kind, bytes]:
        for part in (HEADER.pack(kind, len(data)), data):
            await asyncio.get_running_loop().sock_sendall(self._socket, part)
        kind, size = HEADER.unpack(await self._receive(HEADER.size))
        return Kind(kind), await self._receive(size)

    async def _receive(self, size: int) -> bytes:
        pieces = []
        while size:
            piece = await asyncio.get_running_loop().sock_recv(self._socket, min(size, 1 << 20))
            if not piece:
                raise ConnectionError("it has ended")
            pieces.append(piece)
            size -= len(piece)
            await asyncio.sleep(0)  # `sock_recv` doesn't yield while there is data.
        return b"".join(pieces)

    def end(self) -> None:
        """It blocks until the kernel has freed the process's memory."""
        self.process.kill()
        with suppress(subprocess.TimeoutExpired):
            self.process.wait(5)
        self._socket.close()


class WorkProcesses:
    """Use it from one event loop."""

    def __init__(self, ledger: Path) -> None:
        self._ledger = ledger
        self._free = asyncio.Semaphore(MAX_PROCESSES)
        self._turns = WeakValueDictionary[str, asyncio.Lock]()
        self._requests = Counter[str]()
        #: Each unused process, with the timer that ends it.
        self._idle: dict[_Child, asyncio.TimerHandle] = {}
        self._is_closed = False

    async def run(
        self,
        user: str,
        function: Callable[..., bytes],
        *arguments: object,
        serve: Serve | None = None,
        check_wanted: Callable[[], Awaitable[None]] | None = None,
    ) -> bytes:
        """Calls a module's function with `RunQueries` and the arguments. A user gets one process at
        a time. Raises the function's GrampusError, or Overloaded.

        If the request has to wait, `check_wanted` can end it with an error, before and after."""
        if self._requests[user] >= MAX_PER_USER:
            raise Overloaded(f"{MAX_PER_USER} of your large requests are waiting: try again later")
        self._requests[user] += 1
        turn = self._turns.setdefault(user, asyncio.Lock())
        check = check_wanted if turn.locked() or self._free.locked() else None
        try:
            if check is not None:
                await check()  # After a large body, this also makes uvicorn watch the socket again.
            async with asyncio.timeout(TIMEOUT_S) as deadline, turn, self._free:
                if check is not None:
                    await check()
                deadline.reschedule(asyncio.get_running_loop().time() + TIMEOUT_S)
                kind, answer = await self._ask(pickle.dumps((function, arguments)), serve)
        except TimeoutError:
            text = f"this request took over {TIMEOUT_S:g} s: ask for less, or try again later"
            raise Overloaded(text) from None
        except OSError as error:
            log.warning("a work process has failed in %s: %s", function.__name__, error)
            text = "the server's process for large requests has failed: try again, or see its log"
            raise Overloaded(text) from None
        finally:
            self._requests -= Counter([user])
        if kind is Kind.ERROR:
            failure = pickle.loads(answer)
            raise report(failure) if isinstance(failure, Damaged) else failure
        return answer

    async def _ask(self, request: bytes, serve: Serve | None) -> tuple[Kind, bytes]:
        child = self._take()
        try:
            answer = await child.ask(request, serve)
        except BaseException:
            self._end(child)
            raise
        self._idle[child] = asyncio.get_running_loop().call_later(IDLE_S, self._end, child)
        if self._is_closed:
            self.close()
        return answer

    def _take(self) -> _Child:
        while self._idle:
            child, timer = self._idle.popitem()
            timer.cancel()
            if child.process.poll() is None:
                return child
            self._end(child)
        return _Child(self._ledger)

    def _end(self, child: _Child) -> None:
        self._idle.pop(child, None)
        loop = asyncio.get_running_loop()
        # First, a cancelled read has to take the socket out of the loop.
        loop.call_soon(loop.run_in_executor, None, child.end)

    def close(self) -> None:
        """Ends the unused processes. The others end with their requests."""
        self._is_closed = True
        while self._idle:
            child, timer = self._idle.popitem()
            timer.cancel()
            child.end()
