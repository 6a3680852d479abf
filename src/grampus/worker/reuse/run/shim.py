"""The shim of a slot whose process runs the steps of one run (`tasks/reuse/run/steps`).

Each step has a folder of its own, which is at the process's one path while the step runs. If the
process doesn't wait after a step, that step is over when no process is left, as in any other slot.
"""

from __future__ import annotations

import os
import select
import signal
import socket
import time
from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

import msgspec
from msgspec.structs import replace

from grampus.domain.process_use import MAX_EARLIER, process_use
from grampus.rpc.wire.frames import frame
from grampus.system.portable import unread_bytes
from grampus.tasks.reports.run_warnings import append_warning
from grampus.tasks.reuse.run.messages import (
    CONNECTION,
    MAX_BYTES,
    Begin,
    Done,
    Exit,
    HandlersRan,
    Memory,
    Problem,
    describe_late_write,
)
from grampus.worker.process.event_loop import monotonic_ms
from grampus.worker.process.file_tree import remove
from grampus.worker.process.limits.cgroups import AttemptCgroup
from grampus.worker.process.process_tree import OwnChildren
from grampus.worker.process.shim import RunningAttempt, Shim, StillAlive
from grampus.worker.process.warden_messages import (
    MAX_EXIT_OUTPUT,
    Ended,
    Launch,
    Limits,
    ProcessExit,
    RunStep,
)

#: How long a waiting process gets to exit.
EXIT_TIMEOUT_MS = 30_000
_MAX_WARNINGS = 5
_decode = msgspec.msgpack.Decoder(Done | Problem | HandlersRan).decode


