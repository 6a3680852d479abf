"""A port on loopback that leads MLflow's client in any task to the cluster's experiments.

A task that doesn't use MLflow only gets a variable. The port stays the same after a restart,
because attempts outlive the worker's process.

People print their tracking URI, so the login in it isn't the attempt's credential. It is a hash
of that credential, and is useless anywhere else.
"""

from __future__ import annotations

import asyncio
import hashlib
import hmac
import socket
import threading
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from grampus.domain.tracking.mlflow_address import TASK_USER
from grampus.http_client.contact import CONTACT_VARIABLE, read_contact

if TYPE_CHECKING:
    from grampus.tasks.tracking.relay.requests import Relay
    from grampus.worker.staging.staged_attempt import StagedAttempt

_LOOPBACK = "127.0.0.1"
MAX_CONNECTIONS = 256


class MlflowPort:
    def __init__(self, folder: Path, authority: Path | None) -> None:
        """`folder` is the worker's, and `authority` checks the certificates of servers."""
        self._folder, self._authority = folder, authority
        #: Returns the attempt with a number. The owner sets it, and the path of a contact file.
        self.find: Callable[[int], StagedAttempt | None] = lambda n: None
        self.contact = ""
        self._listener: socket.socket | None = None
        self._port = 0
        self._is_listening = asyncio.Event()
        self._room = threading.Semaphore(MAX_CONNECTIONS)

    def address_for(self, staged: StagedAttempt) -> str:
        """Returns the tracking URI of an attempt that has a credential. Raises OSError."""
        self._listen()
        return f"http://{TASK_USER}:{_password_of(staged)}@{_LOOPBACK}:{self._port}"

    def _listen(self) -> None:
        if self._listener is not None:
            return
        file = self._folder / "mlflow-port"
        try:
            listener = socket.create_server((_LOOPBACK, int(file.read_text())))
        except (OSError, ValueError):
            listener = socket.create_server((_LOOPBACK, 0))
            with suppress(OSError):  # It only matters after a restart.
                file.write_text(str(listener.getsockname()[1]))
        listener.setblocking(False)
        self._listener, self._port = listener, listener.getsockname()[1]
        self._is_listening.set()

    async def run(self) -> None:
        """Runs until it is cancelled. Raises OSError."""
        if (self._folder / "mlflow-port").exists():
            self._listen()
        try:
            await self._is_listening.wait()
            while self._listener is not None:
                sock, _ = await asyncio.get_running_loop().sock_accept(self._listener)
                if self._room.acquire(blocking=False):
                    threading.Thread(target=self._serve, args=[sock], daemon=True).start()
                else:
                    sock.close()  # MLflow's client tries again.
        finally:
            self._is_listening.clear()
            if self._listener is not None:
                self._listener.close()
                self._listener = None

    def _serve(self, sock: socket.socket) -> None:
        """Runs in a thread of its own."""
        from grampus.tasks.tracking.relay.server import serve_connection

        try:
            with sock, suppress(OSError):
                serve_connection(sock, self._relay_for, str(self._folder))
        finally:
            self._room.release()

    def _relay_for(self, password: str) -> Relay | None:
        """Returns None for a wrong login. Raises MlflowError."""
        from grampus.tasks.tracking.mlflow_runs import MlflowError
        from grampus.tasks.tracking.relay.requests import DirectRelay
        from grampus.tasks.tracking.relay.servers import UNAVAILABLE, Servers

        try:
            staged = self.find(int(password.partition("-")[0]))
        except ValueError:
            return None
        if staged is None or staged.mlflow is None:
            return None
        if not (password.isascii() and hmac.compare_digest(password, _password_of(staged))):
            return None
        run, _, name = staged.stem.partition("/")
        urls = read_contact(self.contact).urls
        if staged.invocation is not None and staged.invocation.api is not None:
            urls = staged.invocation.api.servers
        if not urls or (staged.has_secrets and staged.masks is None):
            raise MlflowError(UNAVAILABLE, "TEMPORARILY_UNAVAILABLE", "the worker is starting")
        environ = {
            "GRAMPUS_API": ",".join(urls),
            "GRAMPUS_API_CREDENTIAL": staged.mlflow.credential,
            "GRAMPUS_CA": str(self._authority or ""),
            CONTACT_VARIABLE: self.contact,
        }
        task, _, attempt = name.rpartition(".")
        origin = {"run": run, "task": task, "workflow": staged.mlflow.workflow, "attempt": attempt}
        tags = {f"grampus.{key}": text for key, text in origin.items()}
        return DirectRelay(Servers(environ), staged.masks, tags, staged.team_warnings.add)


def _password_of(staged: StagedAttempt) -> str:
    assert staged.mlflow is not None
    return f"{staged.n}-{hashlib.sha256(staged.mlflow.credential.encode()).hexdigest()}"
