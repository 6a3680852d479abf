"""A receiver that answers with Retry-After, and further messages for it."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

import pytest

from grampus.domain.secrets.connection import Connection, ConnectionKind
from grampus.scheduler.core.notifications import TryResult
from grampus.server.alerts.delivery import Delivery
from grampus.server.alerts.receiver_pauses import MAX_PAUSE_MS
from tests.integration.alerts.test_alert_channels import CONSOLE, failure, no_runs, view
from tests.support.fakes.receivers import Answer, WebReceiver, receiving


class Leader:
    """Sends messages to a webhook, with a clock that stands still."""

    def __init__(self, web: WebReceiver) -> None:
        self.web, self.url, self.clock = web, web.url, 1_000
        self._delivery = Delivery("c1", self, self, lambda: CONSOLE, no_runs)

    def connection(self, name: str) -> Connection:
        return Connection(ConnectionKind.WEBHOOK, {"url": self.url})

    def ticks(self) -> int:
        return self.clock

    now = ticks

    def send(self, **fields: object) -> TryResult:
        sending = self._delivery.deliver(view(**fields), [failure()], self.clock + 20_000)
        return asyncio.run(sending)


@pytest.fixture
def leader() -> Iterator[Leader]:
    """Its first message was refused for a day."""
    with receiving(Answer(429, {"Retry-After": "86400"}), Answer()) as web:
        leader = Leader(web)
        assert leader.send(id=1).retry_after == 86_400_000
        yield leader


def test_other_messages_wait_but_not_for_a_day(leader: Leader) -> None:
    leader.clock += 10_000
    held = leader.send(id=2)
    assert "Retry-After" in held.error
    assert (held.retry_after, held.may_have_arrived) == (MAX_PAUSE_MS - 10_000, False)
    assert len(leader.web.received) == 1
    leader.clock += held.retry_after
    assert leader.send(id=2) == TryResult()


def test_other_channels_do_not_wait(leader: Leader) -> None:
    assert leader.send(id=2, channel="ops") == TryResult()
    assert leader.send(id=3).retry_after


def test_a_test_that_arrives_ends_the_pause(leader: Leader) -> None:
    assert leader.send(id=2, is_test=True) == TryResult()
    assert leader.send(id=3) == TryResult()


def test_a_change_of_the_connection_ends_the_pause(leader: Leader) -> None:
    leader.url += "/other"
    assert leader.send(id=2) == TryResult()
