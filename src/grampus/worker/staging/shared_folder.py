"""Reads and writes the files of a bucket that is a shared folder. Both raise RequestFailed."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import TypeVar

from grampus.storage.bucket_http import BUFFER_BYTES, Receive, RequestFailed

T = TypeVar("T")

#: How long one step may take, in seconds.
STEP_TIMEOUT_S = 120.0
#: Bytes that are written and synced in one step.
_STEP_BYTES = 64 << 20
#: A mount that hangs must not take up the threads of other work.
_THREADS = ThreadPoolExecutor(8, thread_name_prefix="grampus-shared-folder")


async def read(url: str, offset: int, end: int, receive: Receive) -> None:
    """Errors of `receive` pass unchanged."""

    def pieces() -> Iterator[memoryview]:
        buffer = memoryview(bytearray(BUFFER_BYTES))
        with _explained(), open(url.removeprefix("file://"), "rb") as file:
            file.seek(offset)
            while count := file.readinto(buffer[: end - file.tell()]):
                yield buffer[:count]

    await _run(lambda: receive(pieces()))


async def write(url: str, pieces: Iterator[bytes]) -> None:
    """Creates a read-only file durably. It creates no folder, which would hide a missing mount."""
    path = Path(url.removeprefix("file://"))

    def step() -> bool:
        with path.open("r+b") as file:
            start = file.seek(0, os.SEEK_END)
            while file.tell() - start < _STEP_BYTES and (piece := next(pieces, b"")):
                file.write(piece)
            file.flush()
            os.fsync(file.fileno())
            return file.tell() > start

    def seal() -> None:
        path.chmod(path.stat().st_mode & 0o444)
        folder = os.open(path.parent, os.O_RDONLY)
        try:
            os.fsync(folder)
        finally:
            os.close(folder)

    with _explained():
        await _run(lambda: path.touch(exist_ok=False))
        while await _run(step):
            pass
        await _run(seal)


async def _run(step: Callable[[], T]) -> T:
    try:
        async with asyncio.timeout(STEP_TIMEOUT_S):
            return await asyncio.get_running_loop().run_in_executor(_THREADS, step)
    except TimeoutError:
        raise RequestFailed("the shared folder didn't respond in time") from None


@contextmanager
def _explained() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise RequestFailed(f"{error.strerror} in the shared folder") from None
