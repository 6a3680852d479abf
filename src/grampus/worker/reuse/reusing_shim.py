"""The shim of a slot whose process runs one attempt after another (`tasks/reuse/loop`).

An attempt is over in one of two ways. If the process has answered and may be kept, it is the only
process left, and waits. In all other cases the attempt is over when no process is left, as in any
other slot, and the next attempt starts a new one.
"""

from __future__ import annotations

import errno
import os
import select
import signal
import socket
import time
from contextlib import suppress

import msgspec
from msgspec.structs import replace

from grampus.worker.process.containment import Containment
from grampus.worker.process.file_tree import is_top_unmodified, remove
from grampus.worker.process.output.files import SlotFiles
from grampus.worker.process.process_tree import OwnChildren
from grampus.worker.process.shim import RunningAttempt, Shim
from grampus.worker.process.stderr_log import log
from grampus.worker.process.warden_messages import Launch
from grampus.worker.reuse.folder_watch import FolderWatch

#: How long an idle process gets to exit, in seconds. Finalizing large libraries takes several.
EXIT_TIMEOUT_S = 10.0

_encode = msgspec.msgpack.Encoder().encode
_decode_answer = msgspec.msgpack.Decoder(tuple[int, str]).decode


class ReusingShim(Shim):
    """Runs launches that have the same `SharedProcess.key`."""

    def __init__(
        self, containment: Containment, sock: socket.socket, files: SlotFiles, mark: str
    ) -> None:
        super().__init__(containment, sock, files, mark)
        self._children = OwnChildren()
        self._watch = FolderWatch()
        #: The connection to the process; None if it runs no further attempt.
        self._connection: socket.socket | None = None
        #: The descriptor of the other end, while the process is started.
        self._passed = -1
        #: The last attempt, while its process waits for the next one.
        self._kept: RunningAttempt | None = None
        #: The working directory of the process, and that which the worker has made for the newest
        #: attempt.
        self._folder = self._offered = ""
        self._logged: set[str] = set()

    def serve(self) -> None:
        super().serve()
        if self._kept is None:
            return
        self._disconnect()
        until = time.monotonic() + EXIT_TIMEOUT_S
        while not self._reap(self._kept) and time.monotonic() < until:
            time.sleep(0.005)
        self._kill_kept()
        remove(self._folder)

    # Starting an attempt

    def _launch(self, launch: Launch) -> None:
        assert launch.reuse is not None
        self._offered = launch.reuse.folder
        if self._kept is not None and not (self._connection and is_top_unmodified(self._folder)):
            self._kill_kept()
            remove(self._folder)
        if self._kept is None:
            # The module stays in the folder of the first attempt, so the worker must not give that
            # to another one.
            self._folder = f"{self._offered}.kept"
            try:
                os.rename(self._offered, self._folder)
            except OSError as error:
                self._refuse(launch, f"cannot take its folder: {error}", ours=True)
                return
            self._watch.begin(self._folder)
        argv = [self._moved(launch.argv[0]), *launch.argv[1:]]
        super()._launch(replace(launch, argv=argv, cwd=self._moved(launch.cwd)))

    def _moved(self, path: str) -> str:
        """Returns the place in the folder of the process for a path in that of the attempt."""
        is_within = f"{path}/".startswith(f"{self._offered}/")
        return self._folder + path.removeprefix(self._offered) if is_within else path

    def _spawn(self, launch: Launch, secrets: int | None = None) -> int:
        if self._kept is not None:
            before = self._kept.launch.env
            if not self._tell({n: text for n, text in launch.env.items() if before[n] != text}):
                raise OSError(errno.EAGAIN, "its process has just ended")
            pid, self._kept = self._kept.pid, None
            return pid
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        ours.setblocking(False)
        self._connection = ours
        self._poll.register(ours, select.POLLIN)
        with theirs:
            theirs.set_inheritable(True)
            self._passed = theirs.fileno()
            return super()._spawn(launch, secrets)

    def _extra_env(self, launch: Launch) -> dict[str, str]:
        assert launch.reuse is not None
        bundle = self._folder if launch.reuse.has_bundle else ""
        return {**super()._extra_env(launch), "GRAMPUS_REUSE": f"{self._passed}:{bundle}"}

    def _check_pids(self, pid: int) -> None:
        self._containment.check_pids()  # `pid` is not the newest one.

    def _refuse(self, launch: Launch, error: str, ours: bool) -> None:
        self._kill_kept()
        self._return_folder()
        super()._refuse(launch, error, ours)

    # Ending an attempt

    def _on_other_readable(self) -> None:
        """Handles the answer of the process, or the end of its connection."""
        if self._connection is None:
            return
        try:
            code, reason = _decode_answer(self._connection.recv(4096))
        except BlockingIOError:
            return
        except (OSError, msgspec.DecodeError):
            self._disconnect()
            return
        attempt = self._attempt
        if attempt is not None and attempt.kill_at is None:
            reason = reason or self._leftovers(attempt)
            if not reason:
                attempt.exit, self._kept = code, attempt
                self._finish(attempt)
                return
            if reason not in self._logged:
                self._logged.add(reason)
                log(f"the process of {attempt.launch.stem} is not reused: {reason}")
        self._tell(None)
        self._disconnect()

    def _leftovers(self, attempt: RunningAttempt) -> str:
        """Returns what the attempt has left besides its process, or "". The process has no
        children, so all others that it has started are children of the shim."""
        if self._reap(attempt) or attempt.exit is not None:
            return "it has ended"
        if self._children.read() != [attempt.pid]:
            return "it left processes behind"
        return "" if self._watch.is_unmodified(self._folder) else "it wrote into its folder"

    def _report(self, attempt: RunningAttempt) -> None:
        if self._kept is None:
            self._disconnect()
            self._return_folder()
        super()._report(attempt)

    def _close_pipes(self) -> None:
        if self._kept is None:
            super()._close_pipes()

    def _return_folder(self) -> None:
        """Gives the folder of a process that has ended to the worker, which removes it without
        blocking the slot: within the attempt's own folder, or in place of that."""
        with suppress(OSError):  # The task has removed it.
            if os.path.lexists(self._offered):
                os.rename(self._folder, f"{self._offered}/.used")
                return
            if not self._watch.is_same(self._folder):
                os.utime(self._folder)  # The worker checks only the top.
            os.rename(self._folder, self._offered)

    # The connection to the process

    def _tell(self, variables: dict[str, str] | None) -> bool:
        """Sends a message. Returns False if the process has gone."""
        assert self._connection is not None
        try:
            self._connection.send(_encode(variables))
        except OSError:
            return False
        return True

    def _disconnect(self) -> None:
        if self._connection is not None:
            self._watch.stop()
            self._poll.unregister(self._connection)
            self._connection.close()
            self._connection = None

    def _kill_kept(self) -> None:
        """Kills a process that waits for an attempt, and returns when no process is left."""
        self._disconnect()
        kept, self._kept = self._kept, None
        while kept is not None and not self._reap(kept):
            self._containment.signal(signal.SIGKILL)
            time.sleep(0.001)
