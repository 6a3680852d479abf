"""The loopback port that leads tasks to an API that only their worker reaches."""

import asyncio
from contextlib import suppress
from types import SimpleNamespace
from unittest.mock import Mock
from urllib.parse import urlsplit

import pytest
from msgspec import Struct

from grampus.protocol import Assign, Ping
from grampus.rpc.dialer import DIRECT
from grampus.worker.link import api_port
from grampus.worker.link.api_port import LOOPBACK, ApiPort
from tests.support.looped import looped
from tests.support.ports import free_port
from tests.support.waiting import PATIENCE


async def shout(reader, writer):
    with suppress(ConnectionError):
        writer.write((await reader.readline()).upper())
    writer.close()


@looped
async def test_tasks_get_the_port_only_while_the_servers_url_is_out_of_reach(tmp_path):
    async with asyncio.timeout(PATIENCE), await asyncio.start_server(shout, LOOPBACK) as api:
        address = api.sockets[0].getsockname()
        routes = SimpleNamespace(prepare_for_api=lambda: DIRECT.prepare(*address))
        port, changes = ApiPort(routes, tmp_path / "port"), asyncio.Queue()
        port.on_changed = lambda: changes.put_nowait(port.amend_urls(()))
        running = asyncio.create_task(port.run())

        port.on_registered((f"https://{LOOPBACK}:{free_port()}",), is_direct=True)
        (url,) = await changes.get()
        for word in (b"one\n", b"two\n"):
            reader, writer = await asyncio.open_connection(LOOPBACK, urlsplit(url).port)
            writer.write(word)
            assert await reader.readline() == word.upper()
            writer.close()

        port.on_registered((f"https://{LOOPBACK}:{address[1]}",), is_direct=True)
        assert await changes.get() == ()
        port.on_registered((), is_direct=False)
        assert port.amend_urls(()) == (url,), "the first task on a detour can't wait for a probe"
        running.cancel()
        await asyncio.wait([running])


@pytest.mark.parametrize("is_dropped", [True, False])
@looped
async def test_the_first_task_has_the_port_if_a_firewall_drops_the_probe(
    tmp_path, monkeypatch, is_dropped
):
    async def open_socket(*_):
        return await asyncio.Event().wait() if is_dropped else Mock()

    monkeypatch.setattr(api_port, "DIRECT", SimpleNamespace(open_socket=open_socket))
    monkeypatch.setattr(api_port, "FIRST_PROBE_S", 0 if is_dropped else PATIENCE)
    port, urls = ApiPort(None, tmp_path / "port"), (f"https://{LOOPBACK}:9",)
    await port.probe_first(urls)
    port.on_registered(urls, is_direct=True)
    assert len(port.amend_urls(urls)) == 1 + is_dropped
    # A failover doesn't wait.
    monkeypatch.setattr(api_port, "DIRECT", None)
    await port.probe_first((f"https://{LOOPBACK}:10",))
    if is_dropped:
        port._listener.close()


def test_only_assignments_get_the_port_before_their_servers(tmp_path):
    class Invocation(Struct):
        api: object = None
        endpoint: object = None

    class Servers(Struct):
        servers: tuple[str, ...] = ()

    port = ApiPort(None, tmp_path / "port")
    port._url = "own"
    assert port.amend(ping := Ping(1)) is ping
    for given, amended in [
        (Invocation(), Invocation()),
        (Invocation(Servers(("a",)), Servers()), Invocation(Servers(("own", "a")), Servers())),
        (Invocation(None, Servers(("a",))), Invocation(None, Servers(("own", "a")))),
    ]:
        assert port.amend(Assign(1, 1, given)).invocation == amended
