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
    ATTEMPT_TAG,
    INTERRUPTED_TAG,
    LEFT_OPEN_TAG,
    REPLACES_FIELD,
    RESUME_KEY_TAG,
)
from grampus.tasks.tracking.mlflow_runs import Fields, MlflowError, as_pairs, own_task, read_pairs
from grampus.tasks.tracking.relay.servers import Servers

#: Values of INTERRUPTED_TAG: the task had been asked to stop, or an exception was on its way.
STOPPED, RAISED = "stopped", "raised"
#: In a request that creates a run: the line of code that it comes from.
CALLER_FIELD = "grampus_caller"
#: Begins the tag that keeps the value of a param that was replaced.
_EARLIER_TAG, _MAX_TAG = "grampus.earlier.", 250
_DIGEST_LENGTH, _MAX_CANDIDATES = 16, 20
_NAME_RUNS = (
    "this attempt continues the MLflow run of an earlier one, and replaces the values that it logs"
    " again, but it looks like another training. If it is, give each run its own run_name"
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
    """Returns the key of the run that a request creates, or "" if nobody may continue it. It
    ends with the run's name, or else with the line that starts it."""
    tags = read_pairs(fields.get("tags", ()))
    name = fields.get("run_name") or tags.get("mlflow.runName") or ""
    parent = tags.get("mlflow.parentRunId", "")
    is_trial = parent and not name  # A resumed search continues with another one.
    if is_trial or not checkpoints:
        return ""
    # Workers may mount the checkpoints at different paths.
    parts = [own_task(), os.path.basename(checkpoints), fields.get("experiment_id"), parent]
    parts.append(name if parent else "")  # A search may abandon a trial without a warning.
    return _digest(parts) + _digest([name, "" if name else fields.get(CALLER_FIELD, "")])


def _digest(value: object) -> str:
    return hashlib.sha256(json.dumps(value).encode()).hexdigest()[:_DIGEST_LENGTH]


def find_runs(
    servers: Servers, key: str, experiment: str, workflow: str, *, with_any_ending: bool = False
) -> list[Fields]:
    """Returns the newest runs with a key. They are in the workflow's experiment if the task can't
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
    condition = f"LIKE '{key[:_DIGEST_LENGTH]}%'" if with_any_ending else f"= '{key}'"
    search = {
        "experiment_ids": sorted({each["experiment"]["experiment_id"] for each in found if each}),
        "filter": f"tags.`{RESUME_KEY_TAG}` {condition}",
        "max_results": _MAX_CANDIDATES if with_any_ending else 2,
    }
    return list(ask("POST", "runs/search", search).get("runs", ()))


def choose_run(runs: Sequence[Fields]) -> Fields | None:
    """Returns which of the runs with one key to continue. Several can't be told apart."""
    return runs[0] if len(runs) == 1 and _is_interrupted(runs[0]) else None


def has_unfinished_curve(run: Fields, attempt: str) -> bool:
    """The runs of `attempt` don't count: other members of a gang may be logging to them."""
    is_earlier = read_pairs(run["data"].get("tags", ())).get(ATTEMPT_TAG) != attempt
    return is_earlier and _is_interrupted(run) and _has_curve(run)


def describe_split(run: str) -> str:
    return (
        f"this attempt didn't continue the interrupted MLflow run {run}, so its curves may be split"
        " between two runs. Give each training its own run_name, and use it in every attempt"
    )


def _is_interrupted(run: Fields) -> bool:
    tags = read_pairs(run["data"].get("tags", ()))
    if run["info"]["status"] != "FINISHED" or tags.get(LEFT_OPEN_TAG):
        return True
    return _has_curve(run) and bool(tags.get(INTERRUPTED_TAG))


def _has_curve(run: Fields) -> bool:
    return any(_step(point) for point in run["data"].get("metrics", ()))


class EarlierValues:
    """What earlier attempts have logged to a run."""

    def __init__(
        self,
        run: Fields,
        warn: Callable[[str], None],
        has_checkpoint: bool = True,
        *,
        rewinds: bool = True,
    ) -> None:
        data = run.get("data", {})
        self._warn, self._rewinds = warn, rewinds
        #: Without one, the same training has to start over.
        self._has_checkpoint = has_checkpoint
        self._last_points = {point["key"]: point for point in data.get("metrics", ())}
        self._was_stopped = read_pairs(data.get("tags", ())).get(INTERRUPTED_TAG) == STOPPED
        #: The curves that this attempt has yet to continue.
        self._curves = set(self._last_points)
        self._params = read_pairs(data.get("params", ()))
        #: The names that this attempt has logged.
        self._logged_params: set[str] = set()
        self._logged_metrics: set[str] = set()
        self._has_changed_params = self._has_advanced = False
        #: Whether an old curve has begun again, and whether a new one has begun that early.
        self._has_started_over = self._has_early_curve = False
        self._last_step = max(map(_step, self._last_points.values()), default=0)

    def check_progress(self, *, is_one_of_several: bool = False) -> None:
        """Call it once this attempt is done with the run."""
        if self._has_changed_params and is_one_of_several:
            self._warn(_NAME_RUNS)
        if self._has_advanced or not self._logged_metrics:
            return
        has_other_metrics = self._logged_metrics.isdisjoint(self._last_points)
        has_other_params = bool(self._logged_params) and not self._has_same_params
        if self._was_stopped and has_other_params:
            self._warn(_NAME_RUNS)
        elif has_other_metrics and self._has_early_curve:
            self._check_fresh_start()

    def _check_fresh_start(self) -> None:
        is_repetition = self._has_same_params and not self._was_stopped
        is_successor = self._has_changed_params and self._was_stopped
        if is_successor or (self._has_checkpoint and not is_repetition):
            self._warn(_NAME_RUNS)

    @property
    def _has_same_params(self) -> bool:
        return not (self._has_changed_params or self._logged_params.isdisjoint(self._params))

    def is_repeat(self, point: Fields) -> bool:
        """Returns True for an old point that `log_model` sends again, to link it to a model."""
        last = self._last_points.get(point["key"])
        if last is None or not point.get("model_id"):
            return False
        return int(point.get("timestamp", 0)) <= int(last["timestamp"])

    def mark(self, batch: Fields) -> Fields:
        """Returns the batch with REPLACES_FIELD wherever it takes over a name."""
        params = read_pairs(batch.get("params", ()))
        replaced = {
            (_EARLIER_TAG + name)[:_MAX_TAG]: self._params[name]
            for name, value in params.items()
            if self._params.get(name, value) != value
        }
        self._logged_params.update(params)
        self._has_changed_params |= bool(replaced)
        points = [self._mark_point(point) for point in batch.get("metrics", ())]
        if self._has_started_over:
            self._check_fresh_start()
        return batch | {
            "metrics": points,
            "tags": [*batch.get("tags", ()), *as_pairs(replaced)],
            "params": [
                param | {REPLACES_FIELD: True} if param["key"] in self._params else param
                for param in batch.get("params", ())
            ],
        }

    def _mark_point(self, point: Fields) -> Fields:
        name, step = point["key"], _step(point)
        self._has_advanced |= step > _step(self._last_points.get(name, point))
        if self.is_repeat(point) or not self._rewinds:
            return point
        follows_zero = step == 1 and name in self._logged_metrics
        self._logged_metrics.add(name)
        if name not in self._curves:
            self._has_early_curve |= 0 < 2 * step <= self._last_step
            return point
        if step:  # A value without a step doesn't say where the curve continues.
            self._curves.discard(name)
            # Going back a little, to the last checkpoint, is normal.
            last = _step(self._last_points[name])
            self._has_started_over |= 2 * step <= last or (follows_zero and last == 1)
        return point | {REPLACES_FIELD: True}


def _step(point: Fields) -> int:
    return int(point.get("step", 0))
