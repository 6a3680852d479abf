"""Sends expressions to the process that evaluates them (`expressions.process`), and returns the
results. The first question starts the process, and `Evaluator.stop` ends it."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import sys
from typing import TypeVar

import msgspec

from grampus.errors import GrampusError
from grampus.scheduler.expressions.process import CPU_LIMIT_S, OVERTIME, Failure, Question
from grampus.system.child_environment import child_environment

log = logging.getLogger("grampus.master")

#: Time limit of an answer in seconds. It is long, because the machine may be busy, and because the
#: first answer includes the start of the process.
ANSWER_TIMEOUT_S = 60.0
#: An expression fails after it has crashed the process this many times.
MAX_TRIES = 2
#: Maximum length of an answer, in bytes.
_LINE_LIMIT = 32 << 20
_ENCODER = msgspec.json.Encoder()
#: First bytes of an answer that is a `Failure`.
_FAILURE = b'{"failure":'
A = TypeVar("A")


class EvaluationFailed(GrampusError):
    """An expression could not be evaluated, for a reason that may be gone later."""


class ExpressionFailed(GrampusError):
    """An expression cannot be evaluated, because it needs too much time or memory."""


class Evaluator:
    """Client of the process. Its methods run on the event loop, only one at a time."""

    def __init__(self) -> None:
        self._process: asyncio.subprocess.Process | None = None

    async def ask(self, question: Question, answer: type[A]) -> A:
        """Returns the answer, which has the type `answer`. Raises EvaluationFailed and
        ExpressionFailed."""
        # An output is JSON as its task has written it, perhaps on several lines. Within texts, JSON
        # has no line breaks.
        line = _ENCODER.encode(question).replace(b"\n", b" ") + b"\n"
        for _ in range(MAX_TRIES):
            process = await self._started()
            assert process.stdin is not None
            assert process.stdout is not None
            found = b""
            try:
                async with asyncio.timeout(ANSWER_TIMEOUT_S):
                    with contextlib.suppress(ConnectionError):
                        process.stdin.write(line)
                        await process.stdin.drain()
                        found = await process.stdout.readline()
            except TimeoutError:
                await self.stop()
                raise EvaluationFailed(f"no response for {ANSWER_TIMEOUT_S:g} s") from None
            except ValueError:  # `readline` has found no end within _LINE_LIMIT.
                await self.stop()
                text = f"the expression gives more than {_LINE_LIMIT >> 20} MiB"
                raise ExpressionFailed(text) from None
            if found.startswith(_FAILURE):
                raise ExpressionFailed(msgspec.json.decode(found, type=Failure).reason)
            if found.endswith(b"\n"):
                return msgspec.json.decode(found, type=answer)
            code = await process.wait()
            self._process = None
            if code == -OVERTIME:
                text = f"the expression takes more than {CPU_LIMIT_S:g} s of CPU time"
                raise ExpressionFailed(text)
            log.warning("the process that evaluates expressions has ended with code %d", code)
        raise ExpressionFailed("the expression ends the process that computes it")

    async def _started(self) -> asyncio.subprocess.Process:
        """Returns the process, and starts it if there is none. Raises EvaluationFailed."""
        if self._process is None:
            # The process evaluates expressions of users, so it gets no secrets.
            env = child_environment(os.environ)
            try:
                self._process = await asyncio.create_subprocess_exec(
                    sys.executable, "-X", "utf8", "-m", "grampus.scheduler.expressions.process",
                    stdin=asyncio.subprocess.PIPE, stdout=asyncio.subprocess.PIPE,
                    env=env, limit=_LINE_LIMIT, start_new_session=True,
                )  # fmt: skip
            except OSError as error:
                raise EvaluationFailed(f"no process can be started: {error}") from error
        return self._process

    async def stop(self) -> None:
        """Ends the process, if there is one."""
        process, self._process = self._process, None
        if process is not None:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await process.wait()
