"""A worker's routes outlast its restart."""

from grampus.protocol import PROTOCOL_VERSION, Hello
from grampus.worker.link import routes
from tests.looped import looped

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
