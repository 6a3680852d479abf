"""Connects the worker to its warden: to one that is running, or to a new one.

`WardenClient.start` either returns a warden that is ready or fails within its timeout, without
leaving a process behind. When the warden ends, `on_gone` is called. The caller interprets the
notices.
"""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import os
import select
import signal
import socket
import struct
import subprocess
import sys
import termios
from collections.abc import Callable
from typing import Protocol, Self

import msgspec

from grampus.errors import GrampusError, ProtocolError
from grampus.rpc.wire.frames import FrameReader, frame
from grampus.system.child_environment import child_environment
from grampus.system.core_dumps import CORE_DUMPS
from grampus.system.syscalls import pidfd_open, pidfd_send_signal
from grampus.worker.process.channel import FRAME_LIMIT
from grampus.worker.process.output.files import DEFAULT_CAP
from grampus.worker.process.warden_messages import (
    KnownAttempt,
    Ready,
    Shutdown,
    WardenNotice,
    WardenRequest,
)
from grampus.worker.warden.callers import announce, take_proof
from grampus.worker.warden.worker_connection import SOCKET

#: A longer log is truncated when the next warden starts.
MAX_LOG_BYTES = 1 << 20
LOG = "warden.log"
#: How long the warden may take to exit beyond the grace period of its attempts.
_STOP_MARGIN_S = 5.0
#: How long a running warden may take to respond. After that it is ended.
_ATTACH_TIMEOUT_S = 5.0


class WardenFailed(GrampusError):
    """The warden did not start or does not exit."""


