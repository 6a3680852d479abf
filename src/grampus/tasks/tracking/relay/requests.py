"""Decides how each request of MLflow's client gets to the cluster."""

from __future__ import annotations

import os
import shutil
import sys
import threading
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import IO, Any
from urllib.parse import unquote, urlencode, urlsplit

from grampus.domain.tracking.metric_lines import WITHDRAWN_FIELD
from grampus.domain.tracking.mlflow_address import (
    ARTIFACT_ROUTE,
    ATTEMPT_TAG,
    INTERRUPTED_TAG,
    LEFT_OPEN_TAG,
    RESUME_KEY_TAG,
    RESUMED_TAG,
    attempt_name,
)
from grampus.tasks.masking.credentials import REACH, mask_credentials, mask_credentials_in_text
from grampus.tasks.masking.masks import Masks
from grampus.tasks.reports.run_warnings import append_warning
from grampus.tasks.tracking.metric_writer import MetricWriter, may_resume
from grampus.tasks.tracking.mlflow_routes import MlflowRoutes
from grampus.tasks.tracking.mlflow_runs import (
    Fields,
    MlflowError,
    RunOrigin,
    as_pairs,
    own_task,
    read_pairs,
)
from grampus.tasks.tracking.relay.batch_rules import check_batch
from grampus.tasks.tracking.relay.mirror import PREFIX_TAG, Mirror
from grampus.tasks.tracking.relay.outbox import Outbox
from grampus.tasks.tracking.relay.resuming import (
    CALLER_FIELD,
    RAISED,
    STOPPED,
    EarlierValues,
    StopRequest,
    choose_run,
    describe_split,
    find_runs,
    has_unfinished_curve,
    resume_key,
)
from grampus.tasks.tracking.relay.servers import UNAVAILABLE, Servers

_API = "/api/2.0/mlflow/"
#: The requests that don't wait for a server, and what they are in a batch.
_HELD = {
    "runs/log-batch": "",
    "runs/log-metric": "metrics",
    "runs/log-parameter": "params",
    "runs/set-tag": "tags",
}
#: The requests that choose an experiment to log to.
_CHOOSING = (
    "experiments/get", "experiments/get-by-name", "experiments/create", "runs/create",
    "logged-models",
)  # fmt: skip
_KILLED = "the experiment may lack the last values, because the task was killed"


class Relay:
    """Passes every request on, without secrets. Any thread may use it."""

    def __init__(self, servers: Servers, secrets: Mapping[str, str]) -> None:
        self.servers = servers
        self._masks = Masks(secrets).for_data() if secrets else None

    def answer(self, method: str, target: str, fields: Fields) -> Fields:
        return self.servers.ask(method, target, self._masked(fields))

    def note_left_open(self, run: str) -> None:
        """Called before MLflow's exit hook finishes a run that the code hasn't ended itself."""

    def note_finished(self, run: str, *, is_raising: bool) -> None:
        """Called before the code finishes a run, perhaps in a `finally` after an exception."""

    def upload(self, target: str, file: IO[bytes]) -> None:
        file.seek(0)
        if self._masks and (
            name := self._masks.find_secret(iter(partial(file.read, 1 << 20), b""))
        ):
            raise MlflowError(400, "INVALID_PARAMETER_VALUE", f"the file contains {name}")
        _refuse_credentials(file)
        self.servers.upload(target, file)

    def _masked(self, value: Any) -> Any:
        if isinstance(value, dict):
            return {key: self._masked(each) for key, each in value.items()}
        if isinstance(value, list):
            return [self._masked(each) for each in value]
        if not isinstance(value, str):
            return value
        return mask_credentials_in_text(self._masks.mask_text(value) if self._masks else value)


def _refuse_credentials(file: IO[bytes]) -> None:
    """Viewers can read an artifact while the task's credential is still valid."""
    file.seek(0)
    before = b""
    while piece := file.read(1 << 20):
        if mask_credentials(data := before + piece) != data:
            text = (
                "the file contains a token of Grampus, such as GRAMPUS_API_CREDENTIAL: leave it out"
            )
            raise MlflowError(400, "INVALID_PARAMETER_VALUE", text)
        before = data[-REACH:]


