"""TLS between nodes: who is admitted, who is not, and what is logged."""

from __future__ import annotations

import asyncio
import logging
import ssl
from pathlib import Path

import pytest

from grampus.errors import Refused, ServerUnreachable, UsageError
from grampus.rpc.client import connect
from grampus.rpc.server import Server
from grampus.rpc.subject import Subject
from grampus.rpc.tls import NodeTls, Tls, pinned_tls, unverified_tls
from grampus.rpc.tls_folder import TlsFolder
from tests.integration.rpc_peers import (
    CODEC,
    FRAME_LIMIT,
    PATIENCE,
    TOKEN,
    Bytes,
    Come,
    Ear,
    Go,
    Hi,
    Number,
    Spoken,
    greet,
    hung_up,
    line,
    said,
    someone_else,
    spoken,
)
from tests.integration.tls_nodes import CLUSTER, DAY, Nodes, now

pytestmark = pytest.mark.timeout(180)


@pytest.fixture
def nodes(tmp_path: Path) -> Nodes:
    made = Nodes(tmp_path / "a")
    made.server()
    return made


@pytest.fixture
def strange(tmp_path: Path) -> Nodes:
    """Returns another cluster that claims to have the same id."""
    made = Nodes(tmp_path / "b")
    made.server()
    return made


def test_both_sides_identify_each_other_by_certificate(nodes: Nodes) -> None:
    seen: list[Subject | None] = []

    def noting(hello: Spoken, peer: str, subject: Subject | None) -> tuple[Spoken, bool, int]:
        seen.append(subject)
        return greet(hello, peer, subject)

    async def scene() -> None:
        server, worker = NodeTls(nodes.server()), NodeTls(nodes.worker())
        async with asyncio.TaskGroup() as tasks:
            listener = Server(CODEC, Ear(), noting, tasks, tls=server)
            await listener.start("127.0.0.1", 0)
            connection, _ = await connect(
                "127.0.0.1", listener.port, CODEC, Ear(), Hi(TOKEN), lambda a: FRAME_LIMIT,
                PATIENCE, tasks=tasks, tls=worker,
            )  # fmt: skip
            assert await connection.request(Bytes(b"x" * 500_000), PATIENCE) == Bytes(
                b"x" * 500_000
            )
            assert connection.subject == server.subject
            assert seen == [worker.subject]
            await listener.close()

    asyncio.run(scene())


