"""A peer that drops all packets is noticed, and one that just doesn't read is left alone."""

import asyncio
import ctypes
import socket
import struct
from contextlib import closing, suppress

import pytest

from grampus.cli.console import relay
from grampus.gateway import proxy
from grampus.gateway.connections.client_connection import ClientConnection
from grampus.gateway.relay_router import RelayRouter
from grampus.http_client.address import Address
from grampus.rpc import limits
from grampus.system import dead_peers
from tests.support.looped import looped
from tests.support.waiting import PATIENCE
from tests.support.waiting_async import until

SO_ATTACH_FILTER, TCP_RTO_MAX_MS = 26, 44


def go_deaf(sock):
    """The kernel drops every packet for this socket, as if its machine were gone."""
    drop_all = ctypes.create_string_buffer(struct.pack("HBBI", 6, 0, 0, 0))
    program = struct.pack("HP", 1, ctypes.addressof(drop_all))
    sock.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, program)


def as_node(writer):
    limits.set_socket_options(writer.get_extra_info("socket"))


def as_client(writer):
    dead_peers.watch_stream(writer, 1)


@looped
async def test_only_dead_peers_are_cut_off(monkeypatch):
    monkeypatch.setattr(limits, "NODE_SILENCE_S", 1)
    monkeypatch.setattr(dead_peers, "CHECK_EVERY_S", 0.1)
    much = 16 << 20
    dead = {(watch, size, True) for watch in (as_node, as_client) for size in (0, 1, much)}
    alive = {(as_node, 0, False), (as_node, 1, False), (as_client, much, False)}
    writers, peers = {}, []
    with socket.create_server(("127.0.0.1", 0)) as listener:
        for case in dead | alive:
            watch, size, is_dead = case
            _, writer = await asyncio.open_connection(*listener.getsockname())
            writers[case] = writer
            peers.append(listener.accept()[0])
            watch(writer)
            if is_dead:
                go_deaf(peers[-1])
            writer.write(bytes(size))

    def closed():
        return {case for case, writer in writers.items() if writer.is_closing()}

    await until(lambda: closed() >= dead)
    assert closed() == dead
    for writer, peer in zip(writers.values(), peers, strict=True):
        writer.transport.abort()
        peer.close()
        with suppress(OSError):
            await writer.wait_closed()


def test_a_peer_that_does_not_read_is_probed_often_enough_to_notice_its_death():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        try:
            listener.getsockopt(socket.IPPROTO_TCP, TCP_RTO_MAX_MS)
        except OSError:
            pytest.skip("it needs Linux 6.15")
        dead_peers.probe_when_idle(listener, 30)
        with socket.create_connection(listener.getsockname()), listener.accept()[0] as accepted:
            assert 2 * accepted.getsockopt(socket.IPPROTO_TCP, TCP_RTO_MAX_MS) < 30_000


def test_an_older_kernel_still_probes_idle_connections(monkeypatch):
    monkeypatch.setattr(dead_peers, "_TCP_RTO_MAX_MS", 9_999)
    with socket.socket() as sock:
        dead_peers.probe_when_idle(sock, 30)
        assert sock.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)


@looped
async def test_a_relay_gives_a_dead_gateway_only_the_time_of_a_node(monkeypatch):
    monkeypatch.setattr(proxy, "NODE_SILENCE_S", 1)
    monkeypatch.setattr(proxy, "CHECK_EVERY_S", 0)
    monkeypatch.setattr(ClientConnection, "check", lambda *_: None)  # No other limit applies.
    async with asyncio.TaskGroup() as tasks:
        near = proxy.Proxy(RelayRouter(), tasks, is_relay=True)
        listener = socket.create_server(("127.0.0.1", 0))
        checks = tasks.create_task(near.run())
        async with await near.listen(listener):
            with socket.create_connection(listener.getsockname()) as gateway:
                await until(lambda: near.clients)
                (client,) = near.clients
                sock = client.transport.get_extra_info("socket")
                assert sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE) == 1
                go_deaf(gateway)
                client.transport.write(b"x")
                await until(lambda: not near.clients)
            near.close()
        checks.cancel()


@looped
async def test_the_console_relay_notices_that_its_only_server_is_dead(monkeypatch):
    monkeypatch.setattr(relay, "CLIENT_SILENCE_S", 0)
    monkeypatch.setattr(dead_peers, "CHECK_EVERY_S", 0.1)
    request = b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n"
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.setblocking(False)
        address = Address(f"http://127.0.0.1:{server.getsockname()[1]}", "secret", None)
        async with await relay.Relay([address]).start(0) as listener:
            reader, browser = await asyncio.open_connection(*listener.sockets[0].getsockname())
            browser.write(request)
            peer, _ = await asyncio.get_running_loop().sock_accept(server)
            with peer, closing(browser):
                go_deaf(peer)
                browser.write(request)
                assert await asyncio.wait_for(reader.read(), PATIENCE) == b""
