"""Gives tasks the addresses of the Spark services that run on this worker.

Port and token of a service stay the same when its replica is replaced. So the clients of Spark,
which try again for minutes, continue with the next replica by themselves.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

from grampus.domain.spark import (
    DEFAULT_SPARK,
    DEFAULT_WAREHOUSE,
    SPARK_FILE,
    is_spark_server,
    loopback_remote,
    spark_for_note,
)
from grampus.protocol import Invocation
from grampus.tasks.launch import TaskFailure, plan
from grampus.worker.core.journal_state import SparkAccess

#: A task may start this many seconds after the end of the last replica. A replica that has crashed
#: starts again within a minute.
KEPT_S = 90.0


class SparkServers:
    def __init__(self, folder: Path) -> None:
        """Writes the address for notes into a file of the worker's folder."""
        #: See `domain.spark.SPARK_FILE`.
        self.file = folder / "spark-remote"
        self.file.unlink(missing_ok=True)
        self._warehouses = folder.absolute() / "spark"
        #: Access and port of each replica that runs, by number of the attempt.
        self._running: dict[int, tuple[SparkAccess, int]] = {}
        #: By service: access and port of its last replica, and when it ended.
        self._ended: dict[str, tuple[SparkAccess, int, float]] = {}

    def add(self, n: int, access: SparkAccess, port: int) -> None:
        """Records that attempt `n` listens at this port, or is about to."""
        self._running[n] = access, port
        if access.service == DEFAULT_SPARK:
            with suppress(OSError):
                self._write(loopback_remote(port, access.token))

    def _write(self, remote: str) -> None:
        new = self.file.with_suffix(".new")
        flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC
        with open(os.open(new, flags, 0o600), "w") as file:
            file.write(remote)
        new.rename(self.file)

    def remove(self, n: int, now: float) -> None:
        """Records the end of attempt `n`, if it was a Spark server. `now` is in seconds."""
        found = self._running.pop(n, None)
        if found is not None:
            access, port = found
            self._ended[access.service] = access, port, now
            if all(each.service != DEFAULT_SPARK for each, _ in self._running.values()):
                self.file.unlink(missing_ok=True)

    def find_remote(self, service: str, now: float) -> str | None:
        """Returns `SPARK_REMOTE` for the service, or None if this worker does not have it."""
        for access, port in reversed(self._running.values()):
            if access.service == service:
                return loopback_remote(port, access.token)
        if service in self._ended:
            access, port, ended = self._ended[service]
            if now - ended < KEPT_S:
                return loopback_remote(port, access.token)
            del self._ended[service]
        return None

    def is_missing(self, invocation: Invocation, now: float) -> bool:
        """Returns True if the task needs a Spark service of which no replica has begun here."""
        try:
            service = plan(invocation.spec).task.spark
        except TaskFailure:
            return False  # The attempt will fail with this error.
        return service is not None and self.find_remote(service, now) is None

    def environment(self, invocation: Invocation, now: float) -> dict[str, str]:
        """Returns the address of the Spark service that an attempt uses, or the folder of one that
        it runs. Raises TaskFailure if the task needs one that this worker does not have."""
        task = plan(invocation.spec).task
        if is_spark_server(task) and not task.cwd and not task.image:
            return {DEFAULT_WAREHOUSE: str(self._warehouses / invocation.workflow)}
        service = task.spark or spark_for_note(invocation.workflow, task)
        if service is None:
            return {}
        remote = self.find_remote(service, now)
        found = {} if remote is None else {"SPARK_REMOTE": remote}
        if task.spark is None:
            return found | {SPARK_FILE: str(self.file.absolute())}
        if found:
            return found
        raise TaskFailure(
            f"spark: the service {service!r} is not a Spark service, or has ended on this worker:"
            f" grampus service show {service}"
        )
