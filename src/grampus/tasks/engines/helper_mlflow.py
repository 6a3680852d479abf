"""Leads MLflow's client in a helper's executors to the server in member 0's attempt.

So a task has one such server whatever its `nodes`. Executors can log to a run that its code has
started, and nothing is lost with a helper.
"""

from __future__ import annotations

import os
import socket
import ssl
import threading
from collections.abc import Callable, Mapping
from contextlib import suppress
from urllib.parse import urlsplit

from grampus.domain.tracking.mlflow_address import TASK_USER
from grampus.system.http_proxy import proxy_exceptions
from grampus.tasks.engines import link
from grampus.tasks.engines.member import LOOPBACK, listen

_URI = "MLFLOW_TRACKING_URI"
#: What Grampus sets for MLflow's client. Helpers get other settings as member 0 does, from `env`.
_SETTINGS = (
    _URI,
    "MLFLOW_TRACKING_TOKEN",
    "MLFLOW_TRACKING_USERNAME",
    "MLFLOW_TRACKING_PASSWORD",
    "MLFLOW_SUPPRESS_PRINTING_URL_TO_STDOUT",
    "MLFLOW_DISABLE_TELEMETRY",
    "MLFLOW_HTTP_REQUEST_TIMEOUT",
)


def own_settings() -> dict[str, str]:
    """Returns member 0's settings, or none unless they lead to a server in its attempt."""
    with suppress(ValueError):
        address = urlsplit(os.environ.get(_URI, ""))
        user = address.username or os.environ.get("MLFLOW_TRACKING_USERNAME")
        if (address.hostname, user) == (LOOPBACK, TASK_USER) and address.port:
            return {name: os.environ[name] for name in _SETTINGS if name in os.environ}
    return {}


def serve_helper(peer: ssl.SSLSocket) -> None:
    """Runs in member 0, for one connection. Raises OSError."""
    if settings := own_settings():
        address = LOOPBACK, urlsplit(settings[_URI]).port
        with socket.create_connection(address, link.SILENCE_S) as server:
            _relay(peer, server)


def forward(
    settings: Mapping[str, str], connect: Callable[[], ssl.SSLSocket], scratch: str
) -> None:
    """Runs in a helper. Opens a port that leads to member 0's server, which checks the login, and
    sets the variables for it."""
    from grampus.tasks.tracking.mlflow_server import FOREIGN_VARIABLES
    from grampus.tasks.tracking.relay import exit_plugin

    listener = listen(LOOPBACK)
    threading.Thread(target=_accept, args=[listener, connect], daemon=True).start()
    for name in (*FOREIGN_VARIABLES, *_SETTINGS):
        os.environ.pop(name, None)
    os.environ.update({**settings, **exit_plugin.install(scratch)})
    os.environ[_URI] = f"{settings[_URI].rpartition(':')[0]}:{listener.getsockname()[1]}"
    os.environ.update(proxy_exceptions(os.environ))


def _accept(listener: socket.socket, connect: Callable[[], ssl.SSLSocket]) -> None:
    while True:
        with suppress(ConnectionError):
            client, _ = listener.accept()
            threading.Thread(target=_pass_on, args=[client, connect], daemon=True).start()


def _pass_on(client: socket.socket, connect: Callable[[], ssl.SSLSocket]) -> None:
    with suppress(OSError), client, connect() as peer:
        _relay(peer, client)


def _relay(peer: ssl.SSLSocket, local: socket.socket) -> None:
    local.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    link.relay(peer, local)
