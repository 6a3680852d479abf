"""Declares when workflows start by themselves: `cron`, `every`, `on_event` and `after`, for
`@workflow(schedule=...)`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, fields
from typing import Any, Protocol

from grampus.errors import UsageError
from grampus.sdk.declare import Duration
from grampus.sdk.tracing.known_options import checks_options
from grampus.sdk.tracing.marked_templates import mark
from grampus.sdk.tracing.trace import current_trace


class Declared(Protocol):
    """A function with `@workflow`."""

    @property
    def name(self) -> str: ...


@dataclass(frozen=True)
class Timing:
    """When a workflow starts by itself. Returned by `cron`, `every`, `on_event` and
    `after`."""

    cron: str | None = None
    every: Duration | None = None
    tz: str | None = None
    missed: str | None = None
    overlap: str | None = None
    start: str | None = None
    end: str | None = None
    event: str | None = None
    where: str | None = None
    params: Mapping[str, Any] | None = None
    not_on: str | Sequence[str] | None = None
    after: Sequence[str] | None = None
    per: str | None = None
    paused: bool | None = None
    order_only: bool | None = None
    #: Name among several schedules of a workflow.
    name: str | None = None
    overlap_by: str | None = None
    followers: bool | None = None
    postpone: bool | None = None
    newest: bool | None = None

    def fields(self) -> dict[str, Any]:
        """Returns all fields by name, without the name of the schedule."""
        known = {field.name: getattr(self, field.name) for field in fields(self)}
        del known["name"]
        return known


@checks_options
def cron(
    line: str,
    *,
    tz: str | None = None,
    missed: str | None = None,
    overlap: str | None = None,
    start: str | None = None,
    end: str | None = None,
    not_on: str | Sequence[str] | None = None,
    postpone: bool | None = None,
    params: Mapping[str, Any] | None = None,
    paused: bool | None = None,
    name: str | None = None,
) -> Timing:
    """Returns a cron schedule, for `@workflow(schedule=...)`.

        @workflow(schedule=cron("0 6 * * *", tz="Europe/Paris"))  # every day at 06:00 in Paris

    Each scheduled time is called a tick.

    `line`: the cron expression: minute, hour, day of month, month and weekday.
    `tz`: the time zone for the expression, `start` and `end`. Default: "UTC".
    `missed`: which ticks to catch up on after an outage: the "latest", "none", or "all" (up to
        100). Default: "all" if the workflow uses its tick, otherwise "latest".
    `overlap`: what a tick does while another run is active. "skip" starts no run, "queue" starts it
        afterwards, "cancel_old" cancels the active run first, and "allow" starts it right away.
        "latest" is like "queue", but only the newest tick waits. Default: "queue" if the workflow
        uses its tick, otherwise "skip".
    `start`, `end`: the earliest and latest time for a tick, as ISO dates or datetimes such as
        "2026-01-31".
    `not_on`: dates or weekdays to skip, such as ["sat", "sun", "2026-12-25"].
    `postpone`: True moves the ticks of those days to the next allowed day.
    `params`: the run's params. Templates in them can use `tick`, the scheduled time.
    `paused`: the schedule is paused when you first publish it, until you resume it.
    `name`: names the schedule if a workflow has several. Each has its own params, and can be paused
        separately:

        @workflow(schedule=[
            cron("0 2 * * *", tz="Europe/Paris", name="eu", params={"region": "eu"}),
            cron("0 2 * * *", tz="America/New_York", name="us", params={"region": "us"}),
        ])
        def report(region: str): ...
    """
    return Timing(
        cron=line, tz=tz, missed=missed, overlap=overlap, start=start, end=end, not_on=not_on,
        postpone=postpone, params=params, paused=paused, name=name,
    )  # fmt: skip


@checks_options
def every(
    interval: Duration,
    *,
    tz: str | None = None,
    missed: str | None = None,
    overlap: str | None = None,
    start: str | None = None,
    end: str | None = None,
    not_on: str | Sequence[str] | None = None,
    params: Mapping[str, Any] | None = None,
    paused: bool | None = None,
    name: str | None = None,
) -> Timing:
    """Returns a schedule with a fixed interval, for `@workflow(schedule=...)`.

        @workflow(schedule=every("15m", missed="none"))

    `interval`: seconds, or a string such as "90s", "15m" or "1h30m". Intervals are counted from
        `start`, or from 1970-01-01 if you omit it.

    The other parameters are the same as for `cron`, except that `not_on` only takes dates.
    """
    return Timing(
        every=interval, tz=tz, missed=missed, overlap=overlap, start=start, end=end, not_on=not_on,
        params=params, paused=paused, name=name,
    )  # fmt: skip


@checks_options
def on_event(
    topic: str,
    *,
    where: str | None = None,
    params: Mapping[str, Any] | None = None,
    overlap: str | None = None,
    overlap_by: str | None = None,
    followers: bool | None = None,
    tz: str | None = None,
    name: str | None = None,
) -> Timing:
    """Returns a schedule that starts a run for each event on a topic.

        @workflow(schedule=on_event("hook/orders", params={"order": "{{ event.id }}"}))
        def ship(order: str): ...

    Each event starts one run, in order. The webhook NAME publishes to the topic `hook/NAME`: see
    `grampus webhook create`.

    `where`: a filter such as "{{ event.total > 0 }}". Events for which it is false start no run.
        Default: all events.
    `params`: the run's params. Templates in them can use `event`, and `tick` for the event's time.
    `overlap`: what happens while another run is active. "queue" (default) starts the next run
        afterwards, "allow" starts it right away, and "cancel_old" cancels the active run first.
    `overlap_by`: a template such as "{{ event.customer }}". `overlap` then applies within each
        group of events with the same value, and can also be "latest" or "skip".
    `followers`: True lets each success start the workflows that run `after` this one.
    `tz`: the time zone for `tick`. Default: "UTC".
    `name`: names the schedule if a workflow has several, as in `cron`.
    """
    return Timing(
        event=topic,
        where=where,
        params=params,
        overlap=overlap,
        overlap_by=overlap_by,
        followers=followers,
        tz=tz,
        name=name,
    )


@checks_options
def after(
    *workflows: str | Declared,
    per: str | None = None,
    newest: bool = False,
    params: Mapping[str, Any] | None = None,
    overlap: str | None = None,
    tz: str | None = None,
    order_only: bool = False,
    name: str | None = None,
) -> Timing:
    """Returns a schedule that starts a run when other workflows succeed.

        @workflow(schedule=after("load", "crm", per="day"))
        def report(): ...

    `workflows`: their names or functions. With one workflow, each of its scheduled ticks that
        succeeds starts a run with the same tick. Unscheduled runs don't trigger anything.
    `per`: "hour", "day", "week" or "month", for several workflows. One run starts for each period
        in which they all have scheduled ticks and all those ticks have succeeded. Its tick is the
        start of the period, and its window is the period.
    `newest`: with `per`, only the last tick of the period has to succeed.
    `params`: the run's params. Templates in them can use `tick`.
    `overlap`: what happens while another run is active. "queue" (default) starts the next run
        afterwards, "allow" starts it right away, and "cancel_old" cancels the active run first.
    `tz`: the time zone for the periods and `tick`. Default: the first workflow's time zone.
    `order_only`: the run uses none of their data, so a repair there never makes it outdated.
    `name`: names the schedule if a workflow has several, as in `cron`.
    """
    names = [each if isinstance(each, str) else each.name for each in workflows]
    return Timing(
        after=names, per=per, params=params, overlap=overlap, tz=tz,
        order_only=order_only or None, newest=newest or None, name=name,
    )  # fmt: skip


def template(text: str) -> Any:
    """Marks a text as a template, which each run fills in for its own tick.

        @workflow(schedule=cron("0 3 * * *"))
        def report(day: date = template("{{ tick.yesterday }}")):
            load(since=template("{{ tick.covered }}"))
            fetch.map(["eu", "us"], template("{{ tick.date }}"))

    Use it as a param's default, or pass it to a task or a workflow, also inside a list or a dict.
    Mark the whole text: if you join it with another one, you get a plain string, which keeps its
    braces. A param's default can also be a plain string, but type checkers reject that unless the
    param is a `str`.

    A dynamic workflow can't pass templates: use a param, or for `tick.covered`, the task's `env`.
    """
    if "covered" in text and current_trace() is None:
        from grampus.domain.mentions import text_uses_covered  # Slow to import.

        if text_uses_covered(text):
            raise UsageError(
                "`tick.covered` has no value here: call template() in the body of a workflow that"
                ' isn\'t dynamic, or declare the task with env={"SINCE": "{{ tick.covered }}"}'
            )
    return mark(text) if type(text) is str and ("{{" in text or "{%" in text) else text
