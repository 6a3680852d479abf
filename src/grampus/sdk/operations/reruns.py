"""Operations that rerun a part of an earlier run with the newest code."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

import msgspec

from grampus.sdk.answers import RerunPlan, Started
from grampus.sdk.http.naming import AnyRun
from grampus.sdk.operations.starts import StartOperations
from grampus.sdk.tracing.param_values import param_json

if TYPE_CHECKING:
    from grampus.sdk.loading.loaded import Loaded


class RerunOperations(StartOperations):
    """Reruns and their plans."""

    def rerun(
        self,
        run: AnyRun,
        tasks: str | Sequence[str] = (),
        *,
        key: str | None = None,
        dependents: bool = False,
        keep_results: bool = False,
    ) -> Started:
        """Continues a finished run in a new run with the newest version.

        It runs `tasks`, whatever didn't succeed, and everything downstream, and reuses the other
        results. Raises Refused if another finished task would have to run again, or if the code of
        a task whose result it would reuse has changed.

        `key`: repeating the call with the same key starts no second run.
        `dependents`: once it has succeeded, also reruns the runs of other workflows that waited for
            this one or started after it.
        `keep_results`: reuses results even if the code of their tasks has changed.
        """
        body = self._rerun_request(run, tasks) | {"unfinished": True, "dependents": dependents}
        body["keep_results"] = keep_results
        return self._submit("/runs", body, key)

    def plan_rerun(
        self,
        run: AnyRun,
        tasks: str | Sequence[str] = (),
        params: Mapping[str, Any] | None = None,
        *,
        version: int | None = None,
        unfinished: bool = True,
        keep_results: bool = False,
        in_place: bool = False,
        dependents: bool = False,
        loaded: Sequence[Loaded] = (),
    ) -> RerunPlan:
        """Returns what `rerun` would reuse and run, without starting anything.

        With `in_place=True` it plans `retry` instead, and with `unfinished=False`, `start_like`.

        `loaded`: plans with these results of `grampus.sdk.loading.load` instead of the published
            versions. Their files are uploaded, but nothing is published.
        """
        body = self._rerun_request(run, tasks) | {
            "params": param_json(dict(params or {})),
            "version": version,
            "unfinished": unfinished,
            "keep_results": keep_results,
            "in_place": in_place,
            "dependents": dependents,
            "definitions": [msgspec.Raw(self._uploaded_definition(each)) for each in loaded],
        }
        return self._api.post("/runs:plan", RerunPlan, body=body)

    def _rerun_request(self, run: AnyRun, tasks: str | Sequence[str]) -> dict[str, Any]:
        source = self.run(run)
        names = tasks if isinstance(tasks, str) else ",".join(tasks)
        return {"workflow": source.workflow, "like": source.id, "from": names or None}
