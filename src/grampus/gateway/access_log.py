"""Writes a line of JSON for each request, if the setting `access_log` names a file.

Lines are written once a second. If the file cannot be written, lines are lost, but requests are
still answered.
"""

from __future__ import annotations

import logging
import os
from datetime import UTC, datetime
from pathlib import Path

import msgspec
from msgspec import Struct

from grampus.clock import Clock
from grampus.gateway.core.request import Request
from grampus.ledger.services.queries.views import EndpointView

log = logging.getLogger("grampus.gateway")

#: A longer file is renamed to `FILE.1`, which replaces the previous `FILE.1`.
MAX_FILE_BYTES = 100 << 20
#: Limit of the lines that wait to be written, in bytes. Further lines are dropped.
MAX_WAITING_BYTES = 4 << 20


class Line(Struct, omit_defaults=True):
    """One line of the log. It is made when the answer of a request has ended."""

    at: str
    client: str
    method: str
    #: Path without the query, because a query may contain secrets.
    path: str
    #: 499 if the client did not wait for the answer.
    status: int
    #: Time from the end of the request's head to the end of the answer.
    ms: float
    #: Service, version and run that answered; empty if the gateway itself did.
    service: str = ""
    version: int = 0
    run: str = ""
    request_id: str = ""


class AccessLog:
    def __init__(self, file: Path, clock: Clock) -> None:
        self._file = file
        self._clock = clock
        self._encode = msgspec.json.Encoder().encode
        self._waiting: list[bytes] = []
        self._waiting_bytes = 0
        self._is_broken = False

    def add(
        self,
        request: Request,
        client: str,
        status: int,
        seconds: float,
        view: EndpointView | None,
        id: bytes = b"",
    ) -> None:
        """Adds a line for a request. `client` is an IP address, and `seconds` the duration of the
        request. `view` describes the replica that has answered; None if the gateway itself did."""
        if self._waiting_bytes > MAX_WAITING_BYTES:
            return
        at = datetime.fromtimestamp(self._clock.now() / 1000, UTC)
        line = Line(
            at.isoformat(timespec="milliseconds").replace("+00:00", "Z"),
            client, request.method.decode(),
            request.target.partition(b"?")[0].decode("latin-1"), status, round(seconds * 1000, 1),
            *((view.workflow, view.version, view.run) if view else ()),
        )  # fmt: skip
        line.request_id = id.decode(errors="replace")
        self._waiting.append(self._encode(line) + b"\n")
        self._waiting_bytes += len(self._waiting[-1])

    def flush(self) -> None:
        """Writes the waiting lines. The file is opened each time, so that other programs can rotate
        it."""
        if not self._waiting:
            return
        data = b"".join(self._waiting)
        self._waiting.clear()
        self._waiting_bytes = 0
        try:
            with open(self._file, "ab", opener=_open_private) as file:
                file.write(data)
                is_long = file.tell() > MAX_FILE_BYTES
            if is_long:
                self._file.replace(f"{self._file}.1")
        except OSError as error:
            if not self._is_broken:
                log.warning("requests are not logged: %s: %s", self._file, error.strerror or error)
            self._is_broken = True
        else:
            self._is_broken = False


def _open_private(path: str, flags: int) -> int:
    return os.open(path, flags, 0o640)
