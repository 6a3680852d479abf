"""Rare failures of the metadata center that a critical reader of the code would try, with three
servers.
"""

from __future__ import annotations

import asyncio
from contextlib import aclosing
from pathlib import Path

import pytest

from grampus.cluster import client as keys_client
from grampus.cluster.client import ClusterClient
from grampus.cluster.client_side.messages import (
    CloseSession,
    DeleteKeys,
    GetRange,
    OpenSession,
    PutKey,
    Request,
    Transact,
    View,
    encode,
)
from grampus.errors import (
    GrampusError,
    NoQuorum,
    NotLeader,
    OutcomeUnknown,
    ServerUnreachable,
    WrongHistory,
)
from grampus.ledger.keys.commands import Origin
from tests.integration.three_servers import OneServer, Three, kept_anew, play

pytestmark = pytest.mark.raft


def test_does_not_forward_the_end_of_a_session_to_a_new_leader(
    tmp_path: Path,
) -> None:
    async def scenario(ground: Three) -> None:
        old = await ground.leader()
        client = ground.client()
        session = await client.open_session("s", 10_000)
        await session.put(b"/mine", b"1", ephemeral=True)
        old.cut = True
        # As if no keep-alive had arrived for long. No other server accepts this proposal.
        ending = asyncio.ensure_future(old.keys.sessions._expire([session.session]))
        new = await _another(ground, old)
        await _kept(client, session.session)
        old.cut = False
        await ending
        await client.put(b"/after", b"1")
        got = await client.get(b"/mine")
        assert got.item is not None
        await _kept(client, session.session)
        assert new.replica.is_leader

    play(tmp_path, scenario)


async def _another(ground: Three, old: OneServer) -> OneServer:
    """Waits for a leader other than the old one and returns it."""
    while True:
        if (new := await ground.leader()) is not old:
            return new
        await asyncio.sleep(0.05)


async def _kept(client: ClusterClient, session: int) -> None:
    """Returns once a leader has confirmed the session. Raises SessionUnknown when it is over."""
    while True:
        try:
            return await client.keep_alive(session, 1)
        except (NotLeader, NoQuorum, ServerUnreachable, OutcomeUnknown):
            await asyncio.sleep(0.05)


@pytest.mark.parametrize("held", [False, True], ids=["cut off", "held"])
def test_keep_alives_change_to_another_server(tmp_path: Path, held: bool) -> None:
    async def scenario(ground: Three) -> None:
        old = await ground.leader()
        client = ground.client(old, *ground.servers)
        session = await client.open_session("s", 6_000)
        old.cut, old.held = True, held
        new = await _another(ground, old)
        await kept_anew(session)
        assert new.keys.sessions._core.sessions == 1

    play(tmp_path, scenario)


def test_a_watch_leaves_an_isolated_server(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(keys_client, "WATCH_WAIT_MS", 500)

    async def scenario(ground: Three) -> None:
        lonely, _ = await ground.followers()
        watcher, writer = ground.client(lonely), ground.client(await ground.leader())
        async with aclosing(watcher.watch(b"/w")) as pieces:
            first = (await anext(pieces)).until
            lonely.cut = True
            written = await writer.put(b"/w", b"1")
            async for piece in pieces:
                if piece.facts:
                    break
        assert written.revision > first
        assert [fact.revision for fact in piece.facts] == [written.revision]

    play(tmp_path, scenario)


@pytest.mark.parametrize("stale", [False, True])
def test_an_idle_watch_of_an_isolated_server_fails_unless_stale(
    tmp_path: Path, stale: bool
) -> None:
    async def scenario(ground: Three) -> None:
        lonely, _ = await ground.followers()
        async with aclosing(lonely.keys.watch(b"/", None, View(stale), 0.1)) as pieces:
            await anext(pieces)
            lonely.cut = True
            if stale:
                assert [(await anext(pieces)).facts for _ in range(20)] == [()] * 20
                return
            with pytest.raises(NoQuorum):
                async for _ in pieces:
                    pass

    play(tmp_path, scenario)


HUGE = 2**63


@pytest.mark.parametrize(
    "request_",
    [
        PutKey(b"/a", b"", Origin(HUGE)),
        PutKey(b"/a", b"", Origin(1, HUGE)),
        DeleteKeys(b"/a", False, Origin(1, 1, HUGE)),
        Transact((), (), (), Origin(HUGE)),
        CloseSession(HUGE),
        OpenSession("i" * 129, "s", 5_000),
        GetRange(b"/", -2),
    ],
    ids=lambda request: type(request).__name__,
)
def test_proposes_nothing_that_the_ledger_cannot_store(tmp_path: Path, request_: Request) -> None:
    async def scenario(ground: Three) -> None:
        client = ground.client()
        await client.put(b"/a", b"1")
        line = await client._transport.connect(ground.servers[0].address)
        with pytest.raises(GrampusError, match="cannot be read"):
            await client._transport.send(line, encode(request_), 4)
        await client.put(b"/a", b"2")
        assert all(server.replica.failure is None for server in ground.servers)

    play(tmp_path, scenario)


def test_never_returns_to_an_older_cluster_history(
    tmp_path: Path,
) -> None:
    async def scenario(ground: Three) -> None:
        old, recovered, other = ground.servers
        client = ground.client()
        await client.put(b"/a", b"1")
        await recovered.keys.get(b"/a")  # it has applied the write by now
        recovered.keys.history, recovered.ahead = "h2", 2**32
        newer = ground.client(recovered)
        assert (await newer.get(b"/a", stale=True)).item is not None
        assert newer.seen.history == "h2"
        await recovered.kill()
        for server in (old, other):
            with pytest.raises(WrongHistory, match="has left"):
                await newer._transport.connect(server.address)
        with pytest.raises(GrampusError):
            await newer.put(b"/a", b"2", within=1)
        with pytest.raises(GrampusError):
            await newer.get(b"/a", stale=True, within=1)
        got = await client.get(b"/a")
        assert got.item is not None
        assert got.item.value == b"1"

    play(tmp_path, scenario)
