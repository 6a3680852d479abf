"""A peer that drops all packets is noticed, and one that just doesn't read is left alone."""

import asyncio
import ctypes
import socket
import struct
from contextlib import closing, suppress

from grampus.cli.console import relay
from grampus.http_client.address import Address
from grampus.rpc import limits
from grampus.system import dead_peers
from tests.looped import looped
from tests.waiting import PATIENCE
from tests.waiting_async import until

SO_ATTACH_FILTER = 26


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
