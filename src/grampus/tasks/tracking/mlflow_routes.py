"""The part of MLflow's REST API that logs, for an attempt without the cluster's MLflow.

Metrics, params and tags go to the metrics stream. The name of each run but the first becomes a
prefix of its names, and a subfolder for its artifacts. The client can read back what this attempt
has logged, and resume a run of an earlier attempt. Everything else is not found.
"""

from __future__ import annotations

import json
import os
import re
import threading
import time
from collections.abc import Callable
from pathlib import Path

from grampus.domain.tracking.metric_lines import MAX_NAME_LENGTH, MAX_NAMES
from grampus.tasks.tracking.metric_writer import MetricWriter, may_resume
from grampus.tasks.tracking.mlflow_models import LoggedModels
from grampus.tasks.tracking.mlflow_runs import (
    Fields,
    History,
    MetricPoint,
    MlflowError,
    Run,
    RunOrigin,
    as_pairs,
    experiment_id,
    not_found,
    own_task,
    read_pairs,
    unused_name,
)

#: Maximum number of runs that are remembered. The oldest ones are forgotten.
_MAX_RUNS = 10_000
#: Maximum number of points that can be read back, in all and through one model.
_MAX_POINTS, _MAX_MODEL_POINTS = 1_000_000, 10_000
_MAX_PREFIXED = MAX_NAMES - 30
_PATH = re.compile(r"/api/2\.0/mlflow/(?:(logged-models)/(m-[0-9a-f]{32}))?(.*)")
_PARENT, _NAME = "mlflow.parentRunId", "mlflow.runName"
_DESCRIPTION, _MODEL_HISTORY = "mlflow.note.content", "mlflow.log-model.history"


