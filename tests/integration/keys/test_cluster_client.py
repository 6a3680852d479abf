"""`ClusterClient` with three servers, while they are killed or isolated."""

from __future__ import annotations

import asyncio
from contextlib import aclosing
from pathlib import Path

import msgspec
import pytest

from grampus.clock import SystemClock
from grampus.cluster.client import ClusterClient
from grampus.cluster.client_side.messages import KeepAlive, PutKey, encode
from grampus.cluster.held_session import HeldSession
from grampus.cluster.monitor import About, ClusterMonitor, worker_key
from grampus.cluster.registrations import Registrations
from grampus.consensus.raft import forwarding
from grampus.errors import (
    Compacted,
    LockLost,
    NoQuorum,
    NotLeader,
    Refused,
    SessionUnknown,
    TooLarge,
    VersionMismatch,
)
from grampus.ledger.keys.commands import (
    Compact,
    Compare,
    GetDone,
    GetOp,
    PutOp,
    TxnDone,
    encode_command,
)
from grampus.rpc.wire.calls import ConnectionLost
from tests.integration.three_servers import Three, kept_anew, play
from tests.support.waiting import PATIENCE

pytestmark = pytest.mark.raft


def test_a_follower_catches_up_before_it_says_that_the_cluster_is_too_old(tmp_path: Path) -> None:
    async def scenario(ground: Three) -> None:
        leader, (follower, _) = await ground.leader(), await ground.followers()
        follower.cut = True
        raised = (await leader.keys.put(b"/version", b"next")).revision

        def check(commands):
            if follower.keys.watch_hub.revision < raised:
                raise VersionMismatch("too old")

        follower.replica.check_commands = check
        follower.cut = False
        assert await follower.replica.propose([encode_command(Compact(0, 0))])

    play(tmp_path, scenario)


def test_every_client_reads_what_another_wrote(tmp_path: Path) -> None:
    async def scenario(ground: Three) -> None:
        clients = [ground.client(server) for server in ground.servers]
        for number in range(30):
            writer, reader = clients[number % 3], clients[(number + 1) % 3]
            written = await writer.put(b"/a", b"%d" % number)
            got = await reader.get(b"/a")
            assert got.item is not None
            assert (got.item.value, got.item.modified) == (b"%d" % number, written.revision)
        first = clients[0]
        done = await first.txn([Compare(b"/b", "version", "=", 0)], [PutOp(b"/b", b"1")])
        assert done.succeeded
        page = await clients[1].range(b"/", 1)
        assert (len(page.items), page.more) == (1, True)
        assert (await clients[2].delete(b"/b")).count == 1
        assert (await first.get(b"/b")).item is None
        with pytest.raises(TooLarge):
            await first.put(b"k" * 513, b"")
        stale = await first.get(b"/a", stale=True)
        assert stale.revision >= first.seen.revision

    play(tmp_path, scenario)


def test_many_transactions_at_a_follower_read_a_large_value(tmp_path: Path) -> None:
    """The usual compare-and-set, which reads the present value if another client was first."""

    async def scenario(ground: Three) -> None:
        keys, value = (await ground.followers())[0].keys, b"x" * 60_000
        await keys.put(b"/a", value)
        is_old = Compare(b"/a", "value", "=", b"old")
        command = keys.writes.txn([is_old], [PutOp(b"/a", b"new")], [GetOp(b"/a")], None)
        answers: asyncio.Queue[object] = asyncio.Queue()
        for _ in range(16):
            keys.writes.submit(command, answers.put_nowait)
        for _ in range(16):
            done = await answers.get()
            assert isinstance(done, TxnDone), done
            (got,) = done.results
            assert isinstance(got, GetDone)
            assert got.items[0].value == value

    play(tmp_path, scenario)


def test_continues_while_servers_die_one_after_the_other(tmp_path: Path) -> None:
    async def scenario(ground: Three) -> None:
        client = ground.client(ground.servers[0])
        await client.put(b"/n", b"0")
        for server in ground.servers:
            await server.kill()
            session = await client.open_session("s", 20_000)
            await session.put(b"/n", server.member.name.encode())
            got = await client.get(b"/n")
            assert got.item is not None
            assert got.item.value == server.member.name.encode()
            await server.start()

    play(tmp_path, scenario)


