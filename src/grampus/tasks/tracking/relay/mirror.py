"""Copies what a task logs to the cluster into the task's own metrics stream and files."""

from __future__ import annotations

from contextlib import suppress
from itertools import islice
from pathlib import Path

from grampus.domain.tracking.metric_lines import MAX_CHARTS
from grampus.domain.tracking.mlflow_address import JOINED_TAG, SWEEP_TAG, read_sweep_tag
from grampus.tasks.tracking.metric_writer import MetricWriter
from grampus.tasks.tracking.mlflow_routes import MlflowRoutes
from grampus.tasks.tracking.mlflow_runs import Fields, MlflowError, read_pairs

#: The tag from which a later attempt learns the prefix of a run's names in the stream.
PREFIX_TAG = "grampus.prefix"
#: Copying only this many params of nested runs leaves room for the first run's own.
_MAX_NESTED_PARAMS = 200
_COPIED = ("runs/update", "runs/delete-tag", "runs/log-inputs", "experiments/set-experiment-tag")


def _logged_params(data: Fields) -> dict[str, str]:
    """Leaves out the params that come from a sweep, which the code may still replace."""
    added = read_sweep_tag(read_pairs(data.get("tags", ())).get(SWEEP_TAG))
    params = read_pairs(data.get("params", ()))
    return {key: value for key, value in params.items() if key not in added}


class Mirror(MlflowRoutes):
    """Uses the cluster's IDs, and gives the client no answers."""

    def __init__(self, writer: MetricWriter, artifacts: str, own_tags: dict[str, str]) -> None:
        """`own_tags` are those of all runs that this task creates."""
        super().__init__(writer, artifacts)
        self._own_tags = own_tags
        self._nested_params: set[str] = set()

    @property
    def is_empty(self) -> bool:
        return not self._runs

    def knows(self, run: str) -> bool:
        return run in self._runs

    def next_prefix(self, fields: Fields) -> str:
        with self._lock:
            return self._name_and_prefix(fields)[1]

    def copy(self, method: str, route: str, fields: Fields, answer: Fields) -> None:
        """Follows a request that the cluster has accepted."""
        if route in ("runs/create", "runs/get"):
            self.adopt(answer["run"], fields)
        elif route == "logged-models":
            self.answer(
                method,
                f"/api/2.0/mlflow/{route}",
                fields | {"model_id": answer["model"]["info"]["model_id"]},
            )
        elif route in _COPIED or route.startswith("logged-models/m-"):
            if "run_id" not in fields or self.knows(fields["run_id"]):
                with suppress(MlflowError):  # It may be the model of another task.
                    self.answer(method, f"/api/2.0/mlflow/{route}", fields)

    def _most_prefixed(self) -> int:
        return MAX_CHARTS - 30

    def _note_crowded(self) -> None:
        """Nothing is lost: each nested run is a row of its experiment."""

    def _record(self, kind: str, prefix: str, given: dict[str, str]) -> None:
        if kind == "params" and prefix:
            room = _MAX_NESTED_PARAMS - len(self._nested_params)
            given = dict(islice(given.items(), room))
            self._nested_params.update(prefix + key for key in given)
        super()._record(kind, prefix, given)

    def adopt(self, run: Fields, fields: Fields) -> None:
        """Begins to copy what is logged to a run, if it belongs to this task."""
        id, data = run["info"]["run_id"], run.get("data", {})
        tags = read_pairs(data.get("tags", ()))
        with self._lock:
            if not self.knows(id) and self._own_tags.items() <= tags.items():
                added = self._add_run(id, {}, prefix=tags.get(PREFIX_TAG, ""))
                added.params = _logged_params(data)
                self._log({"run_id": id, "tags": fields.get("tags", ())})

    def join(self, run: Fields) -> None:
        """Begins to copy what this task logs to the run of another one."""
        info = run["info"]
        with self._lock:
            if not self.knows(info["run_id"]):
                prefix = self._name_and_prefix({"run_name": info.get("run_name")})[1]
                added = self._add_run(info["run_id"], {}, prefix=prefix)
                added.params = _logged_params(run.get("data", {}))
                self._writer.add_fields("tags", {JOINED_TAG + info["run_id"]: prefix})

    def note_read(self, run: str, key: str) -> None:
        """`log_model` reads a run's points and logs them again, which must not double curves."""
        with self._lock:
            if self.knows(run) and (history := self._runs[run].metrics.get(key)):
                history.read(slice(None))

    def file_of(self, artifact: str) -> Path | None:
        """Returns where the task keeps an artifact, such as `7/RUN/artifacts/plot.png`."""
        owner, _, name = artifact.partition("/artifacts/")
        id, folder = owner.rpartition("/")[2], self._artifacts
        with self._lock:
            if id in self._models.by_id:
                folder = self._models.by_id[id].folder
            elif self.knows(id):
                folder /= self._runs[id].prefix
            else:
                return None
        path = folder / name
        return path if path.resolve().is_relative_to(self._artifacts.resolve()) else None