class WorkflowRelay(Relay):
    """Lets a task log even if it may not use the experiment that its code names."""

    def __init__(
        self,
        servers: Servers,
        masks: Masks | None,
        tags: dict[str, str],
        warn: Callable[[str], None],
    ) -> None:
        """`tags` say which task it is."""
        super().__init__(servers, {})
        self._masks, self._tags, self._warn = masks and masks.for_data(), tags, warn
        #: The experiment that stands in for each one that the task may not use, by ID.
        self._stand_ins: dict[str, str] = {}

    def _choose(self, method: str, target: str, route: str, fields: Fields) -> Fields:
        """Uses the workflow's experiment in place of one that the task may not use."""
        id = fields.get("experiment_id", "")
        try:
            return super().answer(method, target, fields)
        except MlflowError as error:
            if error.code == "RESOURCE_ALREADY_EXISTS":
                # Members of a gang or a sweep race between looking for it and creating it.
                return {"experiment_id": self._experiment(fields["name"])["experiment_id"]}
            is_needed = method == "POST" or id in ("0", os.environ.get("MLFLOW_EXPERIMENT_ID"))
            if not (error.status == 403 or (error.status == 404 and is_needed)):
                raise
            own = self._experiment(self._tags["grampus.workflow"])
            if id != "0":
                self._warn(f"MLflow logs to the experiment {own['name']} instead: {error}")
        self._stand_ins[id] = own["experiment_id"]
        chosen = {"experiment_id": own["experiment_id"]}
        if route.startswith("experiments/"):
            return {"experiment": own} if method == "GET" else chosen
        return super().answer(method, target, fields | chosen)

    def _experiment(self, name: str) -> Fields:
        """Returns an experiment, which it creates if necessary."""
        try:
            self.servers.ask("POST", f"{_API}experiments/create", {"name": name})
        except MlflowError as error:
            if error.code != "RESOURCE_ALREADY_EXISTS":
                raise
        target = f"{_API}experiments/get-by-name?{urlencode({'experiment_name': name})}"
        return dict(self.servers.ask("GET", target, {})["experiment"])


class DirectRelay(WorkflowRelay):
    """For a task without `mlflow`. It keeps nothing, so each call waits for the cluster."""

    def answer(self, method: str, target: str, fields: Fields) -> Fields:
        route = urlsplit(target).path.removeprefix(_API)
        if route == "experiments/create":
            fields.pop("artifact_location", None)  # The cluster keeps artifacts.
        elif route in ("runs/create", "logged-models"):
            fields.pop(CALLER_FIELD, None)
            fields["tags"] = _with_own(fields, self._tags)
        if route in _CHOOSING:
            return self._choose(method, target, route, fields)
        return super().answer(method, target, fields)


