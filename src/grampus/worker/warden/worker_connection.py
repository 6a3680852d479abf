"""Connects the warden to its worker: accepts the connection, receives requests and sends notices.

- One worker may be connected at a time, and only of the same user. Attempts run on without one.
- The end of an attempt is kept until a worker has recorded it (`EndsRecorded`), and is sent again
  to each worker that connects.
- A notice may be delayed by some ms, so that several are written together. An end that the worker
  waits for is not delayed.

`WorkerRequests` handles the messages and decides when the warden ends. The other side of the
connection is `worker/warden_client`.
"""

from __future__ import annotations

import contextlib
import os
import select
import socket
import struct
from collections import deque
from typing import Protocol

import msgspec

from grampus.worker.process.channel import Channel
from grampus.worker.process.event_loop import EventLoop, monotonic_ms
from grampus.worker.process.stderr_log import log
from grampus.worker.process.warden_messages import (
    EndsRecorded,
    KeptSecrets,
    ProcessExit,
    WardenNotice,
    WardenRequest,
)
from grampus.worker.warden.callers import take_proof

SOCKET = "warden.sock"
#: Begins with the instance of the warden, and is locked while that has any process.
LOCK = "warden.lock"
#: How long a warden without attempts waits for a worker before it exits.
IDLE_TIMEOUT_MS = 30_000
#: The same for a warden with ends that no worker has recorded.
PENDING_ENDS_TIMEOUT_MS = 24 * 3_600_000
#: Maximum number of ends that are kept; beyond it no attempt starts. The ledger has at most as many
#: open ones as the worker has slots.
MAX_PENDING_ENDS = 10_000
_MAX_PENDING_EXITS = 100
#: Interval of retries while the worker does not read.
RETRY_DELAY_MS = 8


class WorkerRequests(Protocol):
    """The handler of the worker's requests."""

    def first_notices(self) -> list[WardenNotice]:
        """Returns the notices that each new worker gets first."""
        ...

    def on_request(self, request: WardenRequest, payload: bytes) -> None:
        """Handles a message; `payload` is its encoded form."""
        ...

    def is_idle(self) -> bool:
        """Returns True if no attempt runs or waits."""
        ...

    def on_no_worker(self, why: str) -> None:
        """Called when no worker has connected in time."""
        ...