def test_traffic_is_encrypted(nodes: Nodes) -> None:
    heard: list[bytes] = []

    async def scene() -> None:
        async with line(tls=NodeTls(nodes.server())) as here:

            async def tap(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
                there, back = await asyncio.open_connection("127.0.0.1", here.server.port)

                async def pass_on(a: asyncio.StreamReader, b: asyncio.StreamWriter) -> None:
                    while data := await a.read(65536):
                        heard.append(data)
                        b.write(data)
                    b.close()

                async with asyncio.TaskGroup() as both:
                    both.create_task(pass_on(reader, back))
                    both.create_task(pass_on(there, writer))

            async with someone_else(tap, calls=1) as port:
                connection, _ = await connect(
                    "127.0.0.1", port, CODEC, Ear(), Hi(TOKEN), lambda a: FRAME_LIMIT, PATIENCE,
                    tasks=here.tasks, tls=NodeTls(nodes.worker()),
                )  # fmt: skip
                await connection.request(Hi("a secret word"), PATIENCE)
                connection.close("done")
                await connection.wait_closed()

    asyncio.run(scene())
    everything = b"".join(heard)
    assert len(everything) > 1000
    assert TOKEN.encode() not in everything
    assert b"secret" not in everything
    assert b"grampus:" not in everything


CALLED = {
    "a server of another authority": lambda nodes, strange: strange.server(),
    "a server whose certificate names another cluster": lambda nodes, strange: nodes.issue(
        "s2", "server", cluster="cluster-b"
    ),
    "a server whose certificate has expired": lambda nodes, strange: nodes.issue(
        "s2", "server", at=now() - 366 * DAY
    ),
    "a server whose certificate does not hold yet": lambda nodes, strange: nodes.issue(
        "s2", "server", at=now() + 2 * DAY
    ),
}
WHY_CALLED = {
    "a server of another authority": "by another authority",
    "a server whose certificate names another cluster": "but this is cluster cluster-a",
    "a server whose certificate has expired": "has expired",
    "a server whose certificate does not hold yet": "the clocks of both machines",
}


@pytest.mark.parametrize("kind", CALLED)
def test_sends_nothing_to_an_untrusted_server(kind: str, nodes: Nodes, strange: Nodes) -> None:
    """The false server accepts every client, and receives nothing."""
    worker, false = NodeTls(nodes.worker()), NodeTls(CALLED[kind](nodes, strange))
    # This false server admits every client.
    assert false.server is not None
    false.server.verify_mode = ssl.CERT_NONE
    heard: list[Spoken] = []

    def listen(hello: Spoken, peer: str, subject: Subject | None) -> tuple[Spoken, bool, int]:
        heard.append(hello)
        return Come("in"), True, FRAME_LIMIT

    async def scene() -> None:
        async with line(greet=listen, tls=false) as here:
            with pytest.raises(ServerUnreachable, match=WHY_CALLED[kind]) as caught:
                await here.call(tls=worker)
            assert f"127.0.0.1:{here.server.port}" in str(caught.value)
            assert here.server.connections == []

    asyncio.run(scene())
    assert heard == []


def test_the_certificate_of_a_worker_cannot_be_used_by_a_server(
    nodes: Nodes, tmp_path: Path
) -> None:
    """It is rejected by the code, by OpenSSL if the code were different, and by its role."""
    worker = nodes.worker("w2")
    tls = NodeTls(worker)
    assert tls.server is None

    async def by_the_code() -> None:
        async with asyncio.TaskGroup() as tasks:
            with pytest.raises(UsageError, match="certificate of a worker"):
                await Server(CODEC, Ear(), greet, tasks, tls=tls).start("127.0.0.1", 0)

    asyncio.run(by_the_code())
    forged = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    forged.load_cert_chain(worker.certificate, worker.key)

    async def by_openssl() -> None:
        async with line(tls=Tls(forged, forged, CLUSTER)) as here:
            with pytest.raises(
                ServerUnreachable, match="that of a worker cannot be used by a server"
            ):
                await here.call(tls=NodeTls(nodes.worker()))

    asyncio.run(by_openssl())
    client = NodeTls(nodes.worker())
    with pytest.raises(Refused, match="it is worker w2 of cluster cluster-a, not a server"):
        client.callee(_Shown(worker))  # type: ignore[arg-type]


class _Shown:
    """A TLS session with a verified certificate."""

    def __init__(self, folder: TlsFolder) -> None:
        self._der = ssl.PEM_cert_to_DER_cert(
            folder.certificate.read_text().split("-----END")[0] + "-----END CERTIFICATE-----"
        )

    def getpeercert(self, binary_form: bool) -> bytes:
        return self._der


CALLERS = {
    "of another authority": (
        lambda nodes, strange: strange.worker(), "by another authority", "its log says why",
    ),
    "of another cluster": (
        lambda nodes, strange: nodes.issue("w9", "worker", cluster="cluster-b"),
        "it is worker w9 of cluster cluster-b, but this is cluster cluster-a",
        "its log says why",
    ),
    "expired": (
        lambda nodes, strange: nodes.issue("w9", "worker", at=now() - 366 * DAY),
        "has expired", "its log says why",
    ),
}  # fmt: skip


@pytest.mark.parametrize("kind", CALLERS)
def test_rejects_a_client_with_an_invalid_certificate(
    kind: str, nodes: Nodes, strange: Nodes, caplog: pytest.LogCaptureFixture
) -> None:
    make, logged, told = CALLERS[kind]
    # This client trusts any server and presents the certificate it has.
    caller = unverified_tls()
    bad = make(nodes, strange)
    caller.client.load_cert_chain(bad.certificate, bad.key)

    async def scene() -> None:
        async with line(tls=NodeTls(nodes.server())) as here:
            friend = await here.call(tls=NodeTls(nodes.worker()))
            caplog.clear()
            with pytest.raises(ServerUnreachable, match=told):
                await here.call(tls=caller)
            assert await friend.request(Number(1), PATIENCE) == Number(1)
            assert len(here.server.connections) == 1

    asyncio.run(scene())
    lines = [r.getMessage() for r in said(caplog) if "127.0.0.1" in r.getMessage()]
    assert any(logged in text for text in lines), lines


def test_a_client_without_a_certificate_has_no_subject(nodes: Nodes) -> None:
    def only_nodes(hello: Spoken, peer: str, subject: Subject | None) -> tuple[Spoken, bool, int]:
        if subject is None:
            return Go("join first"), False, 0
        return greet(hello, peer, subject)

    async def scene() -> None:
        server = nodes.server()
        async with line(greet=only_nodes, tls=NodeTls(server)) as here:
            for tls in (unverified_tls(), pinned_tls(server.authority_certificate())):
                with pytest.raises(Refused, match="join first"):
                    await here.call(tls=tls)
            await here.call(tls=NodeTls(nodes.worker()))

    asyncio.run(scene())


PLAIN = {
    "a Hello in the clear": spoken(Hi(TOKEN)),
    "HTTP": b"GET / HTTP/1.1\r\nHost: x\r\n\r\n",
    "zeros": b"\0" * 5000,
    "a broken handshake": b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03" + b"\xff" * 600,
    "a handshake cut short": b"\x16\x03\x01\x02\x00\x01",
    "nothing": b"",
}


@pytest.mark.parametrize("words", PLAIN)
def test_disconnects_clients_without_tls_with_one_log_line(
    words: str, nodes: Nodes, caplog: pytest.LogCaptureFixture
) -> None:
    async def scene() -> None:
        async with line(tls=NodeTls(nodes.server()), hello_timeout=0.5) as here:
            friend = await here.call(tls=NodeTls(nodes.worker()))
            reader, writer = await here.stranger()
            name = writer.get_extra_info("sockname")[1]
            writer.write(PLAIN[words])
            answer = await hung_up(reader)
            assert len(answer) < 10  # a TLS alert, or nothing
            assert await friend.request(Number(1), PATIENCE) == Number(1)
            [record] = [r for r in said(caplog) if f":{name} " in r.getMessage()]
            assert record.levelno == logging.WARNING
            assert "closed in the TLS handshake: " in record.getMessage()
            assert "horse" not in record.getMessage()
            writer.close()

    asyncio.run(scene())
