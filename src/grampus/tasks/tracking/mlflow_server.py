"""The HTTP server inside an attempt at which MLflow's client logs. It listens on loopback, and
answers only requests with its token."""

from __future__ import annotations

import base64
import hmac
import json
import os
import socketserver
from abc import ABC, abstractmethod
from http.server import BaseHTTPRequestHandler
from typing import Any
from urllib.parse import parse_qsl, urlsplit

from grampus.domain.tracking.mlflow_address import TASK_USER
from grampus.system.http_proxy import proxy_exceptions
from grampus.tasks.masking.credentials import LOCAL_PREFIX
from grampus.tasks.tracking.metric_writer import MetricWriter
from grampus.tasks.tracking.mlflow_routes import MlflowRoutes
from grampus.tasks.tracking.mlflow_runs import Fields, MlflowError

MAX_BODY_BYTES = 16 * 1024 * 1024
#: Variables that are meant for another server, and would make the client fail with this one.
FOREIGN_VARIABLES = ("MLFLOW_TRACKING_AUTH", "MLFLOW_TRACKING_AWS_SIGV4", "MLFLOW_WORKSPACE")


class LoopbackServer(socketserver.ThreadingTCPServer, ABC):
    daemon_threads = True
    request_queue_size = 128

    def __init__(self, handler: type[Handler]) -> None:
        super().__init__(("127.0.0.1", 0), handler)
        self.token = LOCAL_PREFIX + os.urandom(24).hex()
        basic = base64.b64encode(f"{TASK_USER}:{self.token}".encode())
        #: The values of `Authorization` that it accepts.
        self.logins = (f"Bearer {self.token}".encode(), b"Basic " + basic)

    @abstractmethod
    def answer(self, method: str, target: str, fields: Fields) -> Fields:
        """`fields` are those of the query and the body. Raises MlflowError."""

    def variables(self) -> dict[str, str]:
        """Returns the variables that lead MLflow's client here."""
        return {
            "MLFLOW_TRACKING_URI": f"http://127.0.0.1:{self.server_address[1]}",
            "MLFLOW_TRACKING_TOKEN": self.token,
            # Without these, the client would send the login in ~/.mlflow/credentials.
            "MLFLOW_TRACKING_USERNAME": TASK_USER,
            "MLFLOW_TRACKING_PASSWORD": self.token,
            # The client would print links to pages that this server doesn't have.
            "MLFLOW_SUPPRESS_PRINTING_URL_TO_STDOUT": "true",
            "MLFLOW_DISABLE_TELEMETRY": "true",
            # A local run has no worker that sets this, and a command may choose a proxy later.
            # The lower-case name takes precedence.
            "no_proxy": proxy_exceptions({"no_proxy": "", **os.environ})["no_proxy"],
        }

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Says nothing: a client that goes away must not add a traceback to the task's log."""


class MlflowServer(LoopbackServer):
    """Answers by itself: in a local run, and on a cluster without MLflow."""

    def __init__(self, metrics: str, artifacts: str) -> None:
        """`metrics` is the file of the metrics stream, `artifacts` the folder for artifacts."""
        super().__init__(Handler)
        self.routes = MlflowRoutes(MetricWriter(metrics), artifacts)

    def answer(self, method: str, target: str, fields: Fields) -> Fields:
        return self.routes.answer(method, urlsplit(target).path, fields)


class Handler(BaseHTTPRequestHandler):
    server: LoopbackServer
    protocol_version = "HTTP/1.1"
    #: Seconds after which a silent connection is closed.
    timeout = 60
    # Head and body leave together. Otherwise each answer waits 40 ms for an acknowledgement.
    wbufsize, disable_nagle_algorithm = -1, True

    def _answer(self) -> None:
        try:
            self._check_login()
            self.respond()
        except MlflowError as error:
            self.send_json(error.status, {"error_code": error.code, "message": str(error)})

    def respond(self) -> None:
        self.send_json(200, self.server.answer(self.command, self.path, self.read_fields()))

    def read_fields(self) -> Fields:
        return dict(parse_qsl(urlsplit(self.path).query)) | self._read_body()

    def send_json(self, status: int, answer: Fields) -> None:
        data = json.dumps(answer).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(data)))
        if status != 200:
            self.send_header("Connection", "close")  # The body may be unread.
        self.end_headers()
        self.wfile.write(data)

    do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = _answer

    def _check_login(self) -> None:
        given = self.headers.get("Authorization", "").encode(errors="replace")
        if not any(hmac.compare_digest(given, login) for login in self.server.logins):
            raise MlflowError(401, "UNAUTHENTICATED", "send the token in MLFLOW_TRACKING_TOKEN")

    def _read_body(self) -> Fields:
        try:
            size = int(self.headers.get("Content-Length", "0"))
            if 0 <= size <= MAX_BODY_BYTES:
                body = json.loads(self.rfile.read(size) or b"{}")
                if isinstance(body, dict):
                    return body
        except (ValueError, RecursionError):
            pass
        text = f"the body must be a JSON object of at most {MAX_BODY_BYTES >> 20} MiB"
        raise MlflowError(400, "INVALID_PARAMETER_VALUE", text)

    def log_message(self, format: str, *args: Any) -> None:
        """Keeps requests out of the task's log."""
