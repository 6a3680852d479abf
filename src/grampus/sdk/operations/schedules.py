"""Operations on schedules and their planned starts."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime

import msgspec

from grampus.sdk.answers import (
    Dates,
    PlannedTick,
    ResumedSchedule,
    ScheduleInfo,
    Tick,
    UpcomingTick,
)
from grampus.sdk.answers.schedules import ProjectSchedules, SettledEvents
from grampus.sdk.http.naming import segment, utc_text
from grampus.sdk.operations.base import Operations


class ScheduleOperations(Operations):
    """Schedules of workflows. The name of a schedule is that of its workflow, or `report/eu` if the
    workflow has several."""

    def schedules(self) -> Iterator[ScheduleInfo]:
        """Yields all schedules, sorted by name."""
        return self._api.pages("/schedules", ScheduleInfo)

    def schedule(self, name: str) -> ScheduleInfo:
        """Returns the schedule `name`. Raises NotFound if there is none."""
        return self._api.get(f"/schedules/{segment(name)}", ScheduleInfo)

    def next_ticks(self, name: str, count: int = 5) -> list[PlannedTick]:
        """Returns the next `count` planned starts of a schedule, at most 100. There are fewer when
        the schedule ends before."""
        path = f"/schedules/{segment(name)}/next"
        return self._api.items(path, PlannedTick, {"count": count})

    def upcoming_ticks(
        self, until: datetime | None = None, *, each: int | None = None
    ) -> list[UpcomingTick]:
        """Returns the next planned starts of all workflows in order, at most 1,000.

        `until`: a time with a time zone. Default: 24 hours from now.
        `each`: at most so many starts of each schedule."""
        query = {"until": utc_text(until), "each": each}
        return self._api.items("/schedules:next", UpcomingTick, query)

    def ticks(self, name: str, limit: int | None = None) -> Iterator[Tick]:
        """Yields the past planned starts of a schedule with their outcome, newest first."""
        return self._api.pages(f"/schedules/{segment(name)}/ticks", Tick, limit=limit)

    def dates(self, workflow: str = "", limit: int = 50) -> Dates:
        """Returns the states of the dates of a workflow and of all that depend on it, or of all
        workflows. It lists up to `limit` unfinished ones. Raises NotFound."""
        return self._api.get("/dates", Dates, {"workflow": workflow, "limit": limit})

    def pause_schedule(
        self, name: str, *, until: datetime | None = None, force: bool = False
    ) -> None:
        """Pauses a schedule: planned starts are recorded, but start no run until
        `resume_schedule`.

        `until`: when it resumes by itself. Without a time zone, it is local.
        `force`: sets `until` even if it is paused without an end, instead of raising Refused."""
        query = {"until": utc_text(until), "force": force or None}
        self._api.post(f"/schedules/{segment(name)}/pause", object, query=query)

    def pause_project(self, name: str, *, until: datetime | None = None) -> ProjectSchedules:
        """Pauses all schedules of a project, or none if you lack the right for one. A schedule that
        has a pause of its own keeps it, at least until this one ends."""
        path = f"/sources/{segment(name)}/pause"
        return self._api.post(path, ProjectSchedules, query={"until": utc_text(until)})

    def resume_project(self, name: str) -> ProjectSchedules:
        """Resumes the schedules that `pause_project` has paused."""
        return self._api.post(f"/sources/{segment(name)}/resume", ProjectSchedules)

    def resume_schedule(
        self, name: str, *, last_run: datetime | str | None = None
    ) -> ResumedSchedule:
        """Resumes a paused schedule. An Airflow DAG also runs the ticks of the pause: all of them
        with `catchup`, otherwise the latest.

        `last_run`: for an Airflow DAG, the logical date of its last scheduled run in Airflow. The
        schedule continues after it. Without it, the first resume begins with the next tick."""
        date = utc_text(last_run) if isinstance(last_run, datetime) else last_run
        path = f"/schedules/{segment(name)}/resume"
        return self._api.post(path, ResumedSchedule, query={"last_run": date})

    def replay_events(self, name: str, event: int | None = None) -> SettledEvents:
        """Runs a schedule's events that a pause or an error has stopped, each once and in their
        order, with the newest version. `event`: the number of one. Default: all."""
        path = f"/schedules/{segment(name)}/replay"
        return self._api.post(path, SettledEvents, query={"event": event})

    def discard_events(self, name: str, event: int | None = None) -> SettledEvents:
        """Drops the events that `replay_events` would run, so that later events can."""
        path = f"/schedules/{segment(name)}/discard"
        return self._api.post(path, SettledEvents, query={"event": event})

    def trust_clock(self) -> str:
        """Confirms that the server's clock is correct after a jump, which releases the scheduled
        runs that were held back. Returns why they were held back, or ""."""
        return self._api.post("/schedules:trust-clock", _ClockTrusted).held


class _ClockTrusted(msgspec.Struct):
    held: str
