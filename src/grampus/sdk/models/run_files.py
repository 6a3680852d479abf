"""Downloads the files that a task has kept, to add them as a version of a model."""

from __future__ import annotations

import posixpath
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote

import msgspec

from grampus.domain.model_from_run import choose_files
from grampus.errors import ServerUnreachable, UsageError
from grampus.http_client.connections import ExchangeFailed
from grampus.http_client.transport import DOWNLOAD_TIMEOUT_S, Transport
from grampus.sdk.answers.tasks import TaskRun
from grampus.sdk.answers.tracking import TaskFiles
from grampus.sdk.http.documents import API, Documents
from grampus.sdk.http.naming import run_segment, segment
from grampus.sdk.models.transfer import OnProgress, TransferProgress

_TASKS_SHOWN = 8


class RunFiles(NamedTuple):
    #: The local copy of the file or folder.
    path: Path
    #: The field `from_run` of the request that adds the version.
    request: dict[str, Any]
    notes: tuple[str, ...]


class _Run(msgspec.Struct):
    id: str


@contextmanager
def download_run_files(
    transport: Transport, source: str, path: str, on_progress: OnProgress
) -> Iterator[RunFiles]:
    """`source` is `RUN` or `RUN/TASK`. The copy lasts as long as the block."""
    api, (given, _, task) = Documents(transport), source.partition("/")
    run = api.get(f"/runs/{run_segment(given)}", _Run).id  # `last` may soon be another run.
    task = _choose_task(run, task, api.items(f"/runs/{run}/tasks", TaskRun))
    address = f"/runs/{run}/tasks/{segment(task)}/files"
    kept = api.get(address, TaskFiles)
    sizes = {file.name: file.size for file in kept.items}
    chosen = choose_files(path, sizes, kept.left_out, f"task {task} of run {run}").values()
    done, total = 0, sum(sizes[name] for name in chosen)
    with tempfile.TemporaryDirectory(prefix="grampus-run-files-") as folder:
        for name in chosen:
            copy = Path(folder, name)
            if not copy.is_relative_to(folder):
                raise UsageError(f"this system doesn't allow the name {name}")
            copy.parent.mkdir(parents=True, exist_ok=True)
            with copy.open("wb") as file:
                for piece in _read(transport, address, name, kept.attempt):
                    done += file.write(piece)
                    on_progress(TransferProgress("downloading", done, total))
        request = {"run": run, "task": task, "attempt": kept.attempt, "path": path}
        notes = tuple(f"the task didn't keep {line}" for line in kept.left_out)
        yield RunFiles(Path(folder, posixpath.normpath(path)), request, (*notes, *kept.warnings))


def _choose_task(run: str, asked: str, tasks: list[TaskRun]) -> str:
    """Returns a task or an element. A run's only task needn't be named."""
    if not asked and len(tasks) != 1:
        names = ", ".join(task.name for task in tasks[:_TASKS_SHOWN])
        raise UsageError(f"name the task that has kept the files, as {run}/TASK. It has {names}")
    name = asked or tasks[0].name
    if any(task.name == name and task.elements is not None for task in tasks):
        raise UsageError(
            f"{name} has elements: name one of them, such as {run}/{name}.0."
            f" To compare them, run: grampus run metrics {run}"
        )
    return name


def _read(transport: Transport, address: str, name: str, attempt: int) -> Iterator[bytes]:
    path, query = f"{API}{address}/{quote(name, safe='')}", {"attempt": attempt}
    try:
        with transport.stream(path, query=query, read_timeout=DOWNLOAD_TIMEOUT_S) as body:
            yield from body.iter_bytes()
    except ExchangeFailed as error:
        raise ServerUnreachable(f"the download of {name} was interrupted: {error}") from error
