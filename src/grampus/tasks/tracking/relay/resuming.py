"""Decides which MLflow run a task with checkpoints continues, and what it replaces there.

Rule: if in doubt, start a new run. An extra row does less harm than two trainings in one.
"""

from __future__ import annotations

import hashlib
import json
import os
from collections.abc import Callable, Sequence
from urllib.parse import urlencode

from grampus.domain.tracking.mlflow_address import (
    INTERRUPTED_TAG,
    LEFT_OPEN_TAG,
    REPLACES_FIELD,
    RESUME_KEY_TAG,
)
from grampus.tasks.tracking.mlflow_runs import Fields, MlflowError, own_task, read_pairs
from grampus.tasks.tracking.relay.servers import Servers

#: Values of INTERRUPTED_TAG: the task had been asked to stop, or an exception was on its way.
STOPPED, RAISED = "stopped", "raised"
_NAME_RUNS = (
    "this attempt continues an MLflow run that had finished, and replaces some of its values."
    " If you meant to start another run, give each one a run_name"
)


class StopRequest:
    """Knows whether the task has been asked to stop, and whether its code has found out."""

    def __init__(self) -> None:
        self.is_signaled = False
        self._seen = ""

    def watch(self, folder: str) -> dict[str, str]:
        """Returns the variable that makes `should_stop` leave a mark in a folder."""
        self._seen = os.path.join(folder, "stop-seen")
        return {"GRAMPUS_MLFLOW_STOP_SEEN": self._seen}

    def note_signal(self, *_: object) -> None:
        self.is_signaled = True

    @property
    def has_come(self) -> bool:
        return self.is_signaled or os.path.exists(os.environ.get("GRAMPUS_STOP", ""))

    @property
    def is_seen(self) -> bool:
        """True once `should_stop` has returned True."""
        return os.path.exists(self._seen)


def resume_key(fields: Fields, checkpoints: str) -> str:
    """Returns the key of the run that a request creates, or "" if nobody may continue it."""
    tags = read_pairs(fields.get("tags", ()))
    name = fields.get("run_name") or tags.get("mlflow.runName") or ""
    parent = tags.get("mlflow.parentRunId", "")
    is_trial = parent and not name  # A resumed search continues with another one.
    if is_trial or not checkpoints:
        return ""
    # Workers may mount the checkpoints at different paths.
    parts = [own_task(), os.path.basename(checkpoints), fields.get("experiment_id"), parent, name]
    return hashlib.sha256(json.dumps(parts).encode()).hexdigest()[:32]


def find_runs(servers: Servers, key: str, experiment: str, workflow: str) -> list[Fields]:
    """Returns up to two runs with a key. They are in the workflow's experiment if the task can't
    use the one that it has asked for."""

    def ask(method: str, route: str, fields: Fields) -> Fields:
        try:
            return servers.ask(method, f"/api/2.0/mlflow/{route}", fields)
        except MlflowError as error:
            if error.status not in (403, 404):
                raise
            return {}

    found = (
        ask("GET", f"experiments/get?{urlencode({'experiment_id': experiment})}", {}),
        ask("GET", f"experiments/get-by-name?{urlencode({'experiment_name': workflow})}", {}),
    )
    search = {
        "experiment_ids": sorted({each["experiment"]["experiment_id"] for each in found if each}),
        "filter": f"tags.`{RESUME_KEY_TAG}` = '{key}'",
        "max_results": 2,
    }
    return list(ask("POST", "runs/search", search).get("runs", ()))


def choose_run(runs: Sequence[Fields]) -> Fields | None:
    """Returns which of the runs with one key to continue. Several can't be told apart."""
    if len(runs) != 1:
        return None
    (run,) = runs
    tags = read_pairs(run["data"].get("tags", ()))
    if run["info"]["status"] != "FINISHED" or tags.get(LEFT_OPEN_TAG):
        return run
    has_curve = any(_step(point) for point in run["data"].get("metrics", ()))
    return run if has_curve and tags.get(INTERRUPTED_TAG) else None


class EarlierValues:
    """What earlier attempts have logged to a run."""

    def __init__(self, run: Fields, warn: Callable[[str], None]) -> None:
        data = run.get("data", {})
        self._warn = warn
        self._last_points = {point["key"]: point for point in data.get("metrics", ())}
        self._was_stopped = read_pairs(data.get("tags", ())).get(INTERRUPTED_TAG) == STOPPED
        #: The curves that this attempt has yet to continue.
        self._curves = set(self._last_points)
        self._params = read_pairs(data.get("params", ()))
        self._has_changed_params = self._has_advanced = False

    def check_progress(self) -> None:
        """Call it last. With other params and no further step, it was probably another training."""
        if self._was_stopped and self._has_changed_params and not self._has_advanced:
            self._warn(_NAME_RUNS)

    def is_repeat(self, point: Fields) -> bool:
        """Returns True for an old point that `log_model` sends again, to link it to a model."""
        last = self._last_points.get(point["key"])
        if last is None or not point.get("model_id"):
            return False
        return int(point.get("timestamp", 0)) <= int(last["timestamp"])

    def mark(self, batch: Fields) -> Fields:
        """Returns the batch with REPLACES_FIELD wherever it takes over a name."""
        for name, value in read_pairs(batch.get("params", ())).items():
            self._has_changed_params |= self._params.get(name, value) != value
        return batch | {
            "metrics": [self._mark_point(point) for point in batch.get("metrics", ())],
            "params": [
                param | {REPLACES_FIELD: True} if param["key"] in self._params else param
                for param in batch.get("params", ())
            ],
        }

    def _mark_point(self, point: Fields) -> Fields:
        name, step = point["key"], _step(point)
        self._has_advanced |= step > _step(self._last_points.get(name, point))
        if name not in self._curves or self.is_repeat(point):
            return point
        if step:  # A value without a step doesn't say where the curve continues.
            self._curves.discard(name)
            # Going back a little, to the last checkpoint, is normal.
            if self._was_stopped and 2 * step <= _step(self._last_points[name]):
                self._warn(_NAME_RUNS)
        return point | {REPLACES_FIELD: True}


def _step(point: Fields) -> int:
    return int(point.get("step", 0))
