"""Manages backfills: runs for planned ticks of the past. See `Client().backfills`."""

from __future__ import annotations

import os
import time
import warnings
from collections.abc import Iterator, Mapping, Sequence
from datetime import date
from typing import Any, Literal

import msgspec

from grampus.http_client.transport import Transport
from grampus.ids import BACKFILL_PREFIX, run_id
from grampus.sdk.answers import Backfill, BackfillPreview
from grampus.sdk.http.documents import Documents
from grampus.sdk.http.naming import segment
from grampus.sdk.http.waiting import RepeatedRead
from grampus.sdk.tracing.param_values import param_json

Only = Literal["missing", "failed", "all", "outdated"]
#: Time between two requests of `wait`, in seconds.
INTERVAL_S = 1.0
#: How long the server may need to plan the repair of 100,000 ticks, in seconds.
_PLANNING_S = 300


class _Started(msgspec.Struct):
    id: str
    created: bool
    warnings: tuple[str, ...] = ()


class Backfills:
    """Starts and manages backfills.

        backfill = client.backfills.start("load", "2026-01-01", "2026-01-31", max_parallel=4)
        client.backfills.wait(backfill.id)

    A backfill creates one run per scheduled tick, oldest first. Wherever a method takes an ID, you
    can also pass a unique prefix of it, or "last".
    """

    def __init__(self, transport: Transport) -> None:
        self._api = Documents(transport)

    def start(
        self,
        workflow: str,
        first: str | date | None = None,
        last: str | date | None = None,
        *,
        params: Mapping[str, Any] | None = None,
        only: Only = "missing",
        max_parallel: int = 1,
        max_failed: int = 10,
        version: int | None = None,
        reverse: bool = False,
        tasks: str | Sequence[str] = (),
        from_failure: bool = False,
        without_run: Literal["stop", "skip", "run"] = "stop",
        dependents: bool = False,
        id: str | None = None,
        confirmed: bool = False,
    ) -> Backfill:
        """Starts a backfill, and returns it.

        While it is active, calling this again with the same arguments returns the same backfill.
        Raises Refused if it would overlap with a different one.

        `first`, `last`: dates, or times in the schedule's time zone. `last` defaults to now.
            `first` is required, except for outdated ticks.
        `params`: values by name, the same for each run.
        `only`: "missing" skips ticks that succeeded or have an active run, "failed" selects ticks
            whose runs failed, and "all" selects every tick. "outdated" starts a repair: the server
            runs each failed, missing or outdated date once its inputs are done, until none is left.
            It raises Refused if there are none, so check with `preview` first.
        `max_parallel`: how many runs can be active at once.
        `max_failed`: pauses the backfill after this many failures.
        `version`: the workflow version to run. Default: the newest.
        `reverse`: run the newest tick first. `first` is still the older end.
        `tasks`: repairs each tick's run instead, as `Client.rerun` does. "missing" then skips the
            ticks that this version has already repaired.
        `from_failure`: repairs the runs that didn't succeed, without selecting any other tasks.
        `without_run`: in a repair, whether a tick that has no run raises Refused, is skipped, or
            runs every task. Followers without a run start only with "run".
        `dependents`: also reruns whatever depends on these ticks.
        `id`: "bf-" and 12 characters from a-z and 2-7. A call with the same ID starts nothing new.
        `confirmed`: lets a repair run older dates on a dataset that runs add to. Without it, such a
            repair raises Refused with the `question` of its preview.
        """
        body = _body(workflow, first, last, params, only, version, reverse) | {
            "max_parallel": max_parallel,
            "max_failed": max_failed,
            # With an id the request can be repeated.
            "id": id or BACKFILL_PREFIX + run_id(os.urandom(8)),
        }
        body |= _repair_fields(tasks, from_failure, without_run, dependents)
        body |= {"confirmed": True} if confirmed else {}
        started = self._api.post("/backfills", _Started, body, work=_work(body))
        for text in started.warnings:
            warnings.warn(text, stacklevel=2)
        return self.show(started.id)

    def preview(
        self,
        workflow: str,
        first: str | date | None = None,
        last: str | date | None = None,
        *,
        params: Mapping[str, Any] | None = None,
        only: Only = "missing",
        version: int | None = None,
        reverse: bool = False,
        tasks: str | Sequence[str] = (),
        from_failure: bool = False,
        without_run: Literal["stop", "skip", "run"] = "stop",
        dependents: bool = False,
    ) -> BackfillPreview:
        """Returns how many runs `start` would make, and starts none."""
        body = _body(workflow, first, last, params, only, version, reverse)
        body |= _repair_fields(tasks, from_failure, without_run, dependents)
        return self._api.post("/backfills:preview", BackfillPreview, body, work=_work(body))

    def accept(
        self,
        workflow: str,
        first: str | date | None = None,
        last: str | date | None = None,
        *,
        dependents: bool = False,
        dry_run: bool = False,
        only: Literal["outdated", "missing"] = "outdated",
    ) -> BackfillPreview:
        """Marks the outdated ticks of a workflow as current without running them, and returns them
        in `dates`.

        `first`, `last`: only the ticks in this range.
        `dependents`: also those of the workflows downstream.
        `dry_run`: only returns them.
        `only`: "missing" marks the dates that haven't succeeded as done elsewhere instead, for
            example by your old scheduler. Waits for them then pass. It needs `first`.
        """
        body: dict[str, Any] = {"workflow": workflow, "dependents": dependents, "dry_run": dry_run}
        body |= {name: _text(end) for name, end in (("first", first), ("last", last)) if end}
        body["only"] = only
        return self._api.post("/backfills:accept", BackfillPreview, body, work=_PLANNING_S)

    def show(self, id: str) -> Backfill:
        """Returns a backfill with its first failed ticks. Raises NotFound."""
        return self._api.get(f"/backfills/{segment(id)}", Backfill)

    def list(self, workflow: str | None = None, limit: int | None = None) -> Iterator[Backfill]:
        """Yields backfills, newest first."""
        return self._api.pages("/backfills", Backfill, {"workflow": workflow}, limit=limit)

    def pause(self, id: str) -> Backfill:
        """Starts no further runs until `resume`. Active ones continue."""
        return self._steer(id, "pause")

    def resume(self, id: str) -> Backfill:
        """Continues after a pause. Failures are counted from 0 again."""
        return self._steer(id, "resume")

    def cancel(self, id: str) -> Backfill:
        """Ends a backfill, and cancels its active runs."""
        return self._steer(id, "cancel")

    def retry(self, id: str) -> Backfill:
        """Reruns the failed and cancelled ticks, and then continues with the rest. Raises
        Refused if there is nothing to rerun."""
        return self._steer(id, "retry")

    def wait(self, id: str, timeout: float | None = None) -> Backfill:
        """Waits until a backfill ends or is paused, and returns it.

        `timeout`: seconds after which TimeoutError is raised. Default: no limit.

        The wait survives up to a minute without a response from any server.
        """
        end = None if timeout is None else time.monotonic() + timeout
        show = RepeatedRead(lambda: self.show(id))
        while (view := show()).state == "RUNNING":
            left = INTERVAL_S if end is None else end - time.monotonic()
            if left <= 0:
                raise TimeoutError(f"{view.id} is still RUNNING after {timeout:g} s")
            time.sleep(min(left, INTERVAL_S))
        return view

    def _steer(self, id: str, action: str) -> Backfill:
        answer = self._api.post(f"/backfills/{segment(id)}/{action}", _Named)
        return self.show(answer.id)


