"""Starts the MLflow process when it is first needed, and exchanges messages with it."""

from __future__ import annotations

import asyncio
import os
import shutil
import sys
from asyncio.subprocess import PIPE, Process
from contextlib import suppress
from pathlib import Path

from msgspec import msgpack

from grampus.errors import ServerUnreachable
from grampus.experiments.messages import LENGTH, Message, Reply
from grampus.storage.damage_notes import record_damage
from grampus.system.child_environment import child_environment
from grampus.system.process_log import CHILD_VARIABLES

ANSWER_TIMEOUT_S = 300.0


async def start_program(module: str, folder: Path, stderr: int | None = None) -> Process:
    """Starts a module of `grampus.experiments`, without the server's secrets."""
    passed = ("PATH", "HOME", "TMPDIR", "PYTHON", "LD_")
    env = {name: text for name, text in os.environ.items() if name.startswith(passed)}
    env = child_environment(env)
    env |= CHILD_VARIABLES | {
        "MLFLOW_DISABLE_TELEMETRY": "true",
        "MLFLOW_LOGGING_LEVEL": "ERROR",
        "OMP_NUM_THREADS": "1",
    }
    return await asyncio.create_subprocess_exec(
        sys.executable, "-P", "-Wignore", "-X", "utf8", "-m", f"grampus.experiments.{module}",
        cwd=folder, env=env, stdin=PIPE, stdout=PIPE, stderr=stderr, start_new_session=True,
    )  # fmt: skip


async def end_program(process: Process) -> None:
    with suppress(ProcessLookupError):
        process.kill()
    with suppress(TimeoutError):
        await asyncio.wait_for(process.wait(), 5)


class MlflowProcess:
    """Only one task at a time may use it."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        #: For temporary copies of models.
        self.scratch = folder / "scratch"
        self._process: Process | None = None
        self._has_started = False

    @property
    def is_running(self) -> bool:
        return self._process is not None and self._process.returncode is None

    async def make_scratch(self) -> Path:
        """Returns the scratch folder. The first call removes what an earlier server has left."""
        if not self._has_started:
            await asyncio.to_thread(shutil.rmtree, self.scratch, ignore_errors=True)
        self._has_started = True
        self._folder.mkdir(mode=0o700, exist_ok=True)
        self.scratch.mkdir(exist_ok=True)
        return self.scratch

    async def discard_copy(self) -> None:
        """The next start builds it again."""
        await self.stop()
        for file in self._folder.glob("*.db*"):
            await asyncio.to_thread(file.unlink, missing_ok=True)
        await asyncio.to_thread(record_damage, self._folder, is_repaired=True)

    async def start(self) -> None:
        await self.make_scratch()
        self._process = await start_program("main", self._folder)

    async def ask(self, message: Message) -> Reply:
        """Raises ServerUnreachable if the process fails."""
        process, data = self._process, msgpack.encode(message)
        if process is None:
            raise ServerUnreachable("this server is stopping")
        assert process.stdin is not None
        assert process.stdout is not None
        try:
            async with asyncio.timeout(ANSWER_TIMEOUT_S):
                process.stdin.write(LENGTH.pack(len(data)) + data)
                await process.stdin.drain()
                (size,) = LENGTH.unpack(await process.stdout.readexactly(LENGTH.size))
                return msgpack.decode(await process.stdout.readexactly(size), type=Reply)
        except (OSError, EOFError) as error:
            await self.stop()
            raise ServerUnreachable(
                "the server's MLflow process has failed: see the server's log"
            ) from error
        except asyncio.CancelledError:
            await self.stop()  # Otherwise the next message would get this reply.
            raise

    async def stop(self) -> None:
        process, self._process = self._process, None
        if process is not None:
            await end_program(process)