class TaskRelay(WorkflowRelay):
    """Also logs in the background, and keeps a copy with the task. What a task can do on a cluster
    without MLflow gives at most a warning here."""

    def __init__(
        self, servers: Servers, secrets: Mapping[str, str], metrics: str, artifacts: str
    ) -> None:
        self._writer = writer = MetricWriter(metrics)
        tags = {
            f"grampus.{name}": os.environ[f"GRAMPUS_{name.upper()}"]
            for name in ("run", "task", "workflow")
        }
        super().__init__(servers, Masks(secrets) if secrets else None, tags, writer.warn)
        self._mirror = Mirror(writer, artifacts, self._tags)
        self.outbox = Outbox(servers, writer.warn)
        #: Takes over if the task resumes a run that began without the cluster's MLflow.
        self._local, self._is_local = MlflowRoutes(writer, artifacts), False
        self._creating = threading.Lock()
        self._attempt = {ATTEMPT_TAG: os.environ["GRAMPUS_ATTEMPT"]}
        self._name = attempt_name(
            os.environ["GRAMPUS_RUN"], os.environ["GRAMPUS_TASK"], int(self._attempt[ATTEMPT_TAG])
        )
        #: For each run that this attempt has started or resumed: what its tag calls the attempt.
        self._taken: dict[str, str] = {}
        self._has_held = False
        self._checkpoints = os.environ.get("GRAMPUS_CHECKPOINTS", "")
        #: By the ID of a run that may be resumed from those checkpoints.
        self._earlier: dict[str, EarlierValues] = {}
        #: The IDs of the runs that this attempt continues, by their keys.
        self._continued: dict[str, str] = {}
        #: For each new run of this attempt, by its key: the interrupted runs that it passed over.
        self._candidates: dict[str, list[str]] = {}
        self._has_checkpoint = may_resume()
        self.stop = StopRequest()
        #: The runs that have ended after the notice, but before `should_stop` reported it.
        self._ended_unaware: list[str] = []

    def answer(self, method: str, target: str, fields: Fields) -> Fields:
        path = urlsplit(target).path
        route, run = path.removeprefix(_API), str(fields.get("run_id") or fields.get("run_uuid"))
        if self._is_local or ((origin := RunOrigin.of(run)) and origin.task == own_task()):
            return self._answer_locally(method, path, fields)
        if route in _HELD and self._mirror.knows(run):
            item = {
                key: value for key, value in fields.items() if key not in ("run_id", "run_uuid")
            }
            self._log(run, {_HELD[route]: [item]} if _HELD[route] else item)
            return {}
        if route == "runs/update" and self._mirror.knows(run):
            self._take_over(run)
            if run in self._earlier and fields.get("status") == "FINISHED":
                self._earlier[run].check_progress()
        elif route == "runs/update" and fields.get("status") == "RUNNING":
            self._join(run)
        self.outbox.flush()
        try:
            return self._pass_on(method, target, route, fields)
        except MlflowError as error:
            if (
                error.status == 404
                and route == "runs/get"
                and self._mirror.is_empty
                and may_resume()
            ):
                return self._answer_locally(method, path, fields)
            if error.status == 501 and path.endswith("/traces"):  # The client swallows this error.
                self._writer.warn("MLflow's traces are not recorded")
            if error.status in (403, 404) and route in _HELD:
                return self._mirror.answer(method, path, fields)  # It warns.
            raise

    def note_left_open(self, run: str) -> None:
        """If the attempt doesn't succeed, the cluster corrects the status of such a run."""
        if self._mirror.knows(run) and not self._is_local:
            self._take_over(run)
            self.outbox.add(run, {"tags": as_pairs({LEFT_OPEN_TAG: self._taken[run]})})

    def note_finished(self, run: str, *, is_raising: bool) -> None:
        may_go_on = self._checkpoints and self._mirror.knows(run) and not self._is_local
        if may_go_on and (is_raising or self.stop.has_come):
            why = RAISED if is_raising else STOPPED
            self.outbox.add(run, {"tags": as_pairs({INTERRUPTED_TAG: why})})
            if not (is_raising or self.stop.is_signaled or self.stop.is_seen):
                self._ended_unaware.append(run)

    def _log(self, run: str, batch: Fields) -> None:
        check_batch(batch)
        self.outbox.make_room()
        earlier, points = self._earlier.get(run), batch.get("metrics", ())
        new = [point for point in points if not (earlier and earlier.is_repeat(point))]
        self._mirror.answer(
            "POST", f"{_API}runs/log-batch", batch | {"run_id": run, "metrics": new}
        )
        self._take_over(run)
        self._hold(run, self._masked(earlier.mark(batch) if earlier else batch))

    def _hold(self, run: str, batch: Fields) -> None:
        """A killed process can't warn, so this warns in advance, and `close` takes it back."""
        if not self._has_held:
            self._has_held = True
            with suppress(OSError):
                append_warning(self._writer.path, _KILLED)
        self.outbox.add(run, batch)

    def _take_over(self, run: str) -> None:
        """Keeps a resumed run from being ended with the attempt that has started it."""
        if run not in self._taken:
            self._taken[run] = self._name
            self.outbox.add(run, {"tags": as_pairs(self._attempt | {RESUMED_TAG: self._name})})

    def _join(self, run: str) -> None:
        """Makes this attempt answer for the run of another task, which it resumes."""
        tag = {"run_id": run, "key": RESUMED_TAG, "value": self._name}
        try:
            found = self.servers.ask("GET", f"{_API}runs/get?{urlencode({'run_id': run})}", {})
            self.servers.ask("POST", f"{_API}runs/set-tag", tag)
        except MlflowError as error:
            if error.status == UNAVAILABLE:
                raise
            return  # The cluster refuses the client's own request too.
        with self._creating:
            self._taken[run] = self._name
            self._mirror.join(found["run"])

    def _answer_locally(self, method: str, path: str, fields: Fields) -> Fields:
        if self._is_local:
            return self._local.answer(method, path, fields)
        answer = self._local.answer(method, path, fields)
        self._is_local = True
        self._writer.warn(
            "the cluster doesn't know the resumed MLflow run, so it stays within this task"
        )
        return answer

    def _pass_on(self, method: str, target: str, route: str, fields: Fields) -> Fields:
        if "experiment_ids" in fields:
            fields["experiment_ids"] = [
                self._stand_ins.get(id, id) for id in fields["experiment_ids"]
            ]
        if route == "experiments/create":
            fields.pop("artifact_location", None)  # The cluster keeps artifacts.
        if route == "runs/create":
            return self._create_run(target, fields)
        if route == "logged-models":  # Its run may be that of another task.
            tags = _with_own(fields, self._tags | self._attempt)
            answer = self._choose(method, target, route, fields | {"tags": tags})
        elif route in _CHOOSING:
            answer = self._choose(method, target, route, fields)
        else:
            answer = super().answer(method, target, fields)
        if route == "metrics/get-history":
            self._mirror.note_read(fields.get("run_id", ""), fields["metric_key"])
        if route == "runs/get" and self._checkpoints:
            self._inherit(answer["run"], {}, rewinds=False)
        self._mirror.copy(method, route, fields, answer)
        return answer

    def _create_run(self, target: str, fields: Fields) -> Fields:
        with self._creating:  # Two runs must not get the same prefix.
            key = resume_key(fields, self._checkpoints)
            fields.pop(CALLER_FIELD, None)
            if earlier := self._earlier.get(self._continued.get(key, "")):
                earlier.check_progress(is_one_of_several=True)
            if key and (run := self._find_interrupted(key, fields.get("experiment_id", "0"))):
                self._continued[key] = run["info"]["run_id"]
                return self._continue(run, fields)
            prefix = self._mirror.next_prefix(fields)
            own = self._tags | self._attempt | ({PREFIX_TAG: prefix} if prefix else {})
            tags = _with_own(fields, own | ({RESUME_KEY_TAG: key} if key else {}))
            answer = self._choose("POST", target, "runs/create", fields | {"tags": tags})
            self._mirror.copy("POST", "runs/create", fields, answer)
            self._taken[answer["run"]["info"]["run_id"]] = self._attempt[ATTEMPT_TAG]
        return answer

    def _find_interrupted(self, key: str, experiment: str) -> Fields | None:
        """Returns the run of an earlier attempt that takes the place of a new one."""
        if (attempt := self._attempt[ATTEMPT_TAG]) == "1":
            return None
        find = partial(find_runs, self.servers, key, experiment, self._tags["grampus.workflow"])
        run = choose_run(find())
        if self._has_checkpoint and run is None and key not in self._candidates:
            self._candidates[key] = [
                each["info"]["run_id"]
                for each in find(with_any_ending=True)
                if has_unfinished_curve(each, attempt)
            ]
        return None if run is None or run["info"]["run_id"] in self._taken else run

    def _continue(self, run: Fields, fields: Fields) -> Fields:
        id, old_tags = run["info"]["run_id"], read_pairs(run["data"]["tags"])
        with suppress(OSError):
            print(f"grampus: continuing the MLflow run {id} of an earlier attempt", file=sys.stderr)
        self._inherit(run, fields, rewinds=True)
        cleared = {name: "" for name in (INTERRUPTED_TAG, LEFT_OPEN_TAG) if name in old_tags}
        # MLflow's own tags say who has started the run, and from which code.
        given = [
            tag
            for tag in fields.get("tags", ())
            if not tag["key"].startswith(("mlflow.", "grampus."))
        ]
        self.outbox.add(id, {"tags": self._masked(given) + as_pairs(cleared)})
        self._take_over(id)
        self.outbox.flush()
        self.servers.ask("POST", f"{_API}runs/update", {"run_id": id, "status": "RUNNING"})
        return self.servers.ask("GET", f"{_API}runs/get?{urlencode({'run_id': id})}", {})

    def _inherit(self, run: Fields, fields: Fields, *, rewinds: bool) -> None:
        """Lets this attempt replace the params that earlier ones have logged to a run of this
        task. A run that the user's code resumes by its ID keeps all its points, as in MLflow."""
        id = run["info"]["run_id"]
        if not self._mirror.knows(id):
            # Params such as the path of the checkpoint differ between attempts.
            self._mirror.adopt(run | {"data": run.get("data", {}) | {"params": []}}, fields)
            if self._mirror.knows(id):
                self._earlier[id] = EarlierValues(
                    run, self._writer.warn, self._has_checkpoint, rewinds=rewinds
                )

    def upload(self, target: str, file: IO[bytes]) -> None:
        if (path := self._mirror.file_of(unquote(target.removeprefix(ARTIFACT_ROUTE)))) is None:
            super().upload(target, file)
            return
        path.parent.mkdir(parents=True, exist_ok=True)
        file.seek(0)
        with path.open("wb") as copy:
            shutil.copyfileobj(file, copy)
        try:
            super().upload(target, file)
        except MlflowError as error:
            if error.status == UNAVAILABLE:
                raise
            self._writer.warn(f"the experiment lacks the artifact {path.name}: {error}")

    def close(self) -> None:
        if self.stop.is_seen:  # Otherwise, the code may watch for the notice in some other way.
            for run in self._ended_unaware:
                self.outbox.add(run, {"tags": as_pairs({INTERRUPTED_TAG: ""})})
        for earlier in self._earlier.values():
            earlier.check_progress()
        if left := {id for runs in self._candidates.values() for id in runs} - self._taken.keys():
            self._writer.warn(describe_split(min(left)))
        self._writer.flush()
        try:
            self.outbox.flush()
        except MlflowError as error:
            self._writer.warn(
                f"the experiment lacks the last {self.outbox.count:,} values: {error}"
            )
        if self._has_held:
            with suppress(OSError):
                append_warning(self._writer.path, _KILLED, WITHDRAWN_FIELD)


def _with_own(fields: Fields, own: dict[str, str]) -> list[Fields]:
    """Returns the tags of a request, with those of the task."""
    return [tag for tag in fields.get("tags", ()) if tag["key"] not in own] + as_pairs(own)
