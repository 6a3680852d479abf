"""Composes the text of notifications: each event, its reason, a link to the console, and commands
for the user. The functions have no side effects.

The module of each channel escapes the characters that have a special meaning there.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from grampus.api.schemas.base import time_text
from grampus.ledger.alerts.subjects import (
    BACKFILL,
    EXPIRY,
    INCIDENT,
    RESOLVED,
    SERVICE,
    START,
    UPDATE,
)
from grampus.ledger.alerts.titles import (
    APPROVAL,
    KIND_TEXTS,
    MAX_TITLE,
    MINOR_KINDS,
    describe,
    find_lead,
    plain,
    shorten,
    title_of,
)
from grampus.ledger.alerts.views import AlertView, NotificationView
from grampus.ledger.runs.story import listed, span

#: Maximum number of different alerts that a message describes, and of workflows that it counts.
MAX_SHOWN, MAX_COUNTED = 10, 10
#: Maximum length of a reason beside others, and of the whole text, in characters.
MAX_REASON, MAX_BODY = 180, 3_000
#: Maximum number of alerts with all fields in a message for programs, because receivers limit its
#: size.
MAX_LISTED = 50
_REPEATED = "You may have received this message before."


class Message(Struct, frozen=True):
    """A message for any channel. Receivers can recognize a repeated message by its `id`."""

    id: str
    #: One line.
    title: str
    #: Plain text below the title.
    body: str
    #: Page in the console, or "".
    url: str
    is_repeated: bool
    alerts: tuple[AlertView, ...]
    #: Number of all alerts, including those that are not in `alerts`.
    count: int
    #: The links to the console in `body`. All other links come from texts of users.
    links: frozenset[str] = frozenset()


def compose(
    cluster: str, console: str, view: NotificationView, alerts: Sequence[AlertView]
) -> Message:
    """Returns the message for a notification. `console` is the URL of the API, where the console
    is."""
    id, url = f"grampus-{cluster}-{view.id}", console
    lead = find_lead(view, alerts)
    if not alerts:
        lines = ["Alerts for this connection will arrive here.", "", "grampus alert list"]
    elif lead is not None:
        url = link_of(console, lead)
        lines = _describe_one(console, lead)
        others = [f"- {shorten(describe(one), MAX_REASON)}" for one in alerts if one is not lead]
        lines += ["", "Also about this run:", *others[:MAX_SHOWN]] if others else []
    else:
        lines = _describe_many(console, alerts, view.alerts)
    if view.is_repeated:
        lines = [_REPEATED, "", *lines]
    return Message(
        id, title_of(view, alerts), shorten("\n".join(lines), MAX_BODY),
        url, view.is_repeated, tuple(alerts), view.alerts,
        frozenset(link_of(console, alert) for alert in alerts),
    )  # fmt: skip


def abridge(message: Message) -> Message:
    """Returns a short form of a message, for a receiver that has refused the whole."""
    lines = ["The receiver rejected the full message.", "", "Alerts: grampus alert log -o json"]
    lines += [f"Console: {message.url}"] * bool(message.url)
    return replace(
        message, body="\n".join(lines), alerts=message.alerts[:1], links=frozenset({message.url})
    )


def to_document(message: Message, limit: int = MAX_LISTED) -> dict[str, Any]:
    """Returns the message for programs, as JSON values. It lists `limit` alerts at most."""
    return {
        "id": message.id,
        "dedup_key": message.id,
        "may_have_come_before": message.is_repeated,
        "title": message.title,
        "text": message.body,
        "url": message.url,
        "count": message.count,
        "alerts": [
            {
                "event": alert.event, "workflow": alert.workflow, "run": alert.run,
                "task": alert.task, "reason": alert.text,
                "title": shorten(describe(alert), MAX_TITLE), "at": time_text(alert.at),
                **({"owners": list(alert.owners)} if alert.owners else {}),
                **({"worker": alert.worker} if alert.worker else {}),
                **_describe_incident(alert),
            }
            for alert in message.alerts[:limit]
        ],
    }  # fmt: skip


def _describe_incident(alert: AlertView) -> dict[str, object]:
    if not alert.subject.startswith((INCIDENT, RESOLVED)):
        return {}
    incident = alert.subject.partition(" ")[2]
    return {"incident": incident, "resolved": alert.subject.startswith(RESOLVED)}


def link_of(console: str, alert: AlertView) -> str:
    if console and alert.subject in (SERVICE, UPDATE):
        return f"{console}/#/services/{alert.workflow}"
    if not console or not alert.run:
        return console
    return f"{console}/#/runs/{alert.run}" + (f"/{alert.task}" if alert.task else "")


def _describe_one(console: str, alert: AlertView) -> list[str]:
    """Returns the lines below the title of a message about one alert."""
    lines = [plain(alert.text)] if len(describe(alert)) > MAX_TITLE else []
    if alert.event == "failed":
        if alert.duration is not None:
            lines.append(f"It failed after {span(alert.duration)}.")
        if alert.is_over:
            lines.append(f"{alert.workflow} {_describe_end(alert)}.")
    if alert.event == APPROVAL and alert.duration is not None:
        lines.append(f"The question expires after {span(alert.duration)}.")
    if alert.worker:
        lines.append(f"Worker: {alert.worker}")
    if alert.owners:
        lines.append(_name_owners(alert))
    commands = _find_commands(alert)
    if console:
        commands.append(("Console", link_of(console, alert)))
    lines += [""] * bool(lines) + [f"{what}: {text}" for what, text in commands]
    return lines


def _name_owners(alert: AlertView) -> str:
    label = "Owner" if len(alert.owners) == 1 else "Owners"
    return shorten(f"{label}: {', '.join(alert.owners)}", MAX_REASON)


def _describe_end(alert: AlertView) -> str:
    """Returns the end of a sentence that says that a failure is over."""
    return "responds again" if alert.subject == SERVICE else "has succeeded since"


def _find_commands(alert: AlertView) -> list[tuple[str, str]]:
    """Returns commands that help the user with an alert, each after a label for it."""
    task = f" {alert.task}" if alert.task else ""
    logs = ("Logs", f"grampus run logs {alert.run}{task}")
    if alert.subject in (SERVICE, UPDATE):
        service = f"grampus service {{}} {alert.workflow}"
        return [("Logs", service.format("logs")), ("Story", service.format("story"))]
    if alert.subject.startswith(BACKFILL):
        backfill = alert.subject.removeprefix(BACKFILL)
        found = [("Runs", f"grampus backfill show {backfill}")]
        if alert.event == "failed":
            found += [logs] * bool(alert.run) + [("Again", f"grampus backfill retry {backfill}")]
        return found
    if alert.subject.startswith(START):
        return [("Ticks", f"grampus schedule ticks {alert.subject.removeprefix(START)}")]
    if alert.run:
        match alert.event:
            case "succeeded" | "recovered":
                return [("Story", f"grampus run history {alert.run}")]
            case "failed":
                return [logs, ("Again", f"grampus run retry {alert.run}")]
            case "approval":
                verbs = ("Approve", "Decline")
                return [(verb, f"grampus run {verb.lower()} {alert.run}{task}") for verb in verbs]
            case "warning":
                return [("Details", f"grampus run show {alert.run}"), logs]
            case "late":
                return [("Why", f"grampus run explain {alert.run}")]
            case _:
                return [logs]
    if alert.subject == EXPIRY:
        return [("Dates", "grampus cluster expiry")]
    if alert.subject.startswith((INCIDENT, RESOLVED)):
        return [("Status", "grampus cluster status")]
    if alert.event == "worker":
        return [("Workers", "grampus worker list")]
    if alert.event == "channel":
        return [("Messages", "grampus alert log")]
    if alert.workflow:
        return [("Runs", f"grampus run list --workflow {alert.workflow}")]
    return []


def _describe_many(console: str, alerts: Sequence[AlertView], count: int) -> list[str]:
    """Returns the counts by workflow, and the first different alerts with reason and link."""
    counts = Counter(
        (alert.workflow, alert.event)
        for alert in alerts
        if alert.workflow and alert.event != "worker"
    )
    over = {
        alert.workflow: _describe_end(alert)
        for alert in alerts
        if alert.is_over and alert.event == "failed"
    }
    owned = {alert.workflow: f" ({_name_owners(alert)})" for alert in alerts if alert.owners}
    lines = [
        f"{workflow}: {number} {KIND_TEXTS[event]}"
        + (f", {over[workflow]}" if event == "failed" and workflow in over else "")
        + owned.get(workflow, "")
        for (workflow, event), number in counts.most_common(MAX_COUNTED)
    ]
    if len(counts) > MAX_COUNTED:
        lines.append(f"and {len(counts) - MAX_COUNTED} more")
    lines += [""] * bool(lines)
    # Equal descriptions are shown once, with their number and a link to the first run. Alerts that
    # need no action by a user come last.
    same: dict[str, list[AlertView]] = {}
    for alert in sorted(alerts, key=lambda alert: alert.event in MINOR_KINDS):
        text = describe(alert)
        if not alert.subject.startswith(INCIDENT):  # Its remedy comes last.
            text = shorten(text, MAX_REASON)
        if alert.event == APPROVAL:  # Each question needs its own link.
            text += f" (run {alert.run}, {alert.task})"
        same.setdefault(text, []).append(alert)
    for text, each in list(same.items())[:MAX_SHOWN]:
        lines.append(f"- {text}" + (f" ({len(each)} times)" if len(each) > 1 else ""))
        if workers := sorted({alert.worker for alert in each if alert.worker}):
            lines.append(f"  on {listed(workers)}")
        if each[0].run:
            lines.append(f"  {link_of(console, each[0]) or 'grampus run show ' + each[0].run}")
    shown = sum(map(len, list(same.values())[:MAX_SHOWN]))
    if count > shown:
        are_questions = all(alert.event == APPROVAL for alert in alerts)
        command = "questions" if are_questions else "list --state FAILED"
        lines += ["", f"and {count - shown} more: grampus run {command}"]
    return lines
