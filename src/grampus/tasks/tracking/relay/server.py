"""The loopback server of an attempt whose cluster has MLflow."""

from __future__ import annotations

import base64
import os
import socket
import tempfile
import threading
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import NamedTuple, cast

from grampus.domain.tracking.mlflow_address import ARTIFACT_ROUTE, TASK_USER
from grampus.tasks.reports.run_warnings import warn
from grampus.tasks.tracking.mlflow_runs import Fields, MlflowError
from grampus.tasks.tracking.mlflow_server import Handler, LoopbackServer
from grampus.tasks.tracking.relay.exit_plugin import CALLER_HEADER, CRASHED, EXIT_HEADER, RAISING
from grampus.tasks.tracking.relay.requests import Relay
from grampus.tasks.tracking.relay.resuming import CALLER_FIELD
from grampus.tasks.tracking.relay.servers import Servers

_TIMEOUT_VARIABLE, _WEEK_S = "MLFLOW_HTTP_REQUEST_TIMEOUT", 7 * 24 * 3600


class RelayServer(LoopbackServer):
    def __init__(self, relay: Relay, scratch: str | None = None) -> None:
        """Uploads wait in the folder `scratch`, so that they can be repeated."""
        super().__init__(_Handler)
        self.relay, self.scratch = relay, scratch

    def variables(self) -> dict[str, str]:
        # The relay decides how long to wait. If MLflow's client gave up first and sent a request
        # again, both would be carried out after the outage.
        timeout = os.environ.get(_TIMEOUT_VARIABLE, str(_WEEK_S))
        return super().variables() | {_TIMEOUT_VARIABLE: timeout}

    def answer(self, method: str, target: str, fields: Fields) -> Fields:
        return _Relayed(self.relay, self.scratch).answer(method, target, fields)


class _Relayed(NamedTuple):
    """What a handler needs of its server."""

    relay: Relay
    scratch: str | None

    def answer(self, method: str, target: str, fields: Fields) -> Fields:
        try:
            return self.relay.answer(method, target, fields)
        except (KeyError, TypeError, ValueError, AttributeError) as error:
            raise MlflowError(400, "INVALID_PARAMETER_VALUE", f"bad request: {error!r}") from None


class _Handler(Handler):
    server: RelayServer

    def respond(self) -> None:
        if not self.path.startswith(f"{ARTIFACT_ROUTE}/") or self.command not in ("GET", "PUT"):
            super().respond()
        elif self.command == "GET":
            self._download()
        else:
            try:
                self._upload()
            except (OSError, ValueError) as error:
                raise MlflowError(
                    400, "BAD_REQUEST", f"the artifact can't be stored: {error}"
                ) from None
            self.send_json(200, {})

    def read_fields(self) -> Fields:
        fields, exit = super().read_fields(), self.headers.get(EXIT_HEADER)
        if self.path.endswith("/runs/create") and (caller := self.headers.get(CALLER_HEADER)):
            return fields | {CALLER_FIELD: caller}
        if self.path.endswith("/runs/update") and fields.get("status") == "FINISHED":
            if exit == CRASHED:
                return fields | {"status": "FAILED"}
            relay, run = self.server.relay, str(fields.get("run_id"))
            if exit in (None, RAISING):
                relay.note_finished(run, is_raising=exit == RAISING)
            else:
                relay.note_left_open(run)
        return fields

    def _download(self) -> None:
        with self.server.relay.servers.download(self.path) as response:
            self.send_response(200)
            self.send_header("Content-Length", response.headers["Content-Length"])
            self.send_header("Connection", "close")  # So the client notices if the rest is missing.
            self.end_headers()
            self.wfile.writelines(response.iter_bytes())

    def _upload(self) -> None:
        # The client sends only empty files in chunks.
        if "Transfer-Encoding" in self.headers and self.rfile.read(5) != b"0\r\n\r\n":
            raise ValueError("send a Content-Length")
        left = int(self.headers.get("Content-Length", "0"))
        with tempfile.TemporaryFile(dir=self.server.scratch) as file:
            while left > 0:
                if not (piece := self.rfile.read(min(left, 1 << 20))):
                    raise ValueError("the request is incomplete")
                left -= file.write(piece)
            self.server.relay.upload(self.path, file)


def serve_connection(
    sock: socket.socket, find: Callable[[str], Relay | None], scratch: str
) -> None:
    """Answers the requests on one connection, each with the relay that `find` returns for its
    password. Raises OSError."""

    class SharedHandler(_Handler):
        def _check_login(self) -> None:
            relay, login = None, self.headers.get("Authorization", "").removeprefix("Basic ")
            with suppress(ValueError):
                relay = find(base64.b64decode(login).decode().partition(":")[2])
            if relay is None:
                raise MlflowError(401, "UNAUTHENTICATED", "this address belongs to no running task")
            self.server = cast("RelayServer", _Relayed(relay, scratch))

    SharedHandler(sock, sock.getpeername(), cast("RelayServer", None))


def connect_notebook(secrets: Mapping[str, str]) -> None:
    """Leads MLflow's client in child processes to the cluster, unless it has another address."""
    servers = Servers(os.environ)
    try:
        if "MLFLOW_TRACKING_URI" in os.environ or not servers.have_mlflow():
            return
    except MlflowError as error:
        warn(f"MLflow isn't connected to the cluster, because {error}")
        return
    server = RelayServer(Relay(servers, secrets))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    variables = server.variables()
    # With the login in the address, a cell can still choose another server with its own login.
    address = variables["MLFLOW_TRACKING_URI"].replace("//", f"//{TASK_USER}:{server.token}@")
    os.environ.update({name: text for name, text in variables.items() if "_TRACKING_" not in name})
    os.environ["MLFLOW_TRACKING_URI"] = address
