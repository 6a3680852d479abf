"""Operations that start runs.

The client creates the id of a run, so that it can repeat a start whose response was lost without
starting a second run.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Mapping, Sequence
from datetime import date
from typing import TYPE_CHECKING, Any

import msgspec

from grampus import ids
from grampus.domain.previous_release import with_marks
from grampus.errors import NotFound, OutcomeUnknown, UsageError
from grampus.http_client.transport import time_to_check
from grampus.sdk.answers import Run, Started, Submitted
from grampus.sdk.http.naming import AnyRun, idempotency_key
from grampus.sdk.loading.definition import check_params, load_one
from grampus.sdk.operations.recent_runs import StartedRuns
from grampus.sdk.operations.runs import RunOperations
from grampus.sdk.operations.workflows import WorkflowOperations
from grampus.sdk.tracing.param_values import param_json

if TYPE_CHECKING:
    from grampus.sdk.loading.load import Loaded

#: Maximum number of runs that are started in one request.
BATCH_SIZE = 500


class StartOperations(WorkflowOperations, RunOperations):
    """Starts of runs, of applied workflows and of trials."""

    #: Where `Client` records the runs that it starts.
    _started: StartedRuns

    def start(
        self,
        workflow: object,
        params: Mapping[str, Any] | None = None,
        *,
        key: str | None = None,
        wait: bool = False,
        version: int | None = None,
        priority: int = 0,
        trial: bool = False,
        tick: str | date | None = None,
        fresh: bool = False,
    ) -> Run:
        """Starts a run, and returns it.

            run = client.start("words", {"title": "a whale"}, wait=True)

        `workflow`: a published workflow's name, a workflow function, or the `pathlib.Path` of a
            file with one workflow. A function or file is published first. If the published version
            was deployed, applied, or started from another folder, they have to be the same, or this
            raises Refused.
        `params`: values by name. You can omit params that have a default.
        `key`: an idempotency key. Starting again with the same key returns the same run, or raises
            Refused if anything else differs.
        `wait`: waits for the run to end, instead of returning as soon as it is created.
        `version`: the workflow version to run. Default: the newest.
        `priority`: from -1000 to 1000. Tasks from higher-priority runs start first.
        `trial`: runs the function or file without publishing it, so the workflow's newest version
            and schedule stay as they are. Raises Refused if a sub-workflow in that code differs
            from its published version.
        `tick`: runs for this tick instead of now. Pass a time such as "2026-11-21T03:00", or a date
            that has a single scheduled tick. Both are in the schedule's time zone.
        `fresh`: runs tasks with `cache` too, and replaces their cached results.
        """
        started: Started | None = None
        if trial or not isinstance(workflow, str):
            loaded = load_one(workflow)
            if loaded.workflow.service is not None:
                raise UsageError(f"{loaded.workflow.name} is a service: use `apply`, not `start`")
            # Checked before anything is stored, so that a refused start changes nothing.
            check_params(loaded.workflow, params or {}, tick)
            if key is not None:
                idempotency_key(key)
            if trial:
                started = self.submit_trial(
                    loaded, params, key=key, priority=priority, tick=tick, fresh=fresh
                )
            else:
                *_, applied = self._apply_to_start([*loaded.started(), loaded])
                workflow, version = applied.name, applied.version
        if started is None:
            name = str(workflow)
            started = self.submit(
                name, params, key=key, version=version, priority=priority, tick=tick, fresh=fresh
            )
        return self.wait(started) if wait else self.run(started)

    def submit(
        self,
        workflow: str,
        params: Mapping[str, Any] | None = None,
        *,
        key: str | None = None,
        version: int | None = None,
        priority: int = 0,
        tick: str | date | None = None,
        fresh: bool = False,
    ) -> Started:
        """Starts a run of a published workflow, and returns only its ID. It has the same
        parameters as `start`, but makes one request instead of two."""
        body = {
            "workflow": workflow,
            "params": param_json(dict(params or {})),
            "priority": priority,
            "version": version,
            "tick": _text(tick),
            "fresh": fresh or None,
        }
        return self._submit("/runs", body, key)

    def start_like(
        self,
        run: AnyRun,
        task: str | None = None,
        params: Mapping[str, Any] | None = None,
        *,
        key: str | None = None,
        wait: bool = False,
        version: int | None = None,
        priority: int = 0,
        tick: str | date | None = None,
        keep_results: bool = False,
        fresh: bool = False,
    ) -> Run:
        """Starts a run with the same params as an earlier one, and returns it.

            client.start_like("last", tick="2026-11-21")
            client.start_like("last", "train", {"rate": 0.1})

        `run`: the earlier run.
        `task`: starts from this task, with the tick of `run`. Earlier tasks keep their states and
            outputs from `run`. Default: runs all tasks.
        `params`: values to override. The others come from `run`, except that params left at their
            default get the default for the new tick.
        `version`: the workflow version to run. Default: the newest, whereas `retry` keeps the run's
            version.
        `keep_results`: reuses earlier results even if they depend on a param that you change. The
            run gets a warning.

        Raises Refused if a task before `task` didn't succeed in `run`, or depends on a changed
        param. The other parameters are the same as for `start`.
        """
        started = self.submit_like(
            run,
            task,
            params,
            key=key,
            version=version,
            priority=priority,
            tick=tick,
            fresh=fresh,
            keep_results=keep_results,
        )
        return self.wait(started) if wait else self.run(started)

    def submit_like(
        self,
        run: AnyRun,
        task: str | None = None,
        params: Mapping[str, Any] | None = None,
        *,
        key: str | None = None,
        version: int | None = None,
        priority: int = 0,
        tick: str | date | None = None,
        keep_results: bool = False,
        fresh: bool = False,
        dependents: bool = False,
    ) -> Started:
        """Starts a run like `start_like`, and returns only its ID.

        `dependents`: as in `rerun`."""
        source = self.run(run)
        body = {
            "workflow": source.workflow,
            "params": param_json(dict(params or {})),
            "priority": priority,
            "version": version,
            "tick": _text(tick),
            "fresh": fresh or None,
            "like": source.id,
            "from": task,
            "keep_results": keep_results,
            "dependents": dependents,
        }
        return self._submit("/runs", body, key)

    def submit_trial(
        self,
        loaded: Loaded,
        params: Mapping[str, Any] | None = None,
        *,
        key: str | None = None,
        priority: int = 0,
        tick: str | date | None = None,
        like: AnyRun | None = None,
        task: str | None = None,
        keep_results: bool = False,
        fresh: bool = False,
        resume: bool = False,
    ) -> Started:
        """Runs a workflow that `grampus.sdk.loading.load` has returned, without applying it.
        Uploads its files first. `like` is an earlier run: see `start_like`. With `resume`, its
        unfinished tasks and `task` continue from their checkpoints.

        The workflows that it calls as functions are tried with it."""
        called = []
        if loaded.starts or loaded.declared_in:
            from grampus.sdk.publishing.sub_workflows import find_callees

            called = find_callees(loaded)
        callees = [self._uploaded_definition(each) for each in called]
        definition = self._uploaded_definition(loaded)
        body: dict[str, Any] = {
            "definition": msgspec.Raw(definition),
            "callees": [msgspec.Raw(each) for each in callees] or None,
            "params": param_json(dict(params or {})),
            "priority": priority,
            "tick": _text(tick),
            "fresh": fresh or None,
            "resume": resume or None,
        }
        if like is not None:
            body |= {"like": self.run(like).id, "from": task, "keep_results": keep_results}
        # Imported late: a running task must be able to import the client after an upgrade.
        from grampus.sdk.publishing.server import Server, needing_features
        from grampus.sdk.publishing.trial_origin import find_checkouts

        body["checkouts"] = find_checkouts([loaded, *called]) or None
        if loaded.workflow.is_job and any(each.writes for each in loaded.workflow.tasks):
            body["project"] = Server(self._transport).project_file(loaded).get("project")
        work = time_to_check(b"".join([definition, *callees]))
        with needing_features(self._api, loaded.workflow):
            return self._submit("/runs:trial", body, key, work)

    def _uploaded_definition(self, loaded: Loaded) -> bytes:
        """Uploads the files of a workflow, and returns its definition as JSON."""
        from grampus.sdk.publishing.notebook_params import with_written_params

        self._store_bundle(loaded)
        return with_marks(with_written_params(self._transport, loaded).workflow.content())

    def _submit(self, path: str, body: dict[str, Any], key: str | None, work: int = 0) -> Started:
        id = ids.run_id(os.urandom(8)) if key is None else ids.run_id_of_key(key)
        if key is None:
            body["id"] = id
        body = {name: value for name, value in body.items() if value is not None}
        headers = {} if key is None else {"Idempotency-Key": idempotency_key(key)}
        try:
            started = self._api.post(path, Started, body=body, headers=headers, work=work)
        except OutcomeUnknown as error:
            # On a cluster with users, the server derives another ID from a key.
            again = "" if key is None else ", or repeat it with the same key, which is safe"
            raise OutcomeUnknown(f"{error}: grampus run show {id}{again}") from error
        self._started.record(self._transport.cluster, started.id)
        return started

    def last_started(self) -> Run | None:
        """Returns the newest run that this user has started from this machine, by a command or in
        Python, or None. Runs that were started by a task do not count."""
        with contextlib.suppress(NotFound):
            newest = self.run("last")  # The response also tells the id of the cluster.
            for id in self._started.newest(self._transport.cluster):
                with contextlib.suppress(NotFound):  # The run may have been deleted.
                    return newest if id == newest.id else self.run(id)
        return None

    def submit_many(self, runs: Sequence[Mapping[str, Any]]) -> list[Submitted]:
        """Starts many runs of applied workflows, and returns the results in the same order.

            client.submit_many([{"workflow": "words", "params": {"title": t}} for t in titles])

        Each run is an object with `workflow`, and optionally `params`, `priority`, `version`,
        `tick` and `id`. A run that cannot be started does not affect the others: its result has a
        `problem`."""
        # The ids are created here, so that a request can be repeated without starting runs twice.
        items = [{"id": ids.run_id(os.urandom(8)), **run} for run in runs]
        results: list[Submitted] = []
        for start in range(0, len(items), BATCH_SIZE):
            body = {"items": items[start : start + BATCH_SIZE]}
            results += self._api.post("/runs:batch", _Batch, body=body).items
        if started := [each.id for each in results if each.problem is None]:
            self._started.record(self._transport.cluster, started[-1])
        return results


def _text(tick: str | date | None) -> str | None:
    return tick.isoformat() if isinstance(tick, date) else tick


class _Batch(msgspec.Struct):
    items: list[Submitted]