def test_reports_a_missing_majority(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(ground: Three) -> None:
        last, *others = ground.servers
        client = ground.client(last)
        await client.put(b"/a", b"1")
        for server in others:
            await server.kill()
        monkeypatch.setattr(forwarding, "NO_LEADER_TIMEOUT_S", 0.3)
        while last.replica.leader_id or last.replica.leader_age_ms < 300:  # noqa: ASYNC110
            await asyncio.sleep(0.02)
        everywhere = ground.client()
        for one in (client, everywhere):
            with pytest.raises(NoQuorum):
                await one.put(b"/a", b"2", within=30)  # it fails before the timeout
        begun = asyncio.get_running_loop().time()
        with pytest.raises(NoQuorum):
            await everywhere.put(b"/a", b"2", within=30)
        assert asyncio.get_running_loop().time() - begun < 8
        with pytest.raises(NoQuorum):
            await client.get(b"/a", within=3)
        got = await client.get(b"/a", stale=True)
        assert got.item is not None
        assert got.item.value == b"1"

    play(tmp_path, scenario)


def test_a_watch_returns_each_change_once_while_servers_are_killed(tmp_path: Path) -> None:
    async def scenario(ground: Three) -> None:
        watcher, writer = ground.client(), ground.client()
        first = (await writer.put(b"/w/0", b"0")).revision
        told: list[tuple[int, bytes]] = []

        async def watch() -> None:
            async with aclosing(watcher.watch(b"/w/", first)) as pieces:
                async for piece in pieces:
                    told.extend((f.revision, c.key) for f in piece.facts for c in f.changes)
                    if told and told[-1][1] == b"/w/end":
                        return

        watching = asyncio.ensure_future(watch())
        wrote = [(first, b"/w/0")]
        session = await writer.open_session("w", 30_000)
        for number in range(1, 90):
            if number in (30, 60):
                at = next(
                    s for s in ground.servers if s.address == watcher._transport.route.current
                )
                await at.kill()
            key = b"/w/%d" % number
            wrote.append(((await session.put(key, b"")).revision, key))
            if number in (45, 75):
                await at.start()
        wrote.append(((await session.put(b"/w/end", b"")).revision, b"/w/end"))
        await watching
        assert told == wrote

    play(tmp_path, scenario)


def test_a_watch_of_compacted_history_fails(tmp_path: Path) -> None:
    async def scenario(ground: Three) -> None:
        client = ground.client()
        for number in range(5):
            await client.put(b"/a", b"%d" % number)
        leader = await ground.leader()
        now = leader.keys._clock.now()
        await leader.replica.propose([encode_command(Compact(now, now + 1))])
        with pytest.raises(Compacted) as told:
            async for _ in client.watch(b"/", 2):
                pass
        assert told.value.first == client.seen.revision + 1

    play(tmp_path, scenario)


def test_a_session_survives_its_leader_and_ends_with_its_client(tmp_path: Path) -> None:
    async def scenario(ground: Three) -> None:
        client, other = ground.client(), ground.client()
        session = await client.open_session("s", 3_000)
        first = (await session.put(b"/mine", b"1", ephemeral=True)).revision
        leader = await ground.leader()
        await leader.kill()
        await kept_anew(session)
        assert (await other.get(b"/mine")).item is not None
        client.close()  # as if the process had died
        assert not session.lives
        async with asyncio.timeout(PATIENCE), aclosing(other.watch(b"/mine", first)) as pieces:
            async for piece in pieces:
                if any(change.value is None for fact in piece.facts for change in fact.changes):
                    break
        with pytest.raises(SessionUnknown):
            await session.put(b"/mine", b"2")

    play(tmp_path, scenario)


def test_a_former_leader_prolongs_no_session(tmp_path: Path) -> None:
    async def scenario(ground: Three) -> None:
        old = await ground.leader()
        client = ground.client(old)
        session = await client.open_session("s", 5_000)
        await session.put(b"/mine", b"1", ephemeral=True)
        line = await client._transport.connect(old.address)
        old.cut = True
        for _ in range(20):  # it receives requests and still believes for a while that it leads
            with pytest.raises((NoQuorum, NotLeader)):
                await client._transport.send(line, encode(KeepAlive(session.session)), 4)
            if not old.replica.is_leader:
                break
        else:
            pytest.fail("it still leads")
        # The client has found the new leader meanwhile.
        assert session.lives
        new = await ground.leader()
        assert new is not old
        got = await client.get(b"/mine")
        assert got.item is not None

    play(tmp_path, scenario)


def test_an_isolated_client_gives_up_its_session_before_the_servers(tmp_path: Path) -> None:
    async def scenario(ground: Three) -> None:
        client, other = ground.client(), ground.client()
        session = await client.open_session("s", 1_000)
        token = await session.lock("job", 1)
        rival = await other.open_session("r", 20_000)
        waiting = asyncio.ensure_future(rival.lock("job", 20))
        await asyncio.sleep(0.3)

        async def lost(*_: object) -> None:
            await asyncio.Event().wait()

        client.keep_alive = lost  # type: ignore[method-assign]
        await session.wait_over()
        assert not waiting.done()
        assert await waiting > token
        with pytest.raises(SessionUnknown):
            await session.unlock("job")

    play(tmp_path, scenario)


def test_locks_pass_from_session_to_session_over_any_server(tmp_path: Path) -> None:
    async def scenario(ground: Three) -> None:
        holders = [
            await ground.client(server).open_session(server.member.name, 30_000)
            for server in ground.servers
        ]
        tokens: list[int] = []
        inside = 0

        async def work(number: int) -> None:
            nonlocal inside
            for _ in range(3):
                tokens.append(await holders[number].lock("job", 30))
                inside += 1
                await asyncio.sleep(0.01)
                assert inside == 1
                inside -= 1
                await holders[number].unlock("job")

        await asyncio.gather(*[work(number) for number in range(3)])
        assert len(tokens) == 9
        assert tokens == sorted(set(tokens))
        with pytest.raises(LockLost):
            await holders[0].unlock("job")
        await holders[0].lock("job", 1)
        with pytest.raises(Refused, match="is before you"):
            await holders[1].lock("job", 0.2)
        assert (await ground.client().range(b"/locks/")).items[0].session == holders[0].session

    play(tmp_path, scenario)


def test_every_server_refuses_requests_of_an_expired_session(tmp_path: Path) -> None:
    async def scenario(ground: Three) -> None:
        client = ground.client()
        session = await client.open_session("s", 20_000)
        origin = await session.next_origin()
        await session.put(b"/mine", b"1", ephemeral=True)
        await session.close()
        assert (await client.get(b"/mine")).item is None
        for server in ground.servers:
            line = await client._transport.connect(server.address)
            with pytest.raises(SessionUnknown):
                await client._transport.send(line, encode(PutKey(b"/late", b"", origin)), 5)
        assert (await client.get(b"/late")).item is None

    play(tmp_path, scenario)


def test_repeats_a_write_of_a_session_without_a_second_effect(tmp_path: Path) -> None:
    async def scenario(ground: Three) -> None:
        client = ground.client()
        session = await client.open_session("s", 30_000)
        put, lost = client._transport.send, 0

        async def forgetful(line: object, body: bytes, within: float) -> object:
            nonlocal lost
            answer = await put(line, body, within)  # type: ignore[arg-type]
            if b"/n" in body and lost < 5:
                lost += 1
                line.close("the answer is lost")  # type: ignore[attr-defined]
                raise ConnectionLost("lost")
            return answer

        client._transport.send = forgetful  # type: ignore[method-assign, assignment]
        for number in range(10):
            await session.put(b"/n", b"%d" % number)
        got = await client.get(b"/n")
        assert got.item is not None
        assert (got.item.version, lost) == (10, 5)

    play(tmp_path, scenario)


def test_writes_beyond_the_window_of_a_session_wait(tmp_path: Path) -> None:
    async def scenario(ground: Three) -> None:
        session = await ground.client().open_session("s", 30_000)
        await asyncio.gather(*[session.put(b"/k/%03d" % n, b"") for n in range(400)])
        assert len((await ground.client().range(b"/k/", 1000)).items) == 400

    play(tmp_path, scenario)


def test_answers_more_requests_than_may_run_at_a_time(tmp_path: Path) -> None:
    async def scenario(ground: Three) -> None:
        client = ground.client(await ground.leader())
        await client.put(b"/k", b"")
        written = await asyncio.gather(
            *[client.put(b"/k/%d" % n, b"") for n in range(600)],
            *[client.txn((), (PutOp(b"/t/%d" % n, b""),)) for n in range(100)],
            *[client.get(b"/k") for _ in range(100)],
        )
        assert len({done.revision for done in written[:700]}) == 700

    play(tmp_path, scenario)


def test_registrations_are_written_again_after_a_lost_session(
    tmp_path: Path,
) -> None:
    async def scenario(ground: Three) -> None:
        client, reader = ground.client(), ground.client()
        registrations = Registrations(client, "me", 5_000)
        running = asyncio.ensure_future(registrations.run())
        registrations.set(b"/servers/me", b"1")
        registrations.set(b"/servers/me", b"2")
        assert await until(reader, b"/servers/me", b"2")
        lost = registrations._session
        assert lost is not None
        await reader.end_session(lost.session, 5)
        registrations.set(b"/servers/me", b"3")
        assert await until(reader, b"/servers/me", b"3")
        leader = await ground.leader()
        await leader.kill()
        registrations.set(b"/servers/me", b"4")
        assert await until(reader, b"/servers/me", b"4")
        running.cancel()
        await asyncio.wait([running])
        assert (await reader.get(b"/servers/me")).item is None

    play(tmp_path, scenario)


async def until(client: ClusterClient, key: bytes, value: bytes) -> bool:
    for _ in range(200):
        item = (await client.get(key)).item
        if item is not None and item.value == value:
            return True
        await asyncio.sleep(0.05)
    return False


def test_lists_a_process_with_its_load_until_it_is_silent(tmp_path: Path) -> None:
    async def scenario(ground: Three) -> None:
        reader = ground.client()
        client = ground.client()
        registrations = Registrations(client, "w1", 2_000)
        about = {"name": "w1", "host": "h", "pid": 1, "group": "default", "slots": 2}
        key = worker_key("default", "w1")
        monitor = ClusterMonitor(registrations, key, about, SystemClock())
        running = asyncio.ensure_future(monitor.run())
        for _ in range(100):
            if (found := (await reader.get(key)).item) is not None:
                break
            await asyncio.sleep(0.05)
        assert found is not None
        told = msgspec.json.decode(found.value, type=About)
        assert (told.name, told.slots, told.heartbeat >= told.start_time) == ("w1", 2, True)
        assert 0 < told.memory < told.total_memory
        assert told.cpus > 0
        client.close()  # as if it had been killed
        for _ in range(100):
            if (await reader.get(key)).item is None:
                break
            await asyncio.sleep(0.05)
        else:
            pytest.fail("it is listed still")
        running.cancel()
        await asyncio.wait([running])

    play(tmp_path, scenario)


@pytest.mark.parametrize("confirmed_after", [0, 0.2])
def test_keys_move_to_a_session_with_another_ttl_without_a_gap(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, confirmed_after: float
) -> None:
    put = HeldSession.put

    async def slow_put(*arguments, **options):
        await put(*arguments, **options)
        await asyncio.sleep(confirmed_after)

    monkeypatch.setattr(HeldSession, "put", slow_put)

    async def scenario(ground: Three) -> None:
        client = ground.client(ground.servers[0])
        registrations = Registrations(client, "w", 10_000)
        running = asyncio.create_task(registrations.run())
        found = []
        for value, registrations.ttl in ((b"1", 10_000), (b"2", 60_000)):
            registrations.set(b"/w", value)
            while (item := (await client.get(b"/w")).item) is None or item.value != value:  # noqa: ASYNC110
                await asyncio.sleep(0.01)
            found.append(item)
        assert found[0].created == found[1].created
        assert found[0].session != found[1].session
        running.cancel()
        await asyncio.wait([running])
        assert (await client.get(b"/w")).item is None

    play(tmp_path, scenario)
