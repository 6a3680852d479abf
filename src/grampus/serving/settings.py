"""Reads the settings of a replica from its environment. The worker sets these variables."""

from __future__ import annotations

from collections.abc import Mapping, MutableMapping
from pathlib import Path

from msgspec import Struct

from grampus.domain.scalars.duration import MAX_DURATION_MS
from grampus.tasks.failure import TaskFailure

#: Variables that limit the threads of numerical libraries. Without them, each library starts a
#: thread for each processor.
_THREADS = ("OMP_NUM_THREADS", "OPENBLAS_NUM_THREADS", "MKL_NUM_THREADS", "NUMEXPR_NUM_THREADS")
_MOST = 64
#: A start may be idle for a fifth of `ready_within`, the time in which the replica has to answer.
IDLE_SHARE = 5


class Settings(Struct, frozen=True):
    port: int
    #: Secret of the attempt, which each request needs in the header `Grampus-Secret`.
    secret: str
    #: Folder with `manifest.json`, and the files of the model below `files`.
    folder: Path
    model: str
    version: str
    #: Path at which gateways serve the service, without a slash at its end; "" without a service.
    path: str
    #: Maximum number of requests in one batch.
    batch: int
    #: Number of threads that one computation may use.
    threads: int
    #: How long the start may be idle, in ms; 0 means no limit.
    max_idle_ms: int = 0
    #: Id of the run that is this replica; "" without a worker.
    replica: str = ""
    #: File for the reason if the model cannot be opened; "" if it is not written.
    output: str = ""
    #: Whether a request may be computed twice: `repeat` of the service.
    repeats: bool = True
    #: Maximum number of rows that the model gets at once; 0 means no limit.
    batch_rows: int = 0

    @property
    def name(self) -> str:
        """Name of the model version, for example `delay@3`."""
        return f"{self.model}@{self.version}"

    @property
    def service(self) -> str:
        """Name of the service, by which clients address the model."""
        return self.path.rpartition("/")[2] or self.model


def read_settings(environ: Mapping[str, str]) -> Settings:
    """Returns the settings. Raises TaskFailure if a variable is missing or invalid."""
    return Settings(
        port=_number(environ, "PORT", None, 65_535),
        secret=_text(environ, "GRAMPUS_SERVICE_SECRET"),
        folder=Path(_text(environ, "GRAMPUS_MODEL")),
        model=environ.get("GRAMPUS_MODEL_NAME") or "model",
        version=environ.get("GRAMPUS_MODEL_VERSION") or "1",
        path=environ.get("GRAMPUS_PATH", "").rstrip("/"),
        batch=_number(environ, "GRAMPUS_BATCH", _MOST, 1_000_000),
        threads=_number(environ, "GRAMPUS_THREADS", 1, 4096),
        max_idle_ms=_number(environ, "GRAMPUS_READY_WITHIN", 0, MAX_DURATION_MS) // IDLE_SHARE,
        replica=environ.get("GRAMPUS_RUN", ""),
        output=environ.get("GRAMPUS_OUTPUT", ""),
        repeats=environ.get("GRAMPUS_REPEAT") != "false",
        batch_rows=_number(environ, "GRAMPUS_BATCH_ROWS", 0, 1_000_000),
    )


def limit_threads(environ: MutableMapping[str, str]) -> None:
    """Sets the number of threads of numerical libraries, which read it when they are imported.
    Without it, each replica would start as many threads as the machine has processors."""
    for name in _THREADS:
        environ.setdefault(name, environ.get("GRAMPUS_THREADS") or "1")


def _text(environ: Mapping[str, str], name: str) -> str:
    text = environ.get(name)
    if not text:
        raise TaskFailure(f"{name} is not set: the worker of a model service sets it")
    return text


def _number(environ: Mapping[str, str], name: str, default: int | None, most: int) -> int:
    text = environ.get(name)
    if not text and default is not None:
        return default
    if not text or not text.isascii() or not text.isdigit() or not 1 <= int(text) <= most:
        raise TaskFailure(f"{name} has to be a number from 1 to {most}, and is {text!r}")
    return int(text)