class MlflowRoutes:
    """Any thread may use it."""

    def __init__(self, writer: MetricWriter, artifacts: str) -> None:
        self._writer = writer
        self._artifacts = Path(artifacts)
        self._runs: dict[str, Run] = {}
        self._models = LoggedModels(self._artifacts.parent)
        #: Name and tags, by ID.
        self._experiments: dict[str, tuple[str, dict[str, str]]] = {"0": ("Default", {})}
        self._points = 0
        #: The names in the stream that belong to other runs than the first.
        self._prefixed: set[str] = set()
        self._is_resumed = may_resume()
        self._lock = threading.Lock()
        self._routes: dict[str, Callable[[Fields], Fields]] = {
            "GET experiments/get": self._get_experiment,
            "GET experiments/get-by-name": self._get_experiment,
            "POST experiments/create": self._create_experiment,
            "POST experiments/set-experiment-tag": self._tag_experiment,
            "POST runs/create": self._create_run,
            "GET runs/get": lambda fields: self._run(fields).answer(),
            "POST runs/update": self._update_run,
            "POST runs/log-batch": self._log,
            "POST runs/log-metric": lambda fields: self._log(fields | {"metrics": [fields]}),
            "POST runs/log-parameter": lambda fields: self._log(fields | {"params": [fields]}),
            "POST runs/set-tag": lambda fields: self._log(fields | {"tags": [fields]}),
            "GET metrics/get-history": self._get_history,
            "POST runs/delete-tag": self._delete_tag,
            "POST runs/log-inputs": self._log_inputs,
            "POST runs/log-model": self._log_model_history,
            "POST runs/outputs": self._log_outputs,
            "POST logged-models": self._create_model,
            "GET logged-models/ID": lambda fields: self._models.get(fields["model_id"]).answer(),
            "PATCH logged-models/ID": self._models.finalize,
            "PATCH logged-models/ID/tags": self._describe_model,
            "POST logged-models/ID/params": self._describe_model,
        }

    def answer(self, method: str, path: str, fields: Fields) -> Fields:
        """Returns the answer to a request. Raises MlflowError."""
        match = _PATH.fullmatch(path)
        name = "" if match is None else (f"{match[1]}/ID" if match[1] else "") + match[3]
        route = self._routes.get(f"{method} {name}")
        if match is None or route is None:
            if method == "POST" and path.endswith("/traces"):  # The client swallows this error.
                self._writer.warn("MLflow's traces are not recorded")
            raise MlflowError(
                501,
                "NOT_IMPLEMENTED",
                f"In `local()`, and without MLflow on its servers, Grampus has no {method}"
                f" {path[:100]}. Run this on a cluster with the `mlflow` extra, or use"
                " `grampus run metrics` and `models.add`",
            )
        try:
            with self._lock:
                return route(fields | {"model_id": match[2]} if match[2] else fields)
        except (KeyError, TypeError, ValueError, AttributeError, OverflowError) as error:
            raise MlflowError(400, "INVALID_PARAMETER_VALUE", f"bad request: {error!r}") from None
        except OSError as error:
            raise MlflowError(400, "BAD_REQUEST", f"the model can't be stored: {error}") from None

    def flush(self) -> None:
        self._writer.flush()

    def _get_experiment(self, fields: Fields) -> Fields:
        asked = fields.get("experiment_name")
        id = fields["experiment_id"] if asked is None else experiment_id(asked)
        if id == os.environ.get("MLFLOW_EXPERIMENT_ID"):  # The task declares it.
            self._experiments.setdefault(id, (id, {}))
        if id not in self._experiments:
            text = f"this task has no experiment {asked or id}: call mlflow.set_experiment(NAME)"
            raise MlflowError(404, "RESOURCE_DOES_NOT_EXIST", text)
        name, tags = self._experiments[id]
        experiment = {
            "experiment_id": id,
            "name": name,
            "artifact_location": self._artifacts.as_uri(),
            "lifecycle_stage": "active",
            "tags": as_pairs(tags),
        }
        return {"experiment": experiment}

    def _create_experiment(self, fields: Fields) -> Fields:
        id = experiment_id(fields["name"])
        self._experiments.setdefault(id, (fields["name"], {}))
        for tag in fields.get("tags", ()):
            self._tag_experiment(tag | {"experiment_id": id})
        return {"experiment_id": id}

    def _tag_experiment(self, fields: Fields) -> Fields:
        tags = read_pairs([fields])
        if experiment := self._experiments.get(fields["experiment_id"]):
            experiment[1].update(tags)
        self._record("tags", "experiment/", tags)
        return {}

    def _name_and_prefix(self, fields: Fields) -> tuple[str, str]:
        tags = read_pairs(fields.get("tags", ()))
        name, prefix = str(fields.get("run_name") or tags.get(_NAME) or ""), ""
        if _PARENT in tags or self._runs:
            parent = self._find_run(tags[_PARENT]) if _PARENT in tags else None
            above = "" if parent is None else parent.prefix
            prefix = self._new_prefix(above, name, is_nested=_PARENT in tags)
        return name, prefix

    def _create_run(self, fields: Fields) -> Fields:
        name, prefix = self._name_and_prefix(fields)
        id = RunOrigin(own_task(), str(fields.get("experiment_id", "0")), prefix).new_id()
        run = self._add_run(id, fields, name, prefix)
        self._log({"run_id": id, "tags": fields.get("tags", ())})
        return run.answer()

    def _new_prefix(self, above: str, name: str, is_nested: bool) -> str:
        """Numbers start again in each attempt, so a resumed task adds its attempt to them."""
        taken = {run.prefix for run in self._runs.values()}
        default = f"attempt-{os.environ['GRAMPUS_ATTEMPT']}-run" if self._is_resumed else "run"
        own = unused_name(name or default, lambda new: f"{above}{new}/" in taken)
        is_repeated = bool(name) and own != unused_name(name, lambda _: False)
        if self._is_resumed and (is_repeated or not is_nested):
            self._writer.warn(
                "MLflow runs of this attempt may replace the metrics and artifacts of earlier"
                " attempts: nest them in one run, and don't repeat a run_name"
            )
        return f"{above}{own}/"

    def _add_run(self, id: str, fields: Fields, name: str = "", prefix: str = "") -> Run:
        name = name or os.environ.get("GRAMPUS_TASK", "run")
        info = {
            "run_id": id,
            "run_uuid": id,
            "run_name": name,
            "experiment_id": fields.get("experiment_id", "0"),
            "user_id": fields.get("user_id", ""),
            "status": "RUNNING",
            "start_time": fields.get("start_time", time.time_ns() // 1_000_000),
            "artifact_uri": (self._artifacts / prefix).as_uri(),
            "lifecycle_stage": "active",
        }
        if len(self._runs) >= _MAX_RUNS:
            del self._runs[next(iter(self._runs))]
        run = self._runs[id] = Run(info, prefix, tags={_NAME: name})
        return run

    def _find_run(self, id: str) -> Run | None:
        """Returns a run of this task, and resumes it if an earlier attempt has started it."""
        if id in self._runs:
            return self._runs[id]
        origin = RunOrigin.of(id)
        if origin is None and not self._runs and may_resume():
            # The checkpoint may be from a release whose IDs don't name their task.
            origin = RunOrigin(own_task(), next(reversed(self._experiments)), "")
        if origin is None or origin.task != own_task():
            return None
        self._writer.warn(
            "an MLflow run was resumed. MLflow's client reads back only what this attempt logs,"
            " without the metrics, params, tags and artifacts of earlier attempts"
        )
        return self._add_run(id, {"experiment_id": origin.experiment}, prefix=origin.prefix)

    def _run(self, fields: Fields) -> Run:
        if (run := self._find_run(_run_id(fields))) is None:
            raise not_found(f"Run {_run_id(fields)[:64]}")
        return run

    def _run_to_write(self, fields: Fields) -> Run:
        """Returns a run, or a stand-in for that of another task, which can't be read back."""
        if (run := self._find_run(_run_id(fields))) is None:
            self._writer.warn(
                "what was logged to another task's MLflow run is recorded for this task"
            )
        return run or Run({"run_id": _run_id(fields)})

    def _update_run(self, fields: Fields) -> Fields:
        run = self._run_to_write(fields)
        run.info |= {
            key: fields[key] for key in ("status", "end_time", "run_name") if fields.get(key)
        }
        if name := fields.get("run_name"):
            run.tags[_NAME] = name
        self.flush()
        return {"run_info": dict(run.info)}

    def _log(self, fields: Fields) -> Fields:
        metrics = [(each, _point_of(each)) for each in fields.get("metrics", ())]
        params, tags = read_pairs(fields.get("params", ())), read_pairs(fields.get("tags", ()))
        run = self._run_to_write(fields)
        for key, text in params.items():
            if run.params.get(key, text) != text:
                why = f"Changing param values is not allowed: {key!r} was logged with another value"
                raise MlflowError(400, "INVALID_PARAMETER_VALUE", why)
        self._log_metrics(run, metrics)
        run.params |= params
        run.tags |= tags
        if _NAME in tags:
            run.info["run_name"] = tags[_NAME]
        self._record("params", run.prefix, params)
        self._record("tags", run.prefix, tags)
        return {}

    def _log_metrics(self, run: Run, metrics: list[tuple[Fields, MetricPoint]]) -> None:
        lines: list[tuple[dict[str, float], int, int]] = []
        for metric, point in metrics:
            key = str(metric["key"])
            history = run.metrics.setdefault(key, History(point))
            if metric.get("model_id"):
                self._link_metric(run, metric, point)
                if history.was_read(point):
                    continue  # `log_model` sends the run's metrics again, to link them.
            self._points += 1
            history.add(point, has_room=self._points <= _MAX_POINTS)
            name = run.prefix + key
            if len(name) > MAX_NAME_LENGTH:
                self._writer.warn(f"names of metrics were cut to {MAX_NAME_LENGTH} characters")
            name = f"{name}_" if name in ("step", "at") else name[:MAX_NAME_LENGTH]
            if run.prefix and not self._has_room_for(name):
                continue
            if not lines or lines[-1][1:] != point[:2] or name in lines[-1][0]:
                lines.append(({}, point.step, point.at))
            lines[-1][0][name] = point.value
        for values, step, at in lines:
            self._writer.add(values, step, at or None)

    def _has_room_for(self, name: str) -> bool:
        """Leaves some of the stream's names to the first run, which often logs its result last."""
        if name not in self._prefixed and len(self._prefixed) >= self._most_prefixed():
            self._note_crowded()
            return False
        self._prefixed.add(name)
        return True

    def _most_prefixed(self) -> int:
        return _MAX_PREFIXED

    def _note_crowded(self) -> None:
        self._writer.warn(
            f"the task records only {_MAX_PREFIXED:,} metrics of its nested MLflow runs."
            " With MLflow on the servers, `grampus experiment runs` shows them all"
        )

    def _link_metric(self, run: Run, metric: Fields, point: MetricPoint) -> None:
        if (model := self._models.by_id.get(metric["model_id"])) is None:
            return
        if len(model.metrics) >= _MAX_MODEL_POINTS:
            del model.metrics[next(iter(model.metrics))]
            self._writer.warn(f"an MLflow model lists only its last {_MAX_MODEL_POINTS:,} points")
        linked = metric | point.answer(metric["key"]) | {"run_id": run.info["run_id"]}
        model.metrics[metric["key"], point.step, metric.get("dataset_digest")] = linked

    def _record(self, kind: str, prefix: str, given: dict[str, str]) -> None:
        # MLflow's own tags are long, and say what the run of Grampus says, too.
        own = {
            prefix + key: text
            for key, text in given.items()
            if kind == "params" or key == _DESCRIPTION or not key.startswith("mlflow.")
        }
        self._writer.add_fields(kind, own)

    def _get_history(self, fields: Fields) -> Fields:
        key = fields["metric_key"]
        if (history := self._run(fields).metrics.get(key)) is None:
            return {"metrics": []}
        if not history.is_complete:  # An error would make `log_model` fail, which reads it.
            self._writer.warn(f"MLflow's client read back only the first {_MAX_POINTS:,} points")
        start = int(fields.get("page_token") or 0)
        end = start + int(fields.get("max_results") or len(history))
        page = [point.answer(key) for point in history.read(slice(start, end))]
        return {"metrics": page, "next_page_token": str(end) if end < len(history) else ""}

    def _delete_tag(self, fields: Fields) -> Fields:
        run = self._run_to_write(fields)
        run.tags.pop(fields["key"], None)
        self._writer.add_fields("tags", {run.prefix + fields["key"]: None})
        return {}

    def _log_inputs(self, fields: Fields) -> Fields:
        run = self._run_to_write(fields)
        for each in fields.get("datasets", ()):
            name = f"{each['dataset']['name']}/{each['dataset']['digest']}"
            if name not in run.datasets:
                run.datasets[name] = each
                self._record("tags", f"{run.prefix}dataset/", {name: json.dumps(each)})
        run.model_inputs |= {each["model_id"]: each for each in fields.get("models", ())}
        return {}

    def _log_outputs(self, fields: Fields) -> Fields:
        outputs = {each["model_id"]: each for each in fields.get("models", ())}
        self._run_to_write(fields).model_outputs |= outputs
        return {}

    def _log_model_history(self, fields: Fields) -> Fields:
        """Lists a model of MLflow 2 in a tag. Its file `MLmodel` has the same content."""
        tags = self._run_to_write(fields).tags
        earlier = json.loads(tags.get(_MODEL_HISTORY, "[]"))
        tags[_MODEL_HISTORY] = json.dumps([*earlier, json.loads(fields["model_json"])])
        return {}

    def _create_model(self, fields: Fields) -> Fields:
        source = self._runs.get(fields.get("source_run_id", ""))
        model = self._models.create(fields, self._artifacts / (source.prefix if source else ""))
        return self._describe_model(fields | {"model_id": model.info["model_id"]})

    def _describe_model(self, fields: Fields) -> Fields:
        model = self._models.get(fields["model_id"])
        params, tags = read_pairs(fields.get("params", ())), read_pairs(fields.get("tags", ()))
        model.params |= params
        model.tags |= tags
        run = self._runs.get(model.info["source_run_id"]) or Run({})
        prefix = f"{run.prefix}{model.info['name']}/"
        # The client copies all params of the run to its models.
        self._record("params", prefix, {k: v for k, v in params.items() if run.params.get(k) != v})
        self._record("tags", prefix, tags)
        return model.answer()


def _run_id(fields: Fields) -> str:
    return str(fields.get("run_id") or fields["run_uuid"])


def _point_of(metric: Fields) -> MetricPoint:
    step, at = int(metric.get("step", 0)), int(metric.get("timestamp", 0))
    if max(abs(step), abs(at)) >= 2**63:
        raise OverflowError("the step or the timestamp is too large")
    return MetricPoint(step, at, float(metric["value"]))
