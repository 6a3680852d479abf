"""Notes what a project's own secrets backend returns, because those reads never reach Grampus."""

from __future__ import annotations

from contextlib import suppress
from functools import wraps
from typing import Any

from grampus.tasks.airflow.engine.cluster import Cluster

_OPTIONS = (("secrets", "backend"), ("workers", "secrets_backend"))


def watch_backends(conf: Any, cluster: Cluster) -> None:
    for option in _OPTIONS:
        # Airflow reports a backend that can't be imported, if it uses that option.
        with suppress(Exception):
            if backend := conf.getimport(*option, fallback=None):
                _watch(backend, cluster)


def _watch(backend: Any, cluster: Cluster) -> None:
    get_variable, get_connection = backend.get_variable, backend.get_connection

    # Airflow chooses the arguments by the signature, which `wraps` keeps.
    @wraps(get_variable)
    def variable(this: Any, key: str, *arguments: Any, **options: Any) -> Any:
        if (value := get_variable(this, key, *arguments, **options)) is not None:
            cluster.variables.add(key)
            cluster.on_read(f"variable {key}", str(value))
        return value

    @wraps(get_connection)
    def connection(this: Any, conn_id: str, *arguments: Any, **options: Any) -> Any:
        if (found := get_connection(this, conn_id, *arguments, **options)) is not None:
            cluster.on_read(f"connection {conn_id}", f"{found.host} {found.schema} {found.extra}")
        return found

    backend.get_variable, backend.get_connection = variable, connection