class WardenClient(asyncio.Protocol):
    """Connection to a warden. Created by `start` or `attach`. Use it on one event loop only."""

    def __init__(
        self,
        folder: str,
        process: _Process,
        on_notices: Callable[[list[WardenNotice]], None],
        on_gone: Callable[[], None],
    ) -> None:
        self._folder, self._process = folder, process
        self._on_notices = on_notices
        self._on_gone = on_gone
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport | None = None
        self._reader = FrameReader(FRAME_LIMIT)
        self._decode = msgspec.msgpack.Decoder(WardenNotice).decode
        self._encode = msgspec.msgpack.Encoder().encode
        self._outgoing: list[bytes] = []
        #: Notices that arrived before `start` or `attach` returned; None after that.
        self._early: list[WardenNotice] | None = []
        self._first: asyncio.Future[Ready] = self._loop.create_future()
        self._stopping = self._has_spoken = False
        #: From `Ready`. The instance identifies this process of the warden.
        self.instance = ""
        self.containment = ""
        self.slots = 0
        #: How many endpoints it runs beside its slots.
        self.endpoints = 0
        #: Whether its attempts can see folders at other paths.
        self.takes_mounts = False
        self.isolation = self.why_no_isolation = ""
        #: The copy of Grampus from which it runs, or "".
        self.release = ""
        #: The newest apply version whose definitions its forks can execute.
        self.definitions = 0
        #: How it enforces limits, and by which setting; "" if it cannot.
        self.limits = self.cgroup = ""
        #: Attempts that the warden already had.
        self.running: list[KnownAttempt] = []
        #: Set when the connection has ended.
        self.closed = asyncio.Event()

    @classmethod
    async def start(
        cls,
        folder: str | os.PathLike[str],
        slots: int,
        on_notices: Callable[[list[WardenNotice]], None],
        on_gone: Callable[[], None],
        *,
        python: str = sys.executable,
        containment: str = "auto",
        cgroup: str = "auto",
        ephemeral: bool = False,
        output_cap: int = DEFAULT_CAP,
        ready_timeout: float = 30.0,
    ) -> Self:
        """Starts a warden in the folder of the worker, and waits up to `ready_timeout` seconds
        until it is ready. That includes the time in which an earlier warden ends its attempts.

        After this method has returned, `on_notices` gets all notices in order, in batches,
        beginning with `Ready`. `on_gone` is called once if the warden ends without having been
        asked to. Raises WardenFailed with the reason if the warden does not become ready.
        """
        path = os.fspath(folder)
        command = [python, "-X", "utf8", "-m", "grampus.worker.warden", "--dir", path]
        command += ["--slots", str(slots), "--containment", containment]
        command += ["--cgroup", cgroup, "--output-cap", str(output_cap)]
        command += ["--parent", str(os.getpid())]
        if ephemeral:
            command.append("--ephemeral")
        client = cls(path, _ChildProcess(_spawn(command, path)), on_notices, on_gone)
        try:
            async with asyncio.timeout(ready_timeout):
                await client._connect(path)
                ready = await client._first
        except TimeoutError:
            client._kill()
            reason = f"the warden was not ready after {ready_timeout:g} s: {_last_log_line(path)}"
            raise WardenFailed(reason) from None
        except BaseException:
            client._kill()
            raise
        client._on_ready(ready)
        return client

    @classmethod
    async def attach(
        cls,
        folder: str | os.PathLike[str],
        on_notices: Callable[[list[WardenNotice]], None],
        on_gone: Callable[[], None],
    ) -> Self | None:
        """Connects to the warden that is running in this folder. Returns None if none responds.

        A warden that does not respond, or that uses an incompatible protocol, gets SIGTERM.
        `on_notices` and `on_gone` work as for `start`. The ends of attempts that were not recorded
        yet are repeated right after `Ready`."""
        path = os.fspath(folder)
        loop = asyncio.get_running_loop()
        deadline = loop.time() + _ATTACH_TIMEOUT_S
        while loop.time() < deadline and (found := _open_socket(path)) is not None:
            sock, pid = found
            try:
                process = _OtherProcess(pid)
            except OSError:
                sock.close()
                continue
            client = cls(path, process, on_notices, on_gone)
            try:
                async with asyncio.timeout(deadline - loop.time()):
                    await loop.create_unix_connection(lambda: client, sock=sock)  # noqa: B023
                    client._on_ready(await client._first)
                    return client
            except WardenFailed:
                # The warden has not noticed yet that the previous worker is gone.
                client.detach()
                await asyncio.sleep(0.05)
            except (TimeoutError, _IncompatibleWarden):
                client.detach()
                process.end()
                return None
        return None

    def _on_ready(self, ready: Ready) -> None:
        self.instance, self.containment = ready.instance, ready.containment
        self.slots, self.running = ready.slots, ready.running
        self.endpoints, self.definitions = ready.endpoints, ready.definitions
        self.limits, self.cgroup = ready.limits, ready.cgroup
        self.isolation, self.why_no_isolation = ready.isolation, ready.why_no_isolation
        self.takes_mounts, self.release = ready.takes_mounts, ready.release
        self._loop.call_soon(self._deliver_early)

    @property
    def pid(self) -> int:
        return self._process.pid

    def detach(self) -> None:
        """Closes the connection. The warden continues its attempts; no more notices arrive."""
        self._stopping = True
        self._flush()
        if self._transport is not None:
            self._transport.close()
        self.closed.set()
        self._process.release()

    def is_silent(self) -> bool:
        """Returns True if requests wait unread in the socket, and no notice has arrived since the
        last call."""
        has_spoken, self._has_spoken = self._has_spoken, False
        if has_spoken or self._transport is None or self._transport.is_closing():
            return False
        descriptor = self._transport.get_extra_info("socket").fileno()
        return fcntl.ioctl(descriptor, termios.TIOCOUTQ, bytes(4)) != bytes(4)

    def is_hidden(self) -> bool:
        """Returns True if its socket has been deleted."""
        return not os.path.lexists(os.path.join(self._folder, SOCKET))

    def kill(self) -> None:
        """Kills a warden that hangs. Its shims kill their attempts, and `on_gone` is called."""
        if not self._has_exited():
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, signal.SIGKILL)

    def shut_down(self) -> None:
        """Makes the warden kill its attempts and exit. After that, `on_gone` is called."""
        self.send(Shutdown(0))

    def send(self, request: WardenRequest, *, at_once: bool = False) -> None:
        """Sends at the end of this iteration of the event loop, unless `at_once` is set. Does
        nothing if the warden is gone."""
        if self.closed.is_set():
            return
        self._outgoing.append(frame(self._encode(request)))
        if at_once:
            self._flush()
        elif len(self._outgoing) == 1:
            self._loop.call_soon(self._flush)

    async def stop(self, grace: int) -> None:
        """Ends all attempts, each within `grace` ms, and then the warden. Notices arrive until it
        exits. After a second call the shorter grace period counts.

        Raises WardenFailed if the warden does not exit in time because a process cannot be killed.
        It then stays, keeps its lock and continues to kill.
        """
        self._stopping = True
        self.send(Shutdown(grace))
        try:
            async with asyncio.timeout(grace / 1000 + _STOP_MARGIN_S):
                await self.closed.wait()
                wait = 0.001
                while not self._has_exited():
                    await asyncio.sleep(wait)
                    wait = min(2 * wait, 0.05)
        except TimeoutError:
            reason = f"warden {self.pid} cannot end all its attempts, so it stays behind"
            raise WardenFailed(reason) from None
        finally:
            if self._transport is not None:
                self._transport.abort()

    # asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        self._has_spoken = True
        try:
            batch = [self._decode(payload) for payload in self._reader.feed(data)]
        except (ProtocolError, msgspec.DecodeError):
            # A warden of another version.
            assert self._transport is not None
            if not self._first.done():
                self._first.set_exception(
                    _IncompatibleWarden("the warden has another protocol version")
                )
            self._transport.abort()
            return
        if batch and not self._first.done():
            if isinstance(batch[0], Ready):
                self._first.set_result(batch[0])
            else:
                self._first.set_exception(WardenFailed("its first message was not Ready"))
        if self._early is not None:
            self._early += batch
        elif batch:
            self._on_notices(batch)

    def connection_lost(self, exc: Exception | None) -> None:
        self.closed.set()
        if not self._first.done():
            self._first.set_exception(WardenFailed("the warden closed the connection immediately"))
        elif self._early is None:
            self._report_gone()

    def _deliver_early(self) -> None:
        early, self._early = self._early, None
        if early:
            self._on_notices(early)
        if self.closed.is_set():
            self._report_gone()

    def _report_gone(self) -> None:
        self._reap(0.001)
        if not self._stopping:
            self._on_gone()

    def _reap(self, wait: float) -> None:
        """Collects the exit status. The connection ends shortly before the process does."""
        if not self._has_exited():
            self._loop.call_later(wait, self._reap, min(2 * wait, 1.0))

    def _has_exited(self) -> bool:
        return self._process.is_gone()

    def _flush(self) -> None:
        if self._transport is not None and self._outgoing:
            self._transport.write(b"".join(self._outgoing))
        self._outgoing.clear()

    async def _connect(self, path: str) -> None:
        """Connects to the process that was started, not to another one that still listens."""
        while True:
            found = _open_socket(path)
            if found is not None and found[1] != self.pid:
                found[0].close()
            elif found is not None:
                sock, _ = found
                await self._loop.create_unix_connection(lambda: self, sock=sock)
                return
            if self._has_exited():
                raise WardenFailed(f"the warden did not start: {_last_log_line(path)}")
            await asyncio.sleep(0.005)

    def _kill(self) -> None:
        if self._transport is not None:
            self._transport.abort()
        self._process.end()


