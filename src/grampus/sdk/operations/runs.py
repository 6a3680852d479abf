"""Operations on runs that exist: find, follow, control and delete them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from typing import Any

import msgspec

from grampus import ids
from grampus.clock import SystemClock
from grampus.errors import UsageError
from grampus.http_client.transport import encode_json
from grampus.sdk.answers import Explanation, Retried, Run, RunsChanged, StoryLine, TaskRun
from grampus.sdk.answers.calls import Call
from grampus.sdk.answers.tasks import Element
from grampus.sdk.http.naming import AnyRun, as_list, run_name, run_segment, segment, utc_text
from grampus.sdk.http.waiting import wait_for_end
from grampus.sdk.operations.base import Operations
from grampus.sdk.operations.run_selections import change_runs

#: Number of lines of a story in one request.
STORY_PAGE_SIZE = 500


class RunOperations(Operations):
    """Runs and their tasks."""

    def wait(self, run: AnyRun, timeout: float | None = None) -> Run:
        """Waits for a run to end, and returns it. A failed run doesn't raise, so check its `state`.

        `timeout`: seconds after which TimeoutError is raised, while the run continues. Default: no
            limit.

        The wait survives up to a minute without a response from any server.
        """

        def get_run(id: str, wait: int) -> Run:
            return self._api.get(f"/runs/{run_segment(id)}", Run, wait=wait)

        return wait_for_end(get_run, run_name(run), timeout, SystemClock())

    def run(self, run: AnyRun) -> Run:
        """Returns a run. Raises NotFound, and Refused when several runs begin with the given
        prefix."""
        return self._api.get(f"/runs/{run_segment(run)}", Run)

    def runs(
        self,
        workflow: str | None = None,
        state: str | Sequence[str] | None = None,
        limit: int | None = None,
        *,
        since: datetime | None = None,
        until: datetime | None = None,
        params: Mapping[str, Any] | None = None,
        backfill: str | None = None,
        parent: AnyRun | None = None,
        tags: str | Sequence[str] = (),
        owners: str | Sequence[str] = (),
    ) -> Iterator[Run]:
        """Yields runs, newest first.

            client.runs("words", ["FAILED", "CANCELLED"], params={"title": "a whale"})

        `workflow`: only this workflow's runs.
        `state`: only runs in this state, such as "FAILED", or in any of a list of states.
        `limit`: the maximum number of runs. Default: all.
        `since`, `until`: only runs created at or after `since`, and before `until`. Times without a
            time zone are local.
        `params`: only runs with these param values. Requires `workflow`, and searches its newest
            10,000 runs.
        `backfill`: only runs from the backfill with this ID.
        `parent`: only runs started by this run's tasks.
        `tags`, `owners`: only runs of workflows that have all of these.
        """
        query = self._filters(workflow, state, since, until, params, backfill, parent, tags, owners)
        return self._api.pages("/runs", Run, query, limit=limit)

    def tasks(self, run: AnyRun) -> list[TaskRun]:
        """Returns the tasks of a run in the order of their declaration, with their attempts."""
        return self._api.items(f"/runs/{run_segment(run)}/tasks", TaskRun)

    def task(self, run: AnyRun, task: str) -> TaskRun:
        """Returns one task of a run, with its attempts. Raises NotFound."""
        return self._api.get(f"/runs/{run_segment(run)}/tasks/{segment(task)}", TaskRun)

    def elements(
        self, run: AnyRun, task: str, *, state: str | Iterable[str] | None = None
    ) -> Iterator[Element]:
        """Yields the elements of a task with `map` that have begun, in the order of the list.

        `state`: only those in this state, or in one of these."""
        query = {"state": state if state is None or isinstance(state, str) else list(state)}
        path = f"/runs/{self._id(run)}/tasks/{segment(task)}/elements"
        return self._api.pages(path, Element, query)

    def calls(self, run: AnyRun, *, last: int | None = None) -> list[Call]:
        """Returns the calls of a dynamic run, in the order in which they were made.

        `last`: only this many of the latest calls, up to 1,000."""
        path = f"/runs/{self._id(run)}/calls"
        if last is not None:
            return self._api.get(path, _Calls, {"limit": last}).items
        found: list[Call] = []
        while True:
            page = self._api.get(path, _Calls, {"first": len(found), "limit": 1_000})
            found += page.items
            if len(found) >= page.total:
                return found

    def cancel(self, run: AnyRun, task: str | None = None, *, now: bool = False) -> Run:
        """Cancels a run and returns it without waiting. It stays CANCELLING until its tasks have
        ended, and then becomes CANCELLED.

        `task`: cancels only this task. The rest of the run continues as if it had failed.
        `now`: also stops cleanup tasks, which otherwise run after a cancellation. They are listed
            in `Run.cleaning`.
        """
        if task is not None:
            if now:
                raise UsageError("`now` is for whole runs: give no task")
            id = self._id_to_change(run)
            self._api.post(f"/runs/{id}/tasks/{segment(task)}/cancel", _State)
            return self.run(id)
        query = {"now": "true"} if now else None
        answer = self._api.post(f"/runs/{run_segment(run)}/cancel", _Named, query=query)
        return self.run(answer.id)

    def cancel_runs(
        self,
        workflow: str | None = None,
        state: str | Sequence[str] | None = None,
        *,
        since: datetime | None = None,
        until: datetime | None = None,
        params: Mapping[str, Any] | None = None,
        backfill: str | None = None,
        parent: AnyRun | None = None,
        tags: str | Sequence[str] = (),
        owners: str | Sequence[str] = (),
        now: bool = False,
        confirm: Callable[[RunsChanged], bool] | None = None,
        on_progress: Callable[[RunsChanged], object] | None = None,
    ) -> RunsChanged:
        """Cancels all unfinished runs that match, and that you may cancel.

            client.cancel_runs("words", "QUEUED")

        It takes the filters of `runs`, and needs at least one. The servers work in steps, so
        after an error, some runs may already be cancelled. Call it again for the rest.

        `now`: as in `cancel`.
        `confirm`: is first called with the runs that match, if there are any. Nothing changes
            unless it returns True, and runs that were created meanwhile are left alone.
        `on_progress`: is called after each step, with the result so far.
        """
        query = self._filters(workflow, state, since, until, params, backfill, parent, tags, owners)
        query["now"] = "true" if now else None
        return change_runs(self._api, "/runs:cancel", query, confirm, on_progress)

    def set_task(self, run: AnyRun, task: str, state: str, value: Any = msgspec.UNSET) -> TaskRun:
        """Marks a task as succeeded, skipped or failed without running it, and returns it.

            client.set_task("last", "load", "succeeded", {"rows": 12})
            client.retry("last")

        `task`: a task that hasn't started, or any task in a finished run. In a finished run, call
            `retry` to run the tasks after it.
        `state`: "succeeded", "skipped" or "failed". It survives retries, unless `retry` names this
            task.
        `value`: the task's result, as JSON. Default: its existing result, or None.
        """
        body: dict[str, Any] = {"state": state.upper()}
        if value is not msgspec.UNSET:
            body["value"] = value
        id = self._id_to_change(run)
        self._api.post(f"/runs/{id}/tasks/{segment(task)}/set", _State, body)
        return self.task(id, task)

    def pause(self, run: AnyRun) -> Run:
        """Pauses a run, and returns it. No further tasks start until `resume`; running ones
        continue."""
        answer = self._api.post(f"/runs/{run_segment(run)}/pause", _Named)
        return self.run(answer.id)

    def resume(self, run: AnyRun) -> Run:
        """Resumes a paused run, and returns it."""
        answer = self._api.post(f"/runs/{run_segment(run)}/resume", _Named)
        return self.run(answer.id)

    def retry(self, run: AnyRun, task: str | None = None, *, dependents: bool = False) -> Retried:
        """Reruns every task that didn't succeed, within the same run.

        `task`: also reruns this task and everything downstream of it, even if they succeeded.
        `dependents`: as in `rerun`.

        Raises Refused if the run is active or was cancelled.
        """
        path = f"/runs/{self._id_to_change(run)}/retry"
        query = {"from": task, "dependents": "true" if dependents else None}
        return self._api.post(path, Retried, query=query, idempotent=False)

    def declare_lost(self, run: AnyRun, task: str) -> str:
        """Gives up on an attempt whose worker is unreachable, and returns the task's new state.

        The task can restart elsewhere immediately, so make sure that none of its processes is still
        running. Raises Refused while the worker is connected.
        """
        path = f"/runs/{run_segment(run)}/tasks/{segment(task)}/declare-lost"
        return self._api.post(path, _State, idempotent=False).state

    def story(self, run: AnyRun, task: str | None = None) -> Iterator[StoryLine]:
        """Yields a run's history in order, as human-readable lines.

        `task`: only the lines about this task and about the run as a whole.
        """
        return self._api.pages(
            f"/runs/{self._id(run)}/story", StoryLine, {"task": task}, size=STORY_PAGE_SIZE
        )

    def explain(self, run: AnyRun, task: str | None = None) -> Explanation:
        """Explains what a run, or one of its tasks, is waiting for."""
        return self._api.get(f"/runs/{run_segment(run)}/explain", Explanation, {"task": task})

    def delete(self, run: AnyRun) -> None:
        """Deletes a run with its logs and results. Raises Refused while it is active."""
        self._api.do("DELETE", f"/runs/{run_segment(run)}", idempotent=False)

    def delete_runs(
        self,
        workflow: str | None = None,
        state: str | Sequence[str] | None = None,
        *,
        since: datetime | None = None,
        until: datetime | None = None,
        params: Mapping[str, Any] | None = None,
        backfill: str | None = None,
        parent: AnyRun | None = None,
        tags: str | Sequence[str] = (),
        owners: str | Sequence[str] = (),
        confirm: Callable[[RunsChanged], bool] | None = None,
        on_progress: Callable[[RunsChanged], object] | None = None,
    ) -> RunsChanged:
        """Deletes all finished runs that match, and that you may delete, with their logs and
        results. The parameters match `cancel_runs`.

            client.delete_runs("words", "CANCELLED")
        """
        query = self._filters(workflow, state, since, until, params, backfill, parent, tags, owners)
        return change_runs(self._api, "/runs:delete", query, confirm, on_progress)

    def _filters(
        self,
        workflow: str | None,
        state: str | Sequence[str] | None,
        since: datetime | None,
        until: datetime | None,
        params: Mapping[str, Any] | None,
        backfill: str | None,
        parent: AnyRun | None,
        tags: str | Sequence[str],
        owners: str | Sequence[str],
    ) -> dict[str, Any]:
        """Returns the query that selects runs."""
        query: dict[str, Any] = {
            "workflow": workflow,
            "state": state if state is None or isinstance(state, str) else list(state),
            "since": utc_text(since),
            "until": utc_text(until),
            "backfill": backfill,
            "tag": as_list(tags) or None,
            "owner": as_list(owners) or None,
            "parent": None if parent is None else self._id(parent),
        }
        for name, value in (params or {}).items():
            query[f"param.{name}"] = (
                value if isinstance(value, str) else encode_json(value).decode()
            )
        return query

    def _id(self, run: AnyRun) -> str:
        """Returns the full id of a run. Needed where several requests must be about the same run:
        "last" may mean another one by the second request."""
        name = run_name(run)
        return name if ids.is_run_id(name) else self.run(name).id

    def _id_to_change(self, run: AnyRun) -> str:
        """Like `_id`, but raises Refused if "last" is another user's run."""
        if run == "last":
            return self._api.get("/runs/last", _Named, {"own": "true"}).id
        return self._id(run)


class _Named(msgspec.Struct):
    id: str


class _Calls(msgspec.Struct):
    items: list[Call]
    total: int


class _State(msgspec.Struct):
    state: str
