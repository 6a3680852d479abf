"""A worker's routes outlast its restart."""

from unittest.mock import AsyncMock, Mock

from grampus.protocol import PROTOCOL_VERSION, Hello
from grampus.worker.link import routes
from tests.support.looped import looped

LEADER, FOLLOWER = ("127.0.0.1", 1), ("127.0.0.1", 2)


@looped
async def test_a_restart_begins_with_the_last_routes(tmp_path, monkeypatch):
    async def answers(self, server, dialer, timeout_s):
        return is_open or dialer is not self._direct

    def start():
        hello = Hello(PROTOCOL_VERSION, "", "worker", "w", "", "")
        return routes.Routes([FOLLOWER], hello, None, file=tmp_path / "routes.json")

    monkeypatch.setattr(routes.Routes, "_answers", answers)
    monkeypatch.setattr(routes, "SEARCH_DELAY_S", 0)
    (tmp_path / "routes.json").write_bytes(b"[[\xff")
    for is_open in (False, True, False):
        await start()._search(LEADER)
        assert start().is_direct(LEADER) == is_open


@looped
async def test_a_callback_through_a_follower_says_what_it_is():
    known = routes.Routes([FOLLOWER], Hello(PROTOCOL_VERSION, "", "worker", "w", "", ""), None)
    known._entries[LEADER], known.prepare_through = FOLLOWER, AsyncMock()
    await known.prepare_callback(LEADER)
    known.prepare_through.assert_awaited_once_with(FOLLOWER, "127.0.0.1:1", is_callback=True)


@looped
async def test_searches_that_find_nothing_become_rarer_until_a_registration(monkeypatch):
    monkeypatch.setattr(routes.Routes, "_find_entry", AsyncMock(return_value=None))
    monkeypatch.setattr(routes, "asyncio", Mock(sleep=(sleep := AsyncMock())))
    searching = routes.Routes([FOLLOWER], Hello(PROTOCOL_VERSION, "", "worker", "w", "", ""), None)
    for _ in range(6):
        await searching._search(LEADER)
    searching.on_registered(FOLLOWER, [FOLLOWER], Mock(route="", passed_on_by=""))
    await searching._search(LEADER)
    assert [call.args[0] for call in sleep.mock_calls] == [0.2, 0.4, 0.8, 1.6, 3.0, 3.0, 0.2]
