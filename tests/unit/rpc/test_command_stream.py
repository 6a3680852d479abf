"""The stream of a command delivers each frame once and in order, and only from its other end."""

import os
import random
import socket

import pytest

from grampus.rpc.wire import command_stream
from grampus.rpc.wire.command_stream import CommandStream, Kind

KEY = bytes(32)


@pytest.fixture
def ends(monkeypatch):
    monkeypatch.setattr(command_stream, "HEARTBEAT_S", 0)
    monkeypatch.setattr(command_stream, "WINDOW_BYTES", 100_000)
    both = CommandStream(KEY, is_client=True), CommandStream(KEY, is_client=False)
    yield both
    for each in both:
        each.detach()


def connect(ends):
    for end, sock in zip(ends, socket.socketpair(), strict=True):
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
        end.attach(sock)


@pytest.mark.parametrize("seed", range(5))
def test_frames_arrive_once_and_in_order_however_connections_break(ends, seed):
    draw = random.Random(seed)
    sent = {end: [os.urandom(draw.choice([0, 1, 30_000])) for _ in range(60)] for end in ends}
    waiting, got = {end: list(sent[end]) for end in ends}, {end: [] for end in ends}
    connect(ends)
    for _ in range(5_000):
        end = draw.choice(ends)
        if waiting[end] and end.has_room:
            end.send(Kind.STDIN, waiting[end].pop(0))
        end.wait()
        if end.inbox and draw.random() < 0.5:
            got[end].append(end.inbox.popleft()[1])
            end.confirm(len(got[end][-1]))
        if draw.random() < 0.005:
            connect(ends)
    assert list(got.values()) == list(sent.values())[::-1]


def test_a_receiver_that_delivers_nothing_stops_the_sender_but_still_hears_it_hang_up(ends):
    client, carrier = ends
    connect(ends)
    for _ in range(200):
        if client.has_room:
            client.send(Kind.STDIN, bytes(10_000))
        client.wait()
        carrier.wait()
    client.hang_up()
    client.wait()
    carrier.wait()
    assert (len(carrier.inbox), carrier.has_hung_up) == (10, True)


def test_a_sender_that_ignores_the_window_is_cut_off(ends):
    client, carrier = ends
    connect(ends)
    for _ in range(200):
        client.send(Kind.STDIN, bytes(10_000))
        client.wait()
        carrier.wait()
    assert (len(carrier.inbox), carrier.is_connected) == (20, False)


@pytest.mark.parametrize(
    ("key", "is_client", "number", "flipped"),
    [(b"x" * 32, True, 0, None), (KEY, False, 0, None), (KEY, True, 1, None)]
    + [(KEY, True, 0, position) for position in (1, 12, 16)],
)
def test_a_frame_that_is_not_the_clients_next_one_ends_the_connection(
    ends, key, is_client, number, flipped
):
    carrier, (near, far) = ends[1], socket.socketpair()
    frame = bytearray(CommandStream(key, is_client=is_client)._seal(Kind.STDIN, number, b"secret"))
    assert b"secret" not in frame
    if flipped:
        frame[flipped] ^= 1
    carrier.attach(far)
    with near:
        near.sendall(frame)
        carrier.wait()
        assert (len(carrier.inbox), carrier.is_connected) == (0, False)
