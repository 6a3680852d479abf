"""Sends MLflow's requests to a server that has MLflow, with the attempt's client."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from typing import IO, BinaryIO, NoReturn, cast

import msgspec

from grampus.domain.tracking.mlflow_address import (
    BROKEN_MLFLOW,
    KEY_HEADER,
    MLFLOW_PATH,
    NO_MLFLOW,
    STATUS_ROUTE,
)
from grampus.errors import GrampusError, NoQuorum, ServerUnreachable
from grampus.http_client.address import Address
from grampus.http_client.attempt_client import AttemptClient, attempt_addresses
from grampus.http_client.connections import Response, StreamedResponse
from grampus.http_client.file_body import FileBody
from grampus.http_client.transport import Transport
from grampus.tasks.tracking.mlflow_runs import Fields, MlflowError

UNAVAILABLE = 503
#: How long a server may need for a request, which includes starting MLflow, and for its status.
_WORK_S, _STATUS_S = 100, 5


class Servers:
    """Any thread may use it. Its methods raise MlflowError."""

    def __init__(self, environ: Mapping[str, str]) -> None:
        self._environ = environ

    def have_mlflow(self) -> bool:
        """Returns False only if the cluster isn't meant to have MLflow. Raises MlflowError if it
        is, or may be, and no server offers it."""
        if not (given := attempt_addresses(self._environ)):
            return False
        with self._connect() as client:
            return client.patiently(lambda: _find_mlflow(client.addresses, given))

    def ask(self, method: str, target: str, fields: Fields) -> Fields:
        body = None if method == "GET" else json.dumps(fields).encode()
        answer: Fields = json.loads(self._send(method, target, body))
        return answer

    def upload(self, target: str, file: IO[bytes]) -> None:
        self._send("PUT", target, FileBody(cast("BinaryIO", file)))

    @contextmanager
    def download(self, target: str) -> Iterator[StreamedResponse]:
        with self._connect() as client, ExitStack() as stack:
            path = MLFLOW_PATH + target
            yield client.patiently(
                lambda: stack.enter_context(client.stream(path, read_timeout=_WORK_S))
            )

    def _send(self, method: str, target: str, body: bytes | FileBody | None) -> bytes:
        headers = {KEY_HEADER: os.urandom(16).hex()}
        with self._connect() as client:
            return client.request(
                method, MLFLOW_PATH + target, content=body, headers=headers, work=_WORK_S
            ).content

    @contextmanager
    def _connect(self) -> Iterator[AttemptClient]:
        try:
            with closing(_Client(self._environ)) as client:
                yield client
        except GrampusError as error:
            raise MlflowError(UNAVAILABLE, "TEMPORARILY_UNAVAILABLE", str(error)) from None


def _find_mlflow(addresses: list[Address], alive: list[Address]) -> bool:
    """Asks each server. `alive` are those that were alive when the attempt was assigned. Raises
    ServerUnreachable if it is worth asking again."""
    refusals: dict[str, MlflowError] = {}
    silent = []
    for address in addresses:
        try:
            with closing(_OneServer([address], _STATUS_S)) as server:
                server.request("GET", MLFLOW_PATH + STATUS_ROUTE)
            return True
        except MlflowError as error:
            refusals[address.url] = error
        except ServerUnreachable:
            if address in alive:
                silent.append(address.url)
    broken = [f"{url} says: {each}" for url, each in refusals.items() if each.code == BROKEN_MLFLOW]
    reason = "; ".join([*(f"{url} is unavailable" for url in silent), *broken[:1]])
    if silent and (broken or not refusals):
        raise ServerUnreachable(reason)
    if reason:
        raise MlflowError(UNAVAILABLE, "TEMPORARILY_UNAVAILABLE", reason)
    return False


class _OneServer(Transport):
    def _raise_problem(self, response: Response) -> NoReturn:
        error = _read_error(response)
        if error.status == 429 or error.status >= 500:
            raise ServerUnreachable(str(error))
        raise error


class _Client(AttemptClient):
    """Keeps MLflow's errors as they are, because its client acts on their codes."""

    def _raise_problem(self, response: Response) -> NoReturn:
        error = _read_error(response)
        lacks_mlflow = error.status == 409 and str(error).startswith(NO_MLFLOW)
        if lacks_mlflow or error.status in (429, 502, UNAVAILABLE, 504):
            raise NoQuorum(str(error))  # The transport then tries the next server.
        raise error


class _Refusal(msgspec.Struct):
    error_code: str = "BAD_REQUEST"
    detail: str = ""


def _read_error(response: Response) -> MlflowError:
    try:
        refusal = msgspec.json.decode(response.content, type=_Refusal)
    except msgspec.DecodeError:
        refusal = _Refusal(detail=f"the server returned {response.status_code}")
    return MlflowError(response.status_code, refusal.error_code, refusal.detail)
