"""Checks schedules that start a run for each event of a topic, and computes what an event starts.

An event is a JSON value that a program has published. `where` and `params` are templates that can
use it as `event`, its time as `tick`, and the request that brought it as `headers` and `query`. An
invalid event must not stop other events, so the outcome contains the problem. An expression may
take long or use much memory, so servers evaluate it in a separate process
(`scheduler.expressions.evaluator`).
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any, Literal

from msgspec import Struct

from grampus.domain.scalars.stored_reason import storable_reason
from grampus.domain.schedules.defaults import overlap_of
from grampus.domain.schedules.event_request import EventRequest
from grampus.domain.schedules.missing_fields import explain_error
from grampus.domain.schedules.schedule_params import check_start_template, start_params
from grampus.domain.templates.references import IS_CONDITION, WARN, TemplateError, refuse, to_text
from grampus.domain.templates.template import evaluate, is_template, tick_scope
from grampus.domain.workflow import Param, Schedule
from grampus.errors import InvalidInput, Problem
from grampus.ids import content_hash

#: Maximum size of an event, in bytes. A push to GitHub with 2,500 files has about 200 KB.
MAX_EVENT_BYTES = 4 * 1024 * 1024
#: Events that arrive at `/api/v1/hooks/NAME` have the topic `hook/NAME`.
HOOK_TOPICS = "hook/"
TOPIC_FORMAT = "names with `/` between them, such as hook/orders, at most 200 characters"
_TOPIC = re.compile(r"[A-Za-z0-9_.-]{1,64}(/[A-Za-z0-9_.-]{1,64}){0,7}")
_MAX_TOPIC, _MAX_GROUP = 200, 100


class EventStart(Struct, frozen=True):
    """The effect of an event on one schedule."""

    #: `skipped`: `where` is false. `failed`: `where` or `params` cannot be computed.
    outcome: Literal["run", "skipped", "failed"]
    #: All params of the run; None if no run starts.
    params: dict[str, Any] | None = None
    reason: str = ""
    #: The value of `overlap_by`; "" if there is none, or if it cannot be computed.
    group: str = ""


def is_topic(text: str) -> bool:
    """Returns True if this is a valid name of a topic."""
    return len(text) <= _MAX_TOPIC and _TOPIC.fullmatch(text) is not None


def check_event_schedule(schedule: Schedule) -> Iterator[Problem]:
    """Yields the problems of `event`, `where` and `overlap_by`."""
    if schedule.event is None:
        for name in ("where", "overlap_by", "followers"):
            if getattr(schedule, name) not in (None, False):
                yield Problem(f"`{name}` is for a schedule with `event`", field=f"schedule.{name}")
        return
    if not is_topic(schedule.event):
        yield Problem(
            "not a topic", field="schedule.event", found=repr(schedule.event), allowed=TOPIC_FORMAT
        )
    yield from check_unplanned(schedule, "each event starts a run, so that none is skipped")
    if schedule.where is not None:
        yield from check_start_template(schedule, schedule.where, "schedule.where", True)
    if (template := schedule.overlap_by) is not None:
        field, allowed = "schedule.overlap_by", "a template, such as {{ event.customer }}"
        if not is_template(template):
            yield Problem("has no braces", field=field, found=repr(template)[:80], allowed=allowed)
        yield from check_start_template(schedule, template, field)


def check_unplanned(schedule: Schedule, starts: str) -> Iterator[Problem]:
    """Yields a problem for each field that only applies to planned ticks. `starts` is the reason
    why this schedule skips nothing."""
    for name in ("start", "end", "not_on"):
        if getattr(schedule, name):
            yield Problem("is for `cron` and `every`", field=f"schedule.{name}")
    overlap = overlap_of(schedule)
    if overlap in ("skip", "latest") and schedule.overlap_by is None:
        allowed = "queue, allow, cancel_old"
        yield Problem(starts, field="schedule.overlap", found=overlap, allowed=allowed)


def decide_start(
    schedule: Schedule,
    params: tuple[Param, ...],
    event: Any,
    at: int,
    request: EventRequest | None = None,
) -> EventStart:
    """Returns the effect of an event that was published at the wall time `at` (ms), with the params
    of the run."""
    scope = {"event": event, "tick": tick_scope(at, schedule.tz)}
    scope |= (request or EventRequest()).scope()
    scope[WARN] = refuse
    # An event that fails still holds back its group, and one that is filtered out needs none.
    group, why_no_group = _find_group(schedule.overlap_by, scope)
    try:
        if schedule.where is not None and not _holds(schedule.where, scope):
            return EventStart("skipped", reason="`where` is false")
        if why_no_group:
            raise ValueError(f"overlap_by: {why_no_group}")
        return EventStart("run", start_params(schedule, params, scope), group=group)
    except (InvalidInput, ValueError) as error:
        return EventStart("failed", reason=storable_reason(str(error)), group=group)


def _find_group(template: str | None, scope: dict[str, Any]) -> tuple[str, str]:
    """Returns the event's group, or "" and the reason. The number 7 and the text "7" are one."""
    if template is None:
        return "", ""
    try:
        value = evaluate(template, scope)
        if value is None or not (text := to_text(value)):
            return "", "the value is empty. To group such events, add | default('none', true)"
    except (TemplateError, ValueError) as error:
        return "", explain_error(error, template, scope)
    if len(text) > _MAX_GROUP or not text.isprintable():
        text = f"{ascii(text)[:_MAX_GROUP]}… {content_hash(ascii(text).encode())[:16]}"
    return text, ""


def _holds(where: str, scope: dict[str, Any]) -> bool:
    """Evaluates the condition `where`. Raises ValueError."""
    try:
        found = evaluate(where, {**scope, IS_CONDITION: True})
    except (TemplateError, ValueError) as error:
        raise ValueError(f"where: {explain_error(error, where, scope)}") from None
    if not isinstance(found, bool):
        raise ValueError(f"where: gives {found!r:.80}, and has to give true or false")
    return found
