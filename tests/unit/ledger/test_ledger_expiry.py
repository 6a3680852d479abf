"""When tokens, certificates and old snapshots raise alerts."""

import asyncio
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from grampus.domain.access.caller import NODE_USER
from grampus.domain.access.people import ApiToken, TokenKind
from grampus.domain.cluster.expiry import DAY_MS as DAY
from grampus.domain.cluster.expiry import Expiring, find_notice
from grampus.ledger.access.commands import CreateApiToken, RevokeApiToken
from grampus.ledger.alerts.commands import AddAlertRule, MuteAlerts
from grampus.ledger.expiry.commands import PublishAuthority, ReportExpiry, SetSnapshotAge
from grampus.ledger.expiry.queries import read_authority
from grampus.server.maintenance.expiry_watch import ExpiryWatch
from tests.support.worlds.runs_book import Book


class Server:
    """An `ExpiryWatch` on a ledger in memory."""

    def __init__(self, **options):
        self.book, self.day = Book(**options), 0
        self.watch = ExpiryWatch(self, self, SimpleNamespace(now=lambda: self.day * DAY))

    async def query(self, query, *args):
        return query(self.book.queries, *args)

    async def propose(self, command):
        return [self.book.do(command)]

    async def read_barrier(self):
        return

    def add_rule(self, channel, event="worker"):
        self.book.do(AddAlertRule(0, (event,), "*", channel, "ann"))

    def alerts_until(self, last):
        """Checks twice a day, and returns the day and channel of all alerts."""

        async def check():
            for self.day in range(self.day, last + 1):  # noqa: B020
                await self.watch.check()
                index = self.book.index
                await self.watch.check()
                assert self.book.index == index, "a repeated check must propose nothing"

        asyncio.run(check())
        return list(self.book.ledger.database.query(f"SELECT at / {DAY}, channel FROM alert"))


def token(id, days, kind=TokenKind.TOKEN):
    row = ApiToken(id=id, person=NODE_USER, kind=kind, hash=b"x", created=0, expires=days * DAY,
                   label=id)  # fmt: skip
    return CreateApiToken(0, row)


def test_each_rule_hears_of_a_token_once_per_stage():
    server = Server()
    server.add_rule("ops")
    server.add_rule("team", "failed")
    server.book.do(token("ci", 90), token("old", 90), token("browser", 30, TokenKind.BROWSER))
    server.book.do(RevokeApiToken(1, "old"))
    assert server.alerts_until(80) == [(76, "ops")]
    server.add_rule("new")
    assert server.alerts_until(95) == [(76, "ops"), (80, "new"), (88, "ops"), (88, "new")]


def test_a_mute_delays_the_alert_and_two_servers_raise_one():
    server = Server()
    server.add_rule("ops")
    server.book.do(token("ci", 90), MuteAlerts(0, "*", 80 * DAY, "ann"))
    assert server.alerts_until(81) == [(80, "ops")]
    server.book.do(*[ReportExpiry(81 * DAY, "key", "text")] * 2)
    assert server.alerts_until(81) == [(80, "ops"), (81, "ops")]


def test_an_old_snapshot_is_reported_until_there_is_a_new_one():
    server = Server()
    server.add_rule("ops")
    assert server.alerts_until(10) == []
    server.book.do(SetSnapshotAge(10 * DAY, 2 * DAY))
    assert [day for day, _ in server.alerts_until(15)] == [12, 14]
    server.watch.on_snapshot()
    assert [day for day, _ in server.alerts_until(17)] == [12, 14, 17]
    server.book.do(SetSnapshotAge(17 * DAY, 0))
    assert len(server.alerts_until(25)) == 3


def test_the_ledger_keeps_the_newest_authority():
    book = Book()
    book.do(PublishAuthority(1, b"first"), PublishAuthority(2, b"second"))
    assert read_authority(book.queries) == b"second"


def test_every_server_adopts_a_renewed_authority():
    server = Server()
    server.watch.tls = Mock(expiring=list)
    server.book.do(PublishAuthority(1, b"renewed"))
    asyncio.run(server.watch.check())
    server.watch.tls.adopt_authority.assert_called_with(b"renewed")


@pytest.mark.parametrize("days", [6, 47, 90, 398])
def test_a_certificate_that_is_renewed_in_time_gets_no_warning(days):
    certificate = Expiring("certificate", "example.org", 0, days * DAY)
    assert find_notice(certificate, days * DAY * 3 // 4) is None
    assert "example.org expires in" in find_notice(certificate, (days - 1) * DAY).text
    assert "has expired" in find_notice(certificate, days * DAY).text
