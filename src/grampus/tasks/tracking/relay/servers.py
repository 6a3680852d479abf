"""Sends MLflow's requests to whichever server answers, with the credential of the attempt."""

from __future__ import annotations

import json
import os
import ssl
import time
from collections.abc import Mapping
from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection
from typing import IO
from urllib.parse import urlsplit

from grampus.domain.tracking.mlflow_address import KEY_HEADER, MLFLOW_PATH, STATUS_ROUTE
from grampus.tasks.tracking.mlflow_runs import Fields, MlflowError

#: How long a request is repeated, in seconds. MLflow's client waits for 120, and then repeats it.
PATIENCE_S = 100.0
_PROBE_S, _CONNECT_S, _PAUSE_S = 10.0, 3.0, 0.25
UNAVAILABLE = 503


class Servers:
    """Any thread may use it. Its methods raise MlflowError."""

    def __init__(self, environ: Mapping[str, str]) -> None:
        self._urls = [urlsplit(url) for url in environ.get("GRAMPUS_API", "").split(",") if url]
        self._login = f"Bearer {environ.get('GRAMPUS_API_CREDENTIAL')}"
        self._authority = environ.get("GRAMPUS_CA")
        self._turn = 0

    def have_mlflow(self) -> bool:
        """Raises MlflowError only if no server answers."""
        if not self._urls:
            return False
        try:
            self.open("GET", STATUS_ROUTE, patience=_PROBE_S).close()
        except MlflowError as error:
            if error.status == UNAVAILABLE:
                raise
            return False
        return True

    def ask(self, method: str, target: str, fields: Fields) -> Fields:
        body = None if method == "GET" else json.dumps(fields).encode()
        with self.open(method, target, body) as response:
            try:
                answer: Fields = json.load(response)
            except (OSError, HTTPException, ValueError) as error:
                raise _unavailable(error) from None
        return answer

    def open(
        self,
        method: str,
        target: str,
        body: bytes | IO[bytes] | None = None,
        patience: float = PATIENCE_S,
    ) -> HTTPResponse:
        """Returns a successful response, whose body isn't read yet."""
        headers = {
            "Authorization": self._login,
            KEY_HEADER: os.urandom(16).hex(),
            "Connection": "close",
        }
        deadline = time.monotonic() + patience
        while True:
            turn = self._turn
            if body is not None and not isinstance(body, bytes):
                headers["Content-Length"] = str(body.seek(0, os.SEEK_END))
                body.seek(0)
            try:
                connection = self._connect(turn, patience)
                try:
                    connection.request(method, MLFLOW_PATH + target, body, headers)
                    response = connection.getresponse()
                except BaseException:
                    connection.close()
                    raise
                if response.status == 200:
                    return response
                with response:
                    failure: Exception = _refusal(response)
                if response.status not in (429, 502, UNAVAILABLE, 504):
                    raise failure
            except (OSError, HTTPException, ValueError) as error:
                failure = error
            self._turn = turn + 1
            if time.monotonic() >= deadline:
                raise _unavailable(failure)
            time.sleep(_PAUSE_S)

    def _connect(self, turn: int, timeout: float) -> HTTPConnection:
        url = self._urls[turn % len(self._urls)]
        connection = HTTPConnection(url.netloc, timeout=_CONNECT_S)
        if url.scheme == "https":
            context = ssl.create_default_context(cafile=self._authority)
            connection = HTTPSConnection(url.netloc, timeout=_CONNECT_S, context=context)
        connection.blocksize = 1 << 20
        connection.connect()
        connection.sock.settimeout(timeout)
        return connection


def _refusal(response: HTTPResponse) -> MlflowError:
    found = json.load(response)
    return MlflowError(
        response.status, found.get("error_code", "BAD_REQUEST"), found.get("detail", "")
    )


def _unavailable(cause: Exception) -> MlflowError:
    return MlflowError(
        UNAVAILABLE, "TEMPORARILY_UNAVAILABLE", f"no server of the cluster answers: {cause}"
    )
