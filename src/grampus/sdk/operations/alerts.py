"""Manages alerts, the messages about runs, and the rules for them. See `Client().alerts`."""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator

import msgspec

from grampus.domain.scalars.duration import parse_duration
from grampus.http_client.transport import Transport
from grampus.sdk.answers.alerts import AlertRule, Mute, Notification, WaitingAlerts
from grampus.sdk.http.documents import API, Documents
from grampus.sdk.http.naming import as_list

RULES, MUTES, NOTIFICATIONS = "/alerts/rules", "/alerts/mutes", "/alerts/notifications"
#: Timeout of `test`, and time between two requests for the outcome, in seconds.
TEST_TIMEOUT_S, TEST_INTERVAL_S = 45.0, 0.3


class _Created(msgspec.Struct):
    id: int


class _Page(msgspec.Struct):
    waiting: list[WaitingAlerts]


class Alerts:
    """Manages alert rules and notifications.

        client.alerts.add("failed", to="team")
        client.alerts.add(["failed", "late"], to="ops", workflows="etl_*")

    Alerts go to mail, slack, teams, discord, pagerduty or webhook connections: see
    `Client.connections`. A workflow can also declare its own notifications with `Notify`.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._api = Documents(transport)

    def add(
        self,
        on: str | Iterable[str],
        *,
        to: str = "",
        run: str = "",
        workflows: str = "*",
        tags: str | Iterable[str] = (),
        owners: str | Iterable[str] = (),
    ) -> AlertRule:
        """Adds a rule, or returns the same one if it is there. Raises NotFound without such a
        connection or workflow.

        `on`: `failed`, `succeeded`, `recovered`, `retry`, `lost`, `late`, `warning` or `worker`,
            or several.
        `to`: name of a connection.
        `run`: instead of `to`, a workflow that is started with the alerts as its param `alert`.
        `workflows`: a name, `etl_*`, or `*`.
        `tags`, `owners`: only workflows that have all of them."""
        kinds = as_list(on)
        body = {"on": kinds, "to": to or None, "run": run or None, "workflows": workflows}
        body |= {"tags": as_list(tags), "owners": as_list(owners)}
        return self._api.post(RULES, AlertRule, body)

    def rules(self) -> list[AlertRule]:
        """Returns all alert rules, except those declared in workflow definitions."""
        return self._api.items(RULES, AlertRule)

    def remove(self, id: int) -> None:
        """Removes a rule. Raises NotFound."""
        self._api.do("DELETE", f"{RULES}/{id}")

    def mute(self, workflows: str, duration: str | float) -> Mute:
        """Mutes alerts for these workflows for a while. Muted alerts aren't sent later.

        `duration`: seconds, or a string such as `2h`. Pass 0 to unmute.
        """
        body = {"workflows": workflows, "seconds": -(-parse_duration(duration) // 1000)}
        response = self._transport.request("PUT", API + MUTES, body=body)
        return msgspec.json.decode(response.content, type=Mute)

    def muted(self) -> list[Mute]:
        """Returns what is muted now."""
        return self._api.items(MUTES, Mute)

    def log(self, to: str = "", limit: int | None = None) -> Iterator[Notification]:
        """Yields the messages of the last 90 days, newest first. `to`: only those for this
        connection."""
        return self._api.pages(NOTIFICATIONS, Notification, {"to": to or None}, limit=limit)

    def waiting(self) -> list[WaitingAlerts]:
        """Returns how many alerts are queued for each connection's next message."""
        return self._api.get(NOTIFICATIONS, _Page, {"limit": 1}).waiting

    def show(self, id: int) -> Notification:
        """Returns a message with its alerts. Raises NotFound."""
        return self._api.get(f"{NOTIFICATIONS}/{id}", Notification)

    def test(self, to: str) -> Notification:
        """Sends a test message, and returns it with its outcome: `sent` or `undeliverable`. If
        it has not reached all recipients, it has an `error`. Raises NotFound without such a
        connection."""
        id = self._api.post(NOTIFICATIONS, _Created, {"to": to}, idempotent=False).id
        end = time.monotonic() + TEST_TIMEOUT_S
        while (found := self.show(id)).ended is None and time.monotonic() < end:
            time.sleep(TEST_INTERVAL_S)
        return found