class _Named(msgspec.Struct):
    id: str


def _body(
    workflow: str,
    first: str | date | None,
    last: str | date | None,
    params: Mapping[str, Any] | None,
    only: Only,
    version: int | None,
    reverse: bool,
) -> dict[str, Any]:
    body = {
        "workflow": workflow,
        "first": None if first is None else _text(first),
        "last": None if last is None else _text(last),
        "params": param_json(dict(params or {})),
        "only": only,
        "version": version,
        "reverse": reverse,
    }
    return {name: value for name, value in body.items() if value is not None}


def _repair_fields(
    tasks: str | Sequence[str], from_failure: bool, without_run: str, dependents: bool
) -> dict[str, Any]:
    """Leaves out the defaults, so that `_is_repair` can tell."""
    fields = {
        "tasks": [tasks] if isinstance(tasks, str) else list(tasks),
        "from_failure": from_failure,
        "without_run": without_run != "stop" and without_run,
        "dependents": dependents,
    }
    return {name: value for name, value in fields.items() if value}


def _is_repair(body: Mapping[str, Any]) -> bool:
    return "tasks" in body or "from_failure" in body or body.get("only") == "outdated"


def _work(body: Mapping[str, Any]) -> int:
    return _PLANNING_S if _is_repair(body) else 0


def _text(when: str | date) -> str:
    return when if isinstance(when, str) else when.isoformat()
