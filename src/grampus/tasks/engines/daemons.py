"""Starts, watches and ends the daemons of one member."""

from __future__ import annotations

import glob
import os
import re
import signal
import subprocess
import sys
import threading
import time
from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress

from grampus.tasks.engines.member import Program
from grampus.tasks.failure import TaskFailure

START_TIMEOUT_S = 180.0
_KEPT_LINES, _MAX_LINE_BYTES = 200, 1 << 16
_KILL_TIMEOUT_S = 10.0


class Daemon:
    def __init__(self, program: Program, variables: Mapping[str, str], cwd: str) -> None:
        self.is_ready = False
        self._program, self._deadline = program, time.monotonic() + START_TIMEOUT_S
        self._last_lines = deque[str](maxlen=_KEPT_LINES)
        self._copied_bytes: dict[str, int] = {}
        self._process = subprocess.Popen(
            program.argv,
            env={**os.environ, **variables},
            cwd=cwd,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            process_group=0,
        )
        self._reader = threading.Thread(target=self._read_output, daemon=True)
        self._reader.start()

    @property
    def is_late(self) -> bool:
        return not self.is_ready and time.monotonic() > self._deadline

    def _read_output(self) -> None:
        assert self._process.stdout is not None
        with self._process.stdout as output:
            while line := output.readline(_MAX_LINE_BYTES):
                text = line.decode(errors="replace").rstrip()
                if self.is_ready and self._program.is_logged:
                    _log(line)
                if self._program.ready in text:
                    self.is_ready = True
                elif text:
                    self._last_lines.append(text)

    def _copy_logs(self) -> None:
        for path in glob.glob(self._program.log_files):
            with suppress(OSError), open(path, "rb") as file:
                if (start := self._copied_bytes.get(path)) is None:
                    header = re.match(self._program.log_header, file.read(_MAX_LINE_BYTES))
                    start = header.end() if header else 0
                file.seek(start)
                # Only whole lines, because a secret that other output splits wouldn't be masked.
                for line in file:
                    if not line.endswith(b"\n"):
                        break
                    _log(line)
                    self._copied_bytes[path] = file.tell()

    def check(self) -> None:
        """Raises TaskFailure if it has ended, or takes too long to start."""
        self._copy_logs()
        if (code := self._process.poll()) is not None:
            self._reader.join(1)
            what = f"was ended by signal {-code}" if code < 0 else f"ended with exit code {code}"
        elif self.is_late:
            what = f"was not ready within {START_TIMEOUT_S:g} s"
        else:
            return
        lines = list(self._last_lines)
        _log("".join(f"{line}\n" for line in lines).encode())
        # The frames of a stack trace are indented.
        last = next((line for line in reversed(lines) if not line[0].isspace()), "no output")
        raise TaskFailure(f"{self._program.name} {what}: {last}")

    def kill(self) -> None:
        with suppress(OSError):
            if self._program.grace:
                os.killpg(self._process.pid, signal.SIGTERM)
                self._reader.join(self._program.grace)
            os.killpg(self._process.pid, signal.SIGKILL)
        with suppress(subprocess.TimeoutExpired):  # It may wait for a folder that is cut off.
            self._process.wait(1)
        self._reader.join(0.2)
        self._copy_logs()


class Daemons:
    """Starts each program once the one before it is ready."""

    def __init__(self, programs: Sequence[Program], variables: Mapping[str, str], cwd: str) -> None:
        self._programs, self._variables, self._cwd = programs, variables, cwd
        self._started: list[Daemon] = []
        self._restarts = 0

    @property
    def ready_count(self) -> int:
        return sum(each.is_ready for each in self._started)

    @property
    def are_ready(self) -> bool:
        return self.ready_count == len(self._programs)

    def advance(self) -> None:
        """Call it regularly. Raises TaskFailure."""
        for each, program in zip(self._started, self._programs, strict=False):
            try:
                each.check()
            except TaskFailure:
                if each.is_ready or each.is_late or self._restarts >= program.restarts:
                    raise
                _log(f"grampus: starting {program.name} again\n".encode())
                self._restarts += 1
                self._started.pop().kill()
        if self.ready_count == len(self._started) < len(self._programs):
            program = self._programs[len(self._started)]
            self._started.append(Daemon(program, self._variables, self._cwd))

    def find_leftover(self) -> str:
        return next(filter(None, (each.find_leftover() for each in self._programs)), "")

    def kill(self) -> None:
        for each in reversed(self._started):
            each.kill()


def kill_descendants() -> None:
    """Ends the processes that have left their daemon's group. The caller is a subreaper."""
    deadline = time.monotonic() + _KILL_TIMEOUT_S
    while (children := list(_children())) and time.monotonic() < deadline:
        for pid in children:
            with suppress(OSError):
                os.kill(pid, signal.SIGKILL)
                os.waitpid(pid, os.WNOHANG)
        time.sleep(0.01)


def _children() -> Iterator[int]:
    for path in glob.glob("/proc/[0-9]*/stat"):
        with suppress(OSError), open(path, "rb") as file:
            if file.read().rpartition(b")")[2].split()[1:2] == [b"%d" % os.getpid()]:
                yield int(path.split("/")[2])


def _log(data: bytes) -> None:
    with suppress(BrokenPipeError):  # A notebook's kernel reads it, and may have been killed.
        sys.stderr.buffer.write(data)
        sys.stderr.buffer.flush()
