"""Gives the attempts of a local run their metrics file, their MLflow server, and their `files`."""

from __future__ import annotations

import os
import sys
import tempfile
import threading
import zipfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

from grampus.domain.run import OUTPUT_NOT_KEPT
from grampus.domain.tracking.metric_lines import Point, join_attempts
from grampus.domain.workflow import Task
from grampus.tasks.failure import TaskFailure
from grampus.tasks.tracking import metric_writer, mlflow_launch
from grampus.tasks.tracking.file_archive import LeftOut, Source, describe, pack


class LocalTracking:
    """The metrics and files of one run. Its folder is removed at the end of `with`."""

    def __init__(self, metrics: dict[str, dict[str, list[Point]]]) -> None:
        """`metrics` gets the curves of each task."""
        self._metrics = metrics
        self._temporary = tempfile.TemporaryDirectory(prefix="grampus-run-")
        self._folder = Path(self._temporary.name)

    def __enter__(self) -> LocalTracking:
        return self

    def __exit__(self, *error: object) -> None:
        self._temporary.cleanup()

    def files_of(self, name: str) -> str:
        """Returns `tasks.NAME.files`."""
        folder = self._folder / "files" / name.replace(".", "/")
        folder.mkdir(parents=True, exist_ok=True)
        return str(folder)

    @contextmanager
    def attempt(self, task: Task, name: str, number: int, cwd: Path) -> Iterator[dict[str, str]]:
        """Yields the variables of an attempt that runs in `cwd`, and then keeps what it left."""
        path = self._folder / "metrics"
        variables = {metric_writer.VARIABLE: str(path)}
        sources = [Source(str(cwd), task.files, withholds_credentials=True)]
        lost: list[LeftOut] = []
        with ExitStack() as stack:
            if task.mlflow:
                own = stack.enter_context(tempfile.TemporaryDirectory(dir=self._folder))
                sources.append(mlflow_launch.artifact_source(own))
            stack.callback(self._read_metrics, path, name, number)
            if task.files or task.mlflow:
                stack.callback(lambda: lost.extend(self._keep_files(name, sources)))
            if task.mlflow:
                variables |= stack.enter_context(_mlflow_server(str(path), own))
            yield variables
        if lost:
            raise TaskFailure(f"could not keep {describe(lost)}", (OUTPUT_NOT_KEPT,))

    def _read_metrics(self, path: Path, name: str, number: int) -> None:
        metric_writer.flush(str(path))
        with suppress(FileNotFoundError):
            lines = path.read_bytes().splitlines()
            path.unlink()
            self._metrics[name] = join_attempts({number: lines}, self._metrics.get(name))

    def _keep_files(self, name: str, sources: list[Source]) -> list[LeftOut]:
        """Returns the files that would fail the task on a worker."""
        with tempfile.TemporaryFile(dir=self._folder) as file:
            left_out = pack(sources, file).left_out
            with zipfile.ZipFile(file) as archive:
                archive.extractall(self.files_of(name))
        for line in describe(left_out).splitlines():
            print(f"{name}: not kept: {line}", file=sys.stderr)
        return [each for each in left_out if each.kind == "lost"]


@contextmanager
def _mlflow_server(metrics: str, folder: str) -> Iterator[dict[str, str]]:
    from grampus.tasks.tracking.mlflow_server import MlflowServer

    with MlflowServer(metrics, mlflow_launch.artifact_folder(folder)) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield server.variables()
        finally:
            server.shutdown()
            server.routes.flush()


@contextmanager
def ending_mlflow_runs(task: Task) -> Iterator[None]:
    """Ends the MLflow runs that a function leaves open, as the end of its process would."""
    try:
        yield
    finally:
        mlflow: Any = sys.modules.get("mlflow") if task.mlflow else None
        if mlflow is not None and mlflow.get_tracking_uri() == os.environ["MLFLOW_TRACKING_URI"]:
            while mlflow.active_run() is not None:
                mlflow.end_run()
