"""Downloads the files that a task has kept, to add them as a version of a model."""

from __future__ import annotations

import os
import posixpath
import tempfile
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import cache, partial
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote

import msgspec
from msgspec.structs import replace

from grampus.domain.model_from_run import choose_files, left_out_names
from grampus.domain.task_setup import NOT_AN_AUTHOR, TAKEN_OVER, TaskSetup, describe_task
from grampus.domain.training.gang_files import UNMATCHED
from grampus.domain.workflow import read_task
from grampus.errors import Forbidden, Refused, ServerUnreachable, UsageError
from grampus.http_client.connections import ExchangeFailed
from grampus.http_client.transport import DOWNLOAD_TIMEOUT_S, Transport
from grampus.sdk.answers.packages import PackagesInfo
from grampus.sdk.answers.tasks import TaskRun
from grampus.sdk.answers.tracking import TaskFiles
from grampus.sdk.http.documents import API, Documents
from grampus.sdk.http.naming import run_segment, segment
from grampus.sdk.loading.bundle import list_files
from grampus.sdk.models.formats.task_code import LazyFiles, TaskCode, bundle_files
from grampus.sdk.models.transfer import OnProgress, TransferProgress

_TASKS_SHOWN = 8
#: The places of two fields in `protocol.Invocation`, which is in a higher layer.
_SPEC, _BUNDLE = 6, 10


class RunFiles(NamedTuple):
    #: The local copy of the file or folder.
    path: Path
    #: The task's other files, and its packages.
    code: TaskCode
    #: The field `from_run` of the request that adds the version.
    request: dict[str, Any]
    notes: tuple[str, ...]


class _Run(msgspec.Struct):
    id: str


@contextmanager
def download_run_files(
    transport: Transport, source: str, path: str, include: Iterable[str], on_progress: OnProgress
) -> Iterator[RunFiles]:
    """`source` is `RUN` or `RUN/TASK`. The copy lasts as long as the block."""
    api, (given, _, task) = Documents(transport), source.partition("/")
    run = api.get(f"/runs/{run_segment(given)}", _Run).id  # `last` may soon be another run.
    task = _choose_task(run, task, api.items(f"/runs/{run}/tasks", TaskRun))
    address = f"/runs/{run}/tasks/{segment(task)}/files"
    kept = api.get(address, TaskFiles)
    sizes = {file.name: file.size for file in kept.items}
    title = f"task {task} of run {run}"
    chosen = choose_files(path, sizes, kept.left_out, title).values()
    with tempfile.TemporaryDirectory(prefix="grampus-run-files-") as temporary:
        folder = Path(temporary)
        download = partial(_download_kept, transport, address, kept.attempt)
        done, total = 0, sum(sizes[name] for name in chosen)

        def on_read(size: int) -> None:
            nonlocal done
            done += size
            on_progress(TransferProgress("downloading", done, total))

        for name in chosen:
            download(folder / "model", name, on_read)
        others: dict[str, Callable[[], Path]]
        others = {name: cache(partial(download, folder / "kept", name)) for name in sizes}
        others |= {
            name: partial(_refuse_left_out, title, line)
            for line in kept.left_out
            for name in left_out_names(line)
            if not line.endswith(UNMATCHED)
        }
        if kept.attempt:
            setup, read_bundle = _read_setup(transport, run, task, title, folder)
        else:
            setup, read_bundle = TaskSetup(title, obstacle=TAKEN_OVER), dict
        code = TaskCode(setup, read_bundle, others, include)
        request = {"run": run, "task": task, "attempt": kept.attempt, "path": path}
        notes = (*(f"the task didn't keep {line}" for line in kept.left_out), *kept.warnings)
        yield RunFiles(folder / "model" / posixpath.normpath(path), code, request, notes)


def _read_setup(
    transport: Transport, run: str, task: str, title: str, folder: Path
) -> tuple[TaskSetup, Callable[[], LazyFiles]]:
    """Returns what the task ran with, and a function that downloads its bundle into `folder`."""
    resolutions = [
        {pin.name: (pin.version, pin.commit) for pin in resolution.packages}
        for each in Documents(transport).get(f"/runs/{run}/packages", PackagesInfo).lists
        if task.partition(".")[0] in each.tasks
        for resolution in each.resolutions
        if not resolution.model
    ]
    address = f"{API}/runs/{run}/tasks/{segment(task)}/inputs"
    try:
        given = msgspec.msgpack.decode(transport.request("GET", address).content)
    except Forbidden:
        setup = describe_task(title, None, resolutions)
        if os.environ.get("GRAMPUS_RUN") == run:  # The tasks of a run have the same bundle.
            return setup, _own_files
        return replace(setup, obstacle=NOT_AN_AUTHOR), dict
    spec, bundle = given[_SPEC], given[_BUNDLE]

    def read_bundle() -> LazyFiles:
        if bundle is None:
            return {}
        _download(transport, address, {"part": "code"}, folder / "code.zip")
        return bundle_files(folder / "code.zip", folder / "code")

    return describe_task(title, read_task(spec), resolutions), read_bundle


def _own_files() -> LazyFiles:
    return {path.as_posix(): path.absolute for path in list_files(Path())}


def _refuse_left_out(title: str, line: str) -> Path:
    raise Refused(f"the model needs a file that {title} didn't keep ({line})")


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


def _download_kept(
    transport: Transport,
    address: str,
    attempt: int,
    folder: Path,
    name: str,
    on_read: Callable[[int], None] | None = None,
) -> Path:
    copy = Path(os.path.normpath(folder / name))
    if not copy.is_relative_to(folder):
        raise UsageError(f"this system doesn't allow the name {name}")
    path = f"{API}{address}/{quote(name, safe='')}"
    _download(transport, path, {"attempt": attempt}, copy, on_read)
    return copy


def _download(
    transport: Transport,
    path: str,
    query: dict[str, Any],
    copy: Path,
    on_read: Callable[[int], None] | None = None,
) -> None:
    copy.parent.mkdir(parents=True, exist_ok=True)
    try:
        with (
            transport.stream(path, query=query, read_timeout=DOWNLOAD_TIMEOUT_S) as body,
            copy.open("wb") as file,
        ):
            for piece in body.iter_bytes():
                file.write(piece)
                if on_read is not None:
                    on_read(len(piece))
    except ExchangeFailed as error:
        raise ServerUnreachable(f"the download of {copy.name} was interrupted: {error}") from error
