"""The alert about a worker that can't run tasks."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

from grampus.domain.cluster.worker_trouble import STOPPING
from grampus.ledger.apply_versions import TROUBLE_ALERT_VERSION
from grampus.ledger.commands import RaiseVersion
from grampus.protocol import Load
from grampus.scheduler.workers.trouble_alerts import TroubleAlertDriver
from tests.unit.alerts_book import Alerts


def test_lasting_trouble_is_reported_once_until_the_worker_was_well_for_an_hour() -> None:
    book, now, loads = Alerts(version=9), [0], {99: None}
    book.rule("worker")

    async def propose(command):
        return [book.do(command)]

    async def query(ask, *arguments):
        return ask(book.queries, *arguments)

    def check(minute, trouble):
        now[0], loads[book.session] = 60_000 * minute, Load(book.session, 0, 0, trouble)
        asyncio.run(driver.check(book.epoch))
        return [alert[3] for alert in book.waiting()]

    server = SimpleNamespace(propose=propose, query_with_retries=query)
    clock = SimpleNamespace(ticks=lambda: now[0], now=lambda: now[0])
    driver = TroubleAlertDriver(server, server, clock, lambda: loads)
    assert check(0, "full") == check(1, "full") == []
    book.do(RaiseVersion(0, TROUBLE_ALERT_VERSION))
    assert check(2, STOPPING) == check(3, STOPPING) == check(4, "full") == []
    assert check(5, "full") == ["worker w1 (group default) can't run tasks: full"]
    assert len(check(6, "")) == len(check(7, "full")) == len(check(8, "full")) == 1
    assert len(check(9, "")) == len(check(70, "gone")) == 1
    assert check(71, "gone")[1].endswith("gone")
