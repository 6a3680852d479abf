"""Chooses the Spark that `spark`, `%%sql` and `SparkSession.builder.getOrCreate()` use."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from grampus.domain.spark import KERNEL_VARIABLE, LOCAL_KERNEL, SPARK_FILE, is_on_worker
from grampus.tasks.notebook.spark.servers import LocalServer, Server, ServiceServer

if TYPE_CHECKING:
    from grampus.tasks.notebook.spark.session import KeptSession

#: Settings that only take effect when Spark starts.
_AT_START = re.compile(r"spark\.(?!sql\.|app\.name)|spark\.sql\.(extensions|warehouse|catalogImpl)")


class KernelSpark:
    def __init__(self, folder: str) -> None:
        self._folder = Path(folder)
        self._kernel = os.environ.get(KERNEL_VARIABLE, "")
        self._suffix = os.environ.get("GRAMPUS_SPARK_SESSION", "")
        self._local = LocalServer(self._folder)
        self._service = ServiceServer(os.environ.get(SPARK_FILE, ""))
        self._others: dict[str, Server] = {}
        self._sessions: dict[Server, KeptSession] = {}
        self._originals: dict[type, Any] = {}
        self._current: Server | None = None
        if self._kernel and self._is_service(os.environ.get("SPARK_REMOTE", "")):
            del os.environ["SPARK_REMOTE"]  # With it, Spark refuses `builder.master(...)`.

    def install(self, spark_session: Any) -> None:
        """Takes over `getOrCreate` of a class `SparkSession`. Spark Connect has its own."""
        if spark_session in self._originals:
            return
        original = self._originals[spark_session] = spark_session.Builder.getOrCreate

        def getOrCreate(builder: Any) -> Any:
            options = dict(builder._options)
            server = self._choose(options, spark_session)
            return original(builder) if server is None else self._open(server, options)

        spark_session.Builder.getOrCreate = getOrCreate

    def service_session(self) -> Any:
        """Returns a session on the service, or None if there is no service."""
        return self._open(self._service, {}) if self._service.exists() else None

    def _is_service(self, remote: str) -> bool:
        """Returns True if the worker has offered this address without being asked for it."""
        return SPARK_FILE in os.environ and is_on_worker(remote)

    def _choose(self, options: Mapping[str, Any], spark_session: Any) -> Server | None:
        """Returns None if a Python kernel uses a Spark of the user's own, which is left alone."""
        given = os.environ.get("SPARK_REMOTE", "")
        remote = options.get("spark.remote", given)
        if not self._kernel:
            active = spark_session.getActiveSession()
            if active and all(active is not each.session for each in self._sessions.values()):
                return None
            if remote and (remote != given or not is_on_worker(remote)):
                return None
        if remote == given and self._is_service(remote):
            return self._service
        if remote.startswith("sc://"):
            remote = remote.removesuffix(self._suffix)
            return self._others.setdefault(remote, Server(remote))
        if remote or "spark.master" in options:
            return self._local if self._kernel else None
        if self._current is not None:
            return self._current
        if self._kernel:
            return self._local if self._kernel == LOCAL_KERNEL else self._service
        return None

    def _open(self, server: Server, options: dict[str, Any]) -> Any:
        # This needs Spark Connect's libraries, which a classic Spark doesn't.
        from grampus.tasks.notebook.spark.session import KeptSession

        os.environ["SPARK_CONNECT_MODE_ENABLED"] = "1"
        remote = options.pop("spark.remote", "")
        if server is self._local:
            self._configure_local({"spark.master": remote, **options} if remote else options)
        if server not in self._sessions:
            interpreter = self._suffix.partition("=")[2]
            self._sessions[server] = KeptSession(server, self._folder, interpreter)
        self._current = server
        session = self._sessions[server].activate()
        self.install(type(session))
        if options:  # Spark applies them to the active session.
            self._originals[type(session)](session.builder.config(map=options))
        return session

    def _configure_local(self, options: dict[str, Any]) -> None:
        conf = self._local.conf
        fixed = {name: value for name, value in options.items() if _AT_START.match(name)}
        late = [name for name, value in fixed.items() if conf.get(name) != value]
        if late and self._local.is_running:
            names = ", ".join(late)
            print(f"Spark is already running. To apply {names}, call spark.stop()", file=sys.stderr)
        conf.update(fixed)
        for name in fixed:
            del options[name]