class RunShim(Shim):
    """Runs launches that have the same `RunStep.key`."""

    #: The newest step.
    _step: RunStep

    def __init__(self, *arguments: Any) -> None:
        """Takes those of `Shim`, or of `WarmShim` in a fork server."""
        super().__init__(*arguments)
        self._children = OwnChildren()
        self._connection: socket.socket | None = None
        #: The descriptor of the other end, while the process is started.
        self._passed = -1
        #: The last step, while its process waits for the next one.
        self._kept: RunningAttempt | None = None
        self._own_cgroup: AttemptCgroup | None = None
        #: The last steps that the process has finished, and the number of all.
        self._earlier, self._count = deque[str](maxlen=MAX_EARLIER), 0
        self._memory = Memory()
        self._why_new = self._why_ended = ""
        self._warnings: list[str] = []

    def serve(self) -> None:
        super().serve()
        if self._kept is not None:
            self._end_waiting(self._kept)
        if self._own_cgroup is not None:
            self._own_cgroup.remove()

    # Starting a step

    def _launch(self, launch: Launch) -> None:
        step = launch.step
        assert step is not None
        self._why_new, self._why_ended = step.why_new, ""
        if self._kept is not None and (self._reap(self._kept) or self._connection is None):
            self._end_waiting(self._kept)
            self._why_new = "the earlier process was killed"
        self._step, cwd = step, launch.cwd
        if not step.path:
            for folder in (step.folder, os.path.realpath(step.folder)):
                if f"{cwd}/".startswith(f"{folder}/"):
                    cwd = step.aside + cwd.removeprefix(folder)
            try:
                os.rename(step.folder, step.aside)
            except OSError as error:
                self._refuse(launch, f"cannot take its folder: {error}", ours=True)
                return
        super()._launch(replace(launch, cwd=cwd))

    def _make_cgroup(self, n: int, limits: Limits) -> AttemptCgroup | None:
        if self._kept is None:
            if self._own_cgroup is not None:
                self._own_cgroup.remove()
            self._own_cgroup = super()._make_cgroup(n, limits)
        return self._own_cgroup

    def _spawn(self, launch: Launch, secrets: int | None = None) -> int:
        step, kept = self._step, self._kept
        before, env = kept.launch.env if kept else launch.env, launch.env
        begin = Begin(
            {name: env.get(name) for name in before | env if before.get(name) != env.get(name)},
            os.path.realpath(step.path or step.aside),
            tuple(each.folder for each in step.datasets),
            launch.limits.memory if launch.limits else 0,
        )
        if kept is not None:
            self._tell(begin)  # If the process has just been killed, so has the step.
            self._kept = None
            return kept.pid
        self._earlier.clear()
        self._count = 0
        self._connection, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._connection.setblocking(False)
        self._poll.register(self._connection, select.POLLIN)
        self._tell(begin)
        with theirs:
            theirs.set_inheritable(True)
            self._passed = theirs.fileno()
            return self._start_process(launch, secrets)

    def _start_process(self, launch: Launch, secrets: int | None) -> int:
        return super()._spawn(launch, secrets)

    def _extra_env(self, launch: Launch) -> dict[str, str]:
        return {**super()._extra_env(launch), CONNECTION: str(self._passed)}

    def _check_pids(self, pid: int) -> None:
        self._containment.check_pids()  # `pid` may not be the newest one.

    def _refuse(self, launch: Launch, error: str, ours: bool) -> None:
        self._return_folder()
        super()._refuse(launch, error, ours)

    # Ending a step

    def _on_done(self, attempt: RunningAttempt, done: Done) -> None:
        self._why_ended = done.why_ended
        if done.why_ended or self._reap(attempt):
            return
        if self._children.read() != [attempt.pid]:
            self._why_ended = "it left processes behind"
        has_run_out = attempt.meter is not None and attempt.meter.oom_kill()
        if self._why_ended or self._step.is_last or attempt.cause != "exit" or has_run_out:
            self._tell(Exit())
            return
        attempt.exit, self._kept, self._memory = 0, attempt, done.memory
        self._finish(attempt)

    def _report(self, attempt: RunningAttempt) -> None:
        if self._kept is None:
            for text in self._take_warnings():
                with suppress(KeyError, OSError):
                    append_warning(attempt.launch.env["GRAMPUS_METRICS"], text)
        self._return_folder()
        super()._report(attempt)

    def _send(self, message: Ended | StillAlive) -> None:
        if isinstance(message, Ended):
            message = replace(message, kept=self._memory if self._kept else None)
        if isinstance(message, Ended) and message.took is not None:
            use = process_use(
                list(self._earlier),
                count=self._count,
                why_new=self._why_new,
                why_ended="" if self._step.is_last else self._why_ended,
            )
            message = replace(message, process=use)
            self._earlier.append(self._step.label)
            self._count += 1
        super()._send(message)

    def _close_pipes(self) -> None:
        if self._kept is None:
            super()._close_pipes()

    def _return_folder(self) -> None:
        if not self._step.path:
            with suppress(OSError):  # The step has removed it.
                os.rename(self._step.aside, self._step.folder)

    # Ending a process that waits

    def _end_waiting(self, last: RunningAttempt) -> None:
        """Lets it exit, and sends its output and warnings to the warden."""
        folder, output = self._step.aside, bytearray()
        with suppress(OSError):
            os.mkdir(folder, 0o700)
        self._tell(Exit(folder))
        kill_at = monotonic_ms() + EXIT_TIMEOUT_MS
        while not self._reap(last):
            if monotonic_ms() >= kill_at:
                self._containment.signal(signal.SIGKILL)
            self._on_other_readable()
            self._read_output(output)
            time.sleep(0.01)
        self._read_output(output)
        warnings = self._take_warnings()
        with suppress(OSError):  # Compiled code has written these.
            warnings += [describe_late_write(ascii(name)) for name in os.listdir(folder)[:1]]
        remove(folder)
        if last.exit not in (0, -signal.SIGKILL, -signal.SIGTERM):
            warnings.append(f"its process failed as it exited, with the code {last.exit}")
        self._kept = None
        with suppress(OSError):
            self._sock.sendall(frame(self._encode(ProcessExit(tuple(warnings), bytes(output)))))

    def _read_output(self, output: bytearray) -> None:
        assert self._pipes is not None
        for fd in self._pipes.readers:
            if count := unread_bytes(fd):
                output += os.read(fd, count)[: MAX_EXIT_OUTPUT - len(output)]

    def _take_warnings(self) -> list[str]:
        """Returns those about the exit of a process that has gone."""
        self._on_other_readable()
        self._disconnect()
        warnings, self._warnings = self._warnings, []
        if self._memory.libraries:
            warnings.append(describe_skipped_handlers(self._memory.libraries))
        self._memory = Memory()
        return warnings

    # The connection to the process

    def _on_other_readable(self) -> None:
        while self._connection is not None:
            try:
                message = _decode(self._connection.recv(MAX_BYTES))
            except BlockingIOError:
                return
            except (OSError, msgspec.DecodeError):
                self._disconnect()
                return
            match message:
                case Done() if self._attempt is not None:
                    self._on_done(self._attempt, message)
                case Problem(text) if text not in self._warnings:
                    self._warnings = [*self._warnings, text][:_MAX_WARNINGS]
                case HandlersRan():
                    self._memory = Memory()

    def _tell(self, message: Begin | Exit) -> None:
        if self._connection is not None:
            with suppress(OSError):
                self._connection.send(self._encode(message))

    def _disconnect(self) -> None:
        if self._connection is not None:
            self._poll.unregister(self._connection)
            self._connection.close()
            self._connection = None


def describe_skipped_handlers(libraries: Sequence[str]) -> str:
    return (
        f"its process was stopped before the exit handlers of {', '.join(libraries[:10])} had"
        " finished. If they save work of the steps that had succeeded in it, that work is lost"
    )
