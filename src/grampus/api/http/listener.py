"""Implements the HTTP listener: runs uvicorn in the event loop of the node, without its signal
handlers.

Rule: `start` binds the address, so that a port in use is reported before anything else starts.
`run` serves until `stop`, which ends the streams, gives active requests `GRACE_S`, and closes the
socket.
"""

from __future__ import annotations

import asyncio
import errno
import logging
import socket
import ssl
from contextlib import nullcontext
from functools import partial

import uvicorn
from fastapi import FastAPI
from msgspec.structs import replace

from grampus.api.attempt_credentials import ADDRESS_PATH
from grampus.api.dependencies import AppState
from grampus.api.http.connection_limits import HttpConnection, HttpServer, LimitedSocket
from grampus.api.http.switched_connections import SwitchedConnections
from grampus.api.identity.authentication import MAX_UNHEARD_MS, Authenticator
from grampus.auth.login import LoginChecker
from grampus.domain.access.caller import Caller
from grampus.domain.access.table import AccessTable
from grampus.domain.health.crowding import Usage
from grampus.domain.scalars.loopback import is_local_host
from grampus.errors import Refused, UsageError
from grampus.rpc.file_limits import MANY_FILES, file_limit, limit_connections
from grampus.system.dead_peers import CLIENT_SILENCE_S, probe_when_idle
from grampus.system.side_work import keep_running

#: Maximum number of connections; lower if the process may open only few files. `RequestGuard` has
#: a lower limit for requests.
MAX_CONNECTIONS = 8_192
BACKLOG = 512
#: How long an idle connection stays open.
KEEP_ALIVE_S = 30
#: How long `stop` waits for active requests.
GRACE_S = 3
#: Maximum size of the head of a request.
MAX_HEAD_BYTES = 64 * 1024


def _is_server_error(record: logging.LogRecord) -> bool:
    """Returns False for the traceback that uvicorn logs when a request ends in invalid data, or
    is cancelled by a stop, so that this log filter drops it. Another line already reports both."""
    name = record.exc_info and type(record.exc_info[1]).__name__
    return name not in ("LocalProtocolError", "CancelledError")