class WardenServer:
    """Listens on the warden's socket, accepts one worker, and writes notices to it."""

    def __init__(self, loop: EventLoop, requests: WorkerRequests, folder: str) -> None:
        self._loop = loop
        self._requests = requests
        self._folder = folder
        self._listener: socket.socket | None = None
        self._worker: Channel | None = None
        #: Encoded `Ended` notices that no worker has recorded, by attempt number.
        self._pending_ends: dict[int, bytes] = {}
        #: The secrets of attempts whose end no worker has recorded, by number.
        self._secrets: dict[int, dict[str, str]] = {}
        #: Those that have happened while no worker was connected.
        self._exits = deque[ProcessExit](maxlen=_MAX_PENDING_EXITS)
        #: Since when no worker has been connected and no attempt has ended, in monotonic ms.
        self._no_worker_since = 0
        #: When to write the queued notices, in monotonic ms; None if none are queued.
        self._flush_at: int | None = None
        #: How many ends wait for the next write.
        self.held_ends = 0
        self._encode = msgspec.msgpack.Encoder().encode
        self._decode = msgspec.msgpack.Decoder(WardenRequest).decode

    # Connecting and disconnecting

    def listen(self) -> None:
        """Begins to accept workers. A socket file of an earlier warden is replaced."""
        address = os.path.join(self._folder, SOCKET)
        if os.path.lexists(address):
            os.unlink(address)
        listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        # Through the folder's descriptor, because the path in a socket address has at most 107
        # bytes.
        handle = os.open(self._folder, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            listener.bind(f"/proc/self/fd/{handle}/{SOCKET}")
            os.chmod(address, 0o600)
        finally:
            os.close(handle)
        listener.listen(4)
        listener.setblocking(False)
        self._listener = listener
        self._loop.add_reader(listener.fileno(), self._accept)
        self._start_worker_timeout()

    def stop_listening(self) -> None:
        """Removes the socket, so that a new worker connects to the next warden. A connected worker
        stays."""
        if self._listener is not None:
            self._loop.remove_reader(self._listener.fileno())
            self._listener.close()
            with contextlib.suppress(FileNotFoundError):
                os.unlink(os.path.join(self._folder, SOCKET))
            self._listener = None

    def _accept(self) -> None:
        assert self._listener is not None
        try:
            sock, address = self._listener.accept()
        except OSError:
            return  # It has disconnected again.
        peer = sock.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("3i"))
        is_own = struct.unpack("3i", peer)[1] == os.geteuid() and take_proof(address, self._folder)
        if self._worker is not None or not is_own:
            sock.close()
            return
        self._worker = Channel(sock)
        self._loop.add_reader(sock.fileno(), self._on_readable)
        for notice in self._requests.first_notices():
            self.send(notice)
        for n, values in self._secrets.items():
            self.send(KeptSecrets(n, values))
        for payload in self._pending_ends.values():
            self._queue_payload(payload)
        while self._exits:
            self.send(self._exits.popleft())

    def _on_readable(self) -> None:
        worker = self._worker
        assert worker is not None
        for payload in worker.receive():
            try:
                request = self._decode(payload)
            except msgspec.DecodeError as error:
                log(f"disconnecting the worker after an invalid message: {error}")
                self._drop_worker()
                return
            if isinstance(request, EndsRecorded):
                for n in request.numbers:
                    self._pending_ends.pop(n, None)
                    self._secrets.pop(n, None)
            else:
                self._requests.on_request(request, payload)
        if worker.closed:
            self._drop_worker()

    def _drop_worker(self) -> None:
        """Closes the connection. Attempts run on, and the next worker adopts them."""
        assert self._worker is not None
        self._loop.remove_reader(self._worker.fileno())
        error = self._worker.error
        self._worker.close()
        self._worker = None
        self._flush_at = None
        if self._listener is not None:
            log("the worker has disconnected" + (f": {error}" if error else ""))
            self._start_worker_timeout()

    def _start_worker_timeout(self) -> None:
        """Begins to wait for a worker: none is connected, or an attempt has ended without one."""
        self._no_worker_since = monotonic_ms()
        self._loop.call_later(self._worker_timeout(), self._check_worker_timeout)

    def _worker_timeout(self) -> int:
        return PENDING_ENDS_TIMEOUT_MS if self._pending_ends or self._exits else IDLE_TIMEOUT_MS

    def _check_worker_timeout(self) -> None:
        if self._worker is not None or self._listener is None or not self._requests.is_idle():
            return
        timeout = self._worker_timeout()
        if monotonic_ms() - self._no_worker_since >= timeout:
            self._requests.on_no_worker(f"no worker connected within {timeout // 1000} s")

    # Notices to the worker

    @property
    def has_worker(self) -> bool:
        return self._worker is not None

    @property
    def pending_ends(self) -> list[int]:
        """Numbers of the ended attempts that no worker has recorded."""
        return list(self._pending_ends)

    @property
    def has_too_many_ends(self) -> bool:
        """Whether so many ends wait to be recorded that no further attempt may start."""
        return len(self._pending_ends) >= MAX_PENDING_ENDS

    def keep_secrets(self, n: int, values: dict[str, str]) -> None:
        """Keeps the values of an attempt for the next worker, until its end is recorded."""
        self._secrets[n] = values

    def send(self, notice: WardenNotice, delay: int = 0) -> None:
        """Sends a notice if a worker is connected. It may be delayed by `delay` ms."""
        self._queue_payload(self._encode(notice), delay)

    def send_exit(self, notice: ProcessExit) -> None:
        """Sends it now or to the next worker, if it has anything to say."""
        if notice.warnings or notice.output:
            (self.send if self.has_worker else self._exits.append)(notice)

    def send_end(self, n: int, payload: bytes, delay: int = 0) -> None:
        """Sends the encoded `Ended` of attempt `n`, and keeps it until a worker has recorded it."""
        self._pending_ends[n] = payload
        self.held_ends += 1
        if self._worker is None:
            self._start_worker_timeout()
        self._queue_payload(payload, delay)

    def _queue_payload(self, payload: bytes, delay: int = 0) -> None:
        if self._worker is None:
            return
        self._worker.send(payload)
        at = monotonic_ms() + delay
        if self._flush_at is None or at < self._flush_at:
            self._flush_at = at

    def flush(self) -> int | None:
        """Writes the notices that are due. Returns after how many ms to call it again, None if none
        is queued."""
        if self._flush_at is not None and self._flush_at <= monotonic_ms():
            self._write()
        return None if self._flush_at is None else max(0, self._flush_at - monotonic_ms())

    def _write(self) -> None:
        self._flush_at, self.held_ends = None, 0
        if self._worker is None:
            return
        self._worker.flush()
        if self._worker.closed:
            self._drop_worker()
        elif self._worker.queued_bytes:
            self._flush_at = monotonic_ms() + RETRY_DELAY_MS

    def flush_until(self, deadline: int) -> None:
        """Blocks until all notices are written, or until `deadline` in monotonic ms."""
        while self._worker is not None and self._worker.queued_bytes and monotonic_ms() < deadline:
            select.select([], [self._worker], [], 0.1)
            self._worker.flush()
