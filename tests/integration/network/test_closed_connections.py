"""Connections that have done their work hold neither memory nor a stopping server."""

import asyncio
import ssl
from contextlib import closing
from functools import partialmethod
from http.client import HTTPSConnection

from grampus.clock import SystemClock
from grampus.gateway.proxy import COLLECT_AFTER_CLOSED, Proxy
from grampus.rpc.tls_folder import TlsFolder
from tests.integration.api_node import play_live
from tests.support.looped import looped_within
from tests.support.processes.gateway_ground import Service, bearer, gateway, until


@looped_within(120)
async def test_a_gateway_collects_garbage_after_connections_have_closed(monkeypatch):
    collections = []
    monkeypatch.setattr(Proxy, "run", partialmethod(Proxy.run, lambda: collections.append(1)))
    async with gateway() as ground:

        async def next_round():
            second = ground.proxy.second
            await until(lambda: ground.proxy.second > second)

        await ground.add(Service("one"))
        assert (await ground.ask(f"GET /services/one/\n{bearer('one')}")).status == 200
        for _ in range(COLLECT_AFTER_CLOSED):
            await ground.connect()
        await next_round()
        assert not collections
        for writer in ground.writers:
            writer.close()
        await until(lambda: collections)
        await next_round()
        assert len(collections) == 1


def test_an_idle_tls_client_does_not_hold_up_a_stop(tmp_path, caplog):
    folder = TlsFolder(tmp_path)
    folder.found("a" * 16, "s1", ["127.0.0.1"], SystemClock().now())
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(folder.certificate, folder.key)
    trust = ssl.create_default_context(cadata=folder.authority().pem.decode())
    with closing(HTTPSConnection("127.0.0.1", context=trust)) as idle:

        def ask():
            idle.request("GET", "/healthz")
            assert idle.getresponse().read()

        async def scenario(node, client):
            idle.port = client.base_url.port
            await asyncio.to_thread(ask)

        play_live(tmp_path, scenario, tls)
    assert "graceful shutdown exceeded" not in caplog.text