class ApiServer:
    """Serves `app`, made by `create_app`, at one address; with HTTPS if `tls` is given."""

    def __init__(
        self,
        app: FastAPI,
        host: str,
        port: int,
        tls: ssl.SSLContext | None = None,
        advertise: str | None = None,
    ) -> None:
        """With `port` 0 the system chooses a free port, which is in `port` after `start`.
        `advertise` replaces `host` in `url`."""
        self._url_host = advertise or host
        self.host = host
        self.port = port
        self._shared: AppState = app.state.shared
        self._authenticator: Authenticator = app.state.authenticator
        self._switched: SwitchedConnections = app.state.switched
        self._socket: LimitedSocket | None = None
        self._over = asyncio.Event()
        self._over.set()
        self._scheme = "http" if tls is None else "https"
        config = uvicorn.Config(
            app,
            http=HttpConnection,
            lifespan="off",
            ws="none",
            log_config=None,
            access_log=False,
            proxy_headers=False,
            server_header=False,
            backlog=BACKLOG,
            timeout_keep_alive=KEEP_ALIVE_S,
            timeout_graceful_shutdown=GRACE_S,
            h11_max_incomplete_event_size=MAX_HEAD_BYTES,
        )
        config.load()
        # Set here, not in the Config: this context can get a new certificate while it is in use.
        config.ssl = tls
        self._server = HttpServer(config, app.state.short_path)
        logging.getLogger("uvicorn.error").addFilter(_is_server_error)
        # The node handles signals.
        self._server.capture_signals = nullcontext  # type: ignore[method-assign, assignment]

    @property
    def url(self) -> str:
        host = f"[{self._url_host}]" if ":" in self._url_host else self._url_host
        return f"{self._scheme}://{host}:{self.port}"

    @property
    def logins(self) -> LoginChecker:
        return self._shared.logins

    def watch_usage(self) -> Usage:
        return self._shared.watches.usage()

    async def access_for_gateways(self) -> AccessTable:
        """Returns users and logins; no logins if this server may have missed revocations."""
        table = await self._shared.access.table()
        is_cut_off = self._shared.backend.unheard() > MAX_UNHEARD_MS
        return replace(table, tokens={}) if is_cut_off else table

    async def find_caller(self, token: str) -> Caller:
        """Identifies the owner of a gateway token. Raises Unauthorized, NoQuorum and
        Overloaded."""
        headers = [(b"authorization", f"Bearer {token}".encode("latin-1"))]
        scope = {"method": "GET", "path": ADDRESS_PATH.format(name="NAME"), "headers": headers}
        return await self._authenticator.authenticate(scope)

    async def start(self) -> None:
        """Binds the address. Raises UsageError if it is invalid, Refused if it cannot be used."""
        loop = asyncio.get_running_loop()
        where = f"{self.host}:{self.port}"
        try:
            found = await loop.getaddrinfo(
                self.host, self.port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
            )
        except OSError as error:
            raise UsageError(
                f"cannot listen at {self.host}, which is not a valid address: {error.strerror}"
            ) from error
        family, kind, proto, _, address = found[0]
        listener = LimitedSocket(family, kind, proto)
        listener.established = self._server.server_state.connections
        most = MAX_CONNECTIONS if file_limit() >= MANY_FILES else limit_connections(MAX_CONNECTIONS)
        listener.max_connections = listener.max_per_network = most
        if not is_local_host(self.host):
            # On loopback, all clients have the same network.
            listener.max_per_network = listener.max_connections * 3 // 4
        try:
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe_when_idle(listener, CLIENT_SILENCE_S)
            listener.setblocking(False)
            listener.bind(address)
            listener.listen(BACKLOG)
        except OSError as error:
            listener.close()
            if error.errno == errno.EADDRINUSE:
                raise Refused(
                    f"{where} is in use by another process: choose another with --listen"
                ) from error
            raise Refused(
                f"cannot listen at {where} ({error.strerror}): choose another with --listen"
            ) from error
        self._socket = listener
        self.port = listener.getsockname()[1]

    async def run(self) -> None:
        """Serves until `stop` is called; closes immediately if cancelled. Call `start` first."""
        assert self._socket is not None
        if self._server.should_exit:
            return
        self._over.clear()
        try:
            async with asyncio.TaskGroup() as tasks:
                backend = self._shared.backend
                metrics = partial(
                    self._shared.metrics.measure_stalls, backend.clock, backend.status.applied_index
                )
                watching = tasks.create_task(keep_running("measuring stalls", metrics))
                recording = tasks.create_task(self._shared.refusals.run(backend))
                await self._server.serve(sockets=[self._socket])
                watching.cancel()
                recording.cancel()
        finally:
            self._close(self._socket)
            self._over.set()

    async def adopt(self, sock: socket.socket) -> None:
        """Serves a connection that another port has accepted, with the same limits and checks as
        its own. Raises OSError."""
        if self._socket is None or self._server.should_exit:
            raise ConnectionAbortedError
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        probe_when_idle(sock, CLIENT_SILENCE_S)
        counted, _ = self._socket.admit(sock, sock.getpeername())
        await self._server.adopt(counted)

    async def stop(self) -> None:
        """Ends the streams and waits until `run` has ended."""
        self._shared.notifier.close()
        self._shared.backend.keys.close()
        if self._socket is None:
            return
        self._server.should_exit = True
        await self._over.wait()
        self._socket.close()

    def _close(self, listener: socket.socket) -> None:
        """Closes the sockets that uvicorn leaves open when it is cancelled."""
        for server in getattr(self._server, "servers", ()):
            server.close()
        for task in self._server.server_state.tasks:
            task.cancel()
        self._switched.close()
        listener.close()