class _IncompatibleWarden(GrampusError):
    """The process that listens in the folder is a warden with another protocol version."""


class _Process(Protocol):
    """The process of a warden."""

    pid: int

    def is_gone(self) -> bool: ...
    def end(self) -> None: ...
    def release(self) -> None: ...


class _ChildProcess:
    """A warden that this process has started."""

    def __init__(self, popen: subprocess.Popen[bytes]) -> None:
        self._popen = popen
        self.pid = popen.pid

    def is_gone(self) -> bool:
        return self._popen.poll() is not None

    def end(self) -> None:
        # After SIGTERM a warden ends its attempts first. Before it is ready it has none.
        self._popen.send_signal(signal.SIGTERM)
        try:
            self._popen.wait(2)
        except subprocess.TimeoutExpired:
            self._popen.kill()
            self._popen.wait()

    def release(self) -> None:
        # The warden outlives this process. Without a return code, Popen would warn about that.
        if self._popen.poll() is None:
            self._popen.returncode = 0


class _OtherProcess:
    """A warden that an earlier process has started. Raises OSError if it is gone."""

    def __init__(self, pid: int) -> None:
        self.pid = pid
        self._fd = pidfd_open(pid)
        self._poll = select.poll()
        self._poll.register(self._fd, select.POLLIN)

    def is_gone(self) -> bool:
        """Returns True even if the process is a zombie."""
        return bool(self._poll.poll(0))

    def end(self) -> None:
        with contextlib.suppress(ProcessLookupError):
            pidfd_send_signal(self._fd, signal.SIGTERM)

    def release(self) -> None:
        pass

    def __del__(self) -> None:
        fd = getattr(self, "_fd", -1)
        if fd >= 0:
            os.close(fd)


def _spawn(command: list[str], path: str) -> subprocess.Popen[bytes]:
    os.makedirs(path, 0o700, exist_ok=True)
    flags = os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC
    fd = os.open(os.path.join(path, LOG), flags, 0o600)
    try:
        if os.fstat(fd).st_size > MAX_LOG_BYTES:
            os.ftruncate(fd, 0)
        # The token must not reach tasks, so their parent processes do not get it either.
        env = child_environment(os.environ)
        # The warden gets a POSIX session of its own, so that Ctrl-C in a terminal reaches only the
        # worker, which then sends Shutdown.
        with CORE_DUMPS.allowed():
            return subprocess.Popen(
                command, env=env, stdin=subprocess.DEVNULL, stdout=fd, stderr=fd,
                start_new_session=True,
            )  # fmt: skip
    finally:
        os.close(fd)


def _open_socket(path: str) -> tuple[socket.socket, int] | None:
    """Returns a connection to the warden that listens in the folder, and its process ID. Returns
    None if there is none, or if it belongs to another user."""
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    sock.setblocking(False)
    # The path goes through a file descriptor of the folder, because an address holds 107 bytes.
    handle = os.open(path, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        announce(sock, path)
        sock.connect(f"/proc/self/fd/{handle}/{SOCKET}")
        peer = sock.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("3i"))
        pid, uid, _ = struct.unpack("3i", peer)
        if uid == os.geteuid():
            return sock, pid
    except (FileNotFoundError, ConnectionError, BlockingIOError):
        pass
    finally:
        os.close(handle)
    take_proof(sock.getsockname(), path)
    sock.close()
    return None


def _last_log_line(path: str) -> str:
    try:
        with open(os.path.join(path, LOG), "rb") as file:
            file.seek(max(0, os.fstat(file.fileno()).st_size - 4096))
            lines = file.read().decode(errors="replace").split("\n")
    except OSError as error:
        return str(error)
    return next((line for line in reversed(lines) if line), "its log is empty")
