"""Requests for endpoints on other machines: from a gateway through the relay of the worker."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from grampus.auth.endpoints import attempt_secret
from grampus.clock import SystemClock
from grampus.gateway.certificates import RelayTls, ServerCertificates
from grampus.gateway.connections import route_watch
from grampus.gateway.messages import Certificate
from grampus.gateway.proxy import Proxy
from grampus.gateway.relay_router import RelayRouter
from grampus.rpc.subject import WORKER
from grampus.rpc.tls_folder import TlsFolder
from tests.support.looped import gateway_looped as looped
from tests.support.processes.gateway_ground import (
    KEY,
    Received,
    Service,
    bearer,
    gateway,
    raw,
    until,
)

SECRET = attempt_secret(KEY, "one", 7)


@contextlib.asynccontextmanager
async def relay(
    ports: dict[str, int], certificate: Certificate | None = None
) -> AsyncIterator[tuple[RelayRouter, str]]:
    """Runs a relay. Returns it with its address."""
    async with asyncio.TaskGroup() as tasks:
        router = RelayRouter()
        router.replace(ports)
        proxy = Proxy(router, tasks)
        listener = socket.create_server(("127.0.0.1", 0))
        tls = ServerCertificates([certificate]).context if certificate else None
        server = await proxy.listen(listener, tls)
        try:
            yield router, f"127.0.0.1:{listener.getsockname()[1]}"
        finally:
            server.close()
            proxy.close()


@looped
async def test_a_relay_passes_on_only_to_the_attempt_whose_secret_comes_along() -> None:
    async with gateway() as ground:
        await ground.add(service := Service("one"))
        async with relay({SECRET: service.port}) as (router, address):
            ground.router.replace([service.view(relay=address)])
            assert (await ground.ask(f"GET /services/one/\n{bearer('one')}\nX-A: b")).status == 200
            seen = service.requests[0].headers
            assert (seen["grampus-user"], seen["grampus-secret"]) == ("user", SECRET)
            assert (seen["x-a"], seen["x-forwarded-for"]) == ("b", "127.0.0.1")

            # Without a secret, or with two.
            host, port = address.split(":")
            for lines in ("X: y", f"Grampus-Secret: x\nGrampus-Secret: {SECRET}"):
                reader, writer = await asyncio.open_connection(host, int(port))
                writer.write(raw(f"GET /services/one/\n{lines}"))
                assert b" 503 " in await reader.readline()
                writer.close()

            # Another process may have the port by now.
            router.replace({"another": service.port})
            got = await ground.ask(f"POST /services/one/\n{bearer('one')}")
            assert got.status == 503

            # Nothing has reached the service, so another replica gets it, here one of this machine.
            ground.router.replace([service.view(relay=address), service.view("other")])
            for _ in range(5):
                got = await ground.ask(f"POST /services/one/\n{bearer('one')}", b"abc")
                assert (got.status, got.body[-3:]) == (200, b"abc")
    assert len(service.requests) == 6


@looped
async def test_a_relay_lets_the_gateway_repeat_what_was_lost() -> None:
    async def lose(got: Received, _: object, writer: asyncio.StreamWriter) -> None:
        writer.transport.abort()

    async with gateway() as ground:
        await ground.add(lost := Service("one", lose), good := Service("good"))
        async with relay({SECRET: lost.port}) as (_, address):
            for repeat, status in ((True, 200), (False, 502)):
                here = good.view(workflow="one", repeat=repeat, unreachable=True)
                ground.router.replace([lost.view(relay=address, repeat=repeat), here])
                (there, _) = ground.router.endpoints
                there.avoided_until = 0
                got = await ground.ask(f"POST /services/one/\n{bearer('one')}", b"abc")
                assert got.status == status
            lost.kill()
            # Its port refuses connections, so nothing has reached it.
            got = await ground.ask(f"POST /services/one/\n{bearer('one')}", b"abc")
            assert got.status == 200
    assert len(lost.requests) == 2


@looped
async def test_a_gateway_that_reaches_no_replica_says_so(monkeypatch: pytest.MonkeyPatch) -> None:
    """A listener with a full backlog drops packets, as a firewall does. The one connection that
    fits into the backlog gets no answer."""
    monkeypatch.setattr(route_watch, "PROBE_TIMEOUT_S", 0.1)
    get = f"GET /services/one/\n{bearer('one')}"
    async with gateway(patience=600) as ground:
        await ground.add(service := Service("one"))
        with socket.create_server(("127.0.0.1", 0), backlog=0) as deaf:
            behind = service.view(relay=f"127.0.0.1:{deaf.getsockname()[1]}")
            ground.router.replace([behind])
            for _ in range(2):
                got = await ground.ask(get)
                assert (got.status, b"Try another server" in got.body) == (503, True)
            (replica,) = ground.router.endpoints
            assert (replica.is_cut_off, replica.open) == (True, 0)

            ground.router.replace([behind, service.view("other")])
            assert [(await ground.ask(get)).status for _ in range(3)] == [200] * 3
        await until(lambda: not replica.is_cut_off)


def make_certificate(folder: TlsFolder, data: Path, role: str, name: str) -> Certificate:
    """Returns the certificate of a node that has joined."""
    data.mkdir()
    own, now = TlsFolder(data), SystemClock().now()
    chain = folder.authority().issue(own.request(), "abc", role, name, [], now)
    return Certificate(chain, own.key.read_bytes())


def test_a_gateway_trusts_only_the_relay_of_that_worker(tmp_path: Path) -> None:
    (tmp_path / "a").mkdir()
    (tmp_path / "b").mkdir()
    folder, foreign = TlsFolder(tmp_path / "a"), TlsFolder(tmp_path / "b")
    for each in (folder, foreign):
        each.found("abc", "s1", ["127.0.0.1"], SystemClock().now())
    cases = {
        "right": (make_certificate(folder, tmp_path / "w", WORKER, "w"), 200),
        "another worker": (make_certificate(folder, tmp_path / "v", WORKER, "v"), 503),
        "another cluster": (make_certificate(foreign, tmp_path / "x", WORKER, "w"), 503),
    }

    @looped
    async def test() -> None:
        authority = folder.authority_certificate()
        for name, (certificate, status) in cases.items():
            async with gateway(relay_tls=RelayTls(authority)) as ground:
                await ground.add(service := Service("one"))
                async with relay({SECRET: service.port}, certificate) as (_, address):
                    ground.router.replace([service.view(relay=address)])
                    got = await ground.ask(f"GET /services/one/\n{bearer('one')}")
                    assert got.status == status, name
            assert len(service.requests) == (status == 200)

    test()
