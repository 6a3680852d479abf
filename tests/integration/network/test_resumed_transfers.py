"""Bundles, models and datasets continue where a broken connection has stopped them."""

import asyncio
import random
import socket
import threading
import time
from contextlib import contextmanager, suppress
from unittest.mock import AsyncMock, Mock
from urllib.parse import urlsplit

import pytest
from msgspec.structs import replace

from grampus.api.requests import bodies, resumed_bodies
from grampus.errors import NoQuorum, ServerUnreachable
from grampus.http_client import transfers
from grampus.http_client.transport import Transport
from grampus.ids import content_hash
from grampus.sdk.client import Client
from grampus.worker.staging import output_reader
from tests.integration.cli_node import found
from tests.unit.worker.test_worker_staging_needs import Process

DATA = random.Random(1).randbytes(8_000_000)
HASH = content_hash(DATA)


class Link:
    """Passes connections on, and breaks one when the next of `cuts` bytes have passed in all."""

    def __init__(self, port):
        self.port, self.passed, self.cuts = port, 0, []

    def serve(self, listener):
        with suppress(OSError):
            while True:
                threading.Thread(target=self.join, args=listener.accept()[:1], daemon=True).start()

    def join(self, near):
        with near, socket.create_connection(("127.0.0.1", self.port)) as far:
            (back := threading.Thread(target=self.copy, args=(far, near), daemon=True)).start()
            self.copy(near, far)
            back.join()

    def copy(self, source, target):
        with suppress(OSError):
            while data := source.recv(65_536):
                self.passed += len(data)
                if self.cuts and self.passed > self.cuts[0]:
                    del self.cuts[0]
                    break
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)


@contextmanager
def linked(client):
    address = client._transport.address
    link = Link(urlsplit(address.url).port)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=link.serve, args=(listener,), daemon=True).start()
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        link.transport = Transport([replace(address, url=url)], timeout=30)
        yield link
        link.transport.close()
        listener.shutdown(socket.SHUT_RDWR)


@pytest.fixture
def link(tmp_path, monkeypatch):
    monkeypatch.setattr(transfers, "PAUSE_S", 0.01)
    with found(tmp_path, monkeypatch), Client() as client, linked(client) as link:
        yield link


@pytest.mark.parametrize("route", ["bundles", "model-files", "datasets/shop/parts"])
def test_only_the_rest_travels_after_a_gap(link, route):
    link.cuts, sent = [4_000_000, 7_000_000], []
    transfers.upload(link.transport, f"/api/v1/{route}/{HASH}", DATA, sent.append)
    assert (link.cuts, sent[-1], link.passed < 10_000_000) == ([], len(DATA), True)
    link.passed, link.cuts = 0, [4_000_000, 7_000_000]
    assert transfers.download(link.transport, f"/api/v1/model-files/{HASH}") == DATA
    assert (link.cuts, link.passed < 10_000_000) == ([], True)


@pytest.mark.parametrize("limit", ["MAX_UPLOADS", "MAX_KEPT_BYTES", "_HEADER"])
def test_a_server_that_keeps_nothing_gets_everything_again(link, monkeypatch, limit):
    earlier_release = Mock(fullmatch=lambda header: None)
    monkeypatch.setattr(resumed_bodies, limit, earlier_release if limit == "_HEADER" else 0)
    link.cuts = [6_000_000]
    transfers.upload(link.transport, f"/api/v1/bundles/{HASH}", DATA)
    assert link.passed > 14_000_000


def test_a_gap_has_a_deadline(link, monkeypatch):
    monkeypatch.setattr(transfers, "MAX_GAP_MS", 100)
    link.cuts = [0] * 10_000
    with pytest.raises(ServerUnreachable):
        transfers.upload(link.transport, f"/api/v1/bundles/{HASH}", DATA)


@pytest.mark.parametrize(
    ("error", "leader", "is_trouble"),
    [(ServerUnreachable, "s1", True), (ServerUnreachable, None, False), (NoQuorum, "s1", False)],
)
def test_a_worker_whose_uploads_fail_says_so(tmp_path, monkeypatch, error, leader, is_trouble):
    async def run():
        workspace = Process(tmp_path).workspace
        transfer, areas = workspace.transfer, workspace.areas
        transfer.leader, transfer.upload = lambda: leader, AsyncMock(side_effect=[error("no"), 1])
        staged, hash = Mock(uploaded={}), transfer.blobs.put(b"1")
        task = asyncio.ensure_future(areas.common.output._upload(staged, hash))
        await asyncio.sleep(0)
        assert ("uploads don't get through" in areas.trouble()) == is_trouble
        assert (await task, areas.trouble()) == (True, "")

    monkeypatch.setattr(output_reader, "STUCK_UPLOAD_S", 0)
    asyncio.run(run())


def test_the_server_waits_out_a_gap_that_the_connection_survives(link, monkeypatch):
    monkeypatch.setattr(bodies, "BODY_TIMEOUT_S", 0.05)
    gaps = iter([0.5])
    path = f"/api/v1/bundles/{HASH}"
    transfers.upload(link.transport, path, DATA, lambda sent: time.sleep(next(gaps, 0)))
    assert link.passed < 10_000_000
