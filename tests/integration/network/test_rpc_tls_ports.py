"""Ports with TLS: many and slow handshakes, peers without TLS, renewed certificates."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import socket
import ssl
from pathlib import Path

import pytest

from grampus.errors import FolderError, ServerUnreachable
from grampus.rpc.client import connect
from grampus.rpc.connection import Connection
from grampus.rpc.server import Server
from grampus.rpc.tls import NodeTls, unverified_tls
from grampus.rpc.wire.codec import OneWay
from grampus.rpc.wire.frames import frame
from grampus.rpc.wire.tls_handshakes import TURNS_PER_HANDSHAKE
from tests.integration.rpc_peers import (
    CODEC,
    FRAME_LIMIT,
    PATIENCE,
    TOKEN,
    Ear,
    Hi,
    Number,
    Spoken,
    greet,
    hung_up,
    line,
    said,
)
from tests.integration.tls_nodes import CLUSTER, DAY, Nodes, now
from tests.support.ports import free_port

pytestmark = pytest.mark.timeout(180)


@pytest.fixture
def nodes(tmp_path: Path) -> Nodes:
    made = Nodes(tmp_path / "a")
    made.server()
    return made


def test_stalled_handshakes_do_not_block_other_networks(
    nodes: Nodes,
) -> None:
    async def scene() -> None:
        async with line(tls=NodeTls(nodes.server()), max_unidentified=4, hello_timeout=2.0) as here:
            port, loop = here.server.port, asyncio.get_running_loop()
            silent = [socket.create_connection(("127.0.0.1", port)) for _ in range(60)]
            begun = loop.time()
            _, writer = await asyncio.open_connection(
                "127.0.0.1", port, ssl=NodeTls(nodes.worker()).client, local_addr=("127.0.0.2", 0)
            )
            # Stalled handshakes are detected after half of their timeout; then waiting clients of
            # their network are disconnected immediately. Waiting for them would take 20 times as
            # long.
            assert loop.time() - begun < 10
            writer.close()
            for sock in silent:
                sock.close()

    asyncio.run(scene())


def test_admits_a_client_of_the_same_network_after_the_timeout(nodes: Nodes) -> None:
    async def scene() -> None:
        async with line(tls=NodeTls(nodes.server()), max_unidentified=2, hello_timeout=0.3) as here:
            silent = [socket.create_connection(("127.0.0.1", here.server.port)) for _ in range(5)]

            async def friend() -> Connection[Spoken]:
                while True:
                    with contextlib.suppress(ServerUnreachable):
                        return await here.call(tls=NodeTls(nodes.worker()))

            async with asyncio.timeout(PATIENCE):
                assert await (await friend()).request(Number(1), PATIENCE) == Number(1)
            for sock in silent:
                sock.close()

    asyncio.run(scene())


def test_admits_a_hundred_simultaneous_nodes(nodes: Nodes) -> None:
    async def scene() -> None:
        worker = NodeTls(nodes.worker())
        async with line(tls=NodeTls(nodes.server())) as here:
            async with asyncio.TaskGroup() as group:
                calls = [group.create_task(here.call(tls=worker)) for _ in range(100)]
            assert len(here.server.connections) == 100
            answers = [await call.result().request(Number(1), PATIENCE) for call in calls]
            assert answers == [Number(1)] * 100

    asyncio.run(scene())


def test_close_ends_handshakes_and_frees_the_port(nodes: Nodes) -> None:
    async def scene() -> None:
        tls = NodeTls(nodes.server())
        async with line(tls=tls) as here:
            reader, writer = await here.stranger()
            friend = await here.call(tls=NodeTls(nodes.worker()))
            await here.server.close()
            assert await hung_up(reader) == b""
            await friend.wait_closed()
            again = Server(CODEC, Ear(), greet, here.tasks, tls=tls)
            await again.start("127.0.0.1", here.server.port)
            await again.close()
            writer.close()

    asyncio.run(scene())


def test_explains_tls_on_a_port_without_tls(nodes: Nodes, caplog: pytest.LogCaptureFixture) -> None:
    async def scene() -> None:
        async with line() as here:
            with pytest.raises(ServerUnreachable, match="does it support TLS"):
                await here.call(tls=NodeTls(nodes.worker()))

    asyncio.run(scene())
    [record] = said(caplog)
    assert "it uses TLS, which this node does not" in record.getMessage()


def test_a_client_without_tls_gets_no_answer_from_a_port_with_tls(nodes: Nodes) -> None:
    async def scene() -> None:
        async with line(tls=NodeTls(nodes.server())) as here:
            with pytest.raises(ServerUnreachable, match="ended before the Hello was answered"):
                await here.call()

    asyncio.run(scene())


def test_rejects_older_versions_of_tls(nodes: Nodes, caplog: pytest.LogCaptureFixture) -> None:
    async def scene() -> None:
        async with line(tls=NodeTls(nodes.server())) as here:
            old = unverified_tls()
            old.client.minimum_version = ssl.TLSVersion.TLSv1_2
            old.client.maximum_version = ssl.TLSVersion.TLSv1_2
            with pytest.raises(ServerUnreachable, match=r"does it support TLS 1\.3"):
                await here.call(tls=old)

    asyncio.run(scene())


def test_uses_a_renewed_certificate_without_a_restart(nodes: Nodes) -> None:
    async def scene() -> None:
        folder = nodes.issue("s2", "server", at=now() - 300 * DAY)
        server, worker = NodeTls(folder), NodeTls(nodes.worker())
        async with line(tls=server) as here:
            old = await here.call(tls=worker)
            before = _shown(old)
            folder.renew(
                nodes.folder("s1")
                .authority()
                .issue(folder.request(), CLUSTER, "server", "s2", [], now()),
                now(),
            )
            server.reload()
            new = await here.call(tls=worker)
            assert _shown(new) != before
            assert new.subject == old.subject
            # Existing connections are not affected.
            assert await old.request(Number(1), PATIENCE) == Number(1)

    asyncio.run(scene())


def _shown(connection: Connection[Spoken]) -> bytes:
    transport = connection._transport
    assert transport is not None
    session: ssl.SSLObject = transport.get_extra_info("ssl_object")
    certificate = session.getpeercert(binary_form=True)
    assert certificate is not None
    return certificate


def test_explains_a_folder_with_inconsistent_files(nodes: Nodes) -> None:
    worker = nodes.worker()
    worker.key.write_bytes(nodes.worker("w2").key.read_bytes())
    with pytest.raises(FolderError, match="is not for the key in"):
        NodeTls(worker)
    worker.certificate.write_text("garbage")
    with pytest.raises(FolderError, match=r"node\.pem is damaged"):
        NodeTls(worker)
    worker.certificate.unlink()
    with pytest.raises(FolderError, match=r"node\.pem is missing"):
        NodeTls(worker)


def test_reports_a_missing_server_as_without_tls(nodes: Nodes) -> None:
    async def scene() -> None:
        worker = NodeTls(nodes.worker())
        port = free_port()
        async with asyncio.TaskGroup() as tasks:
            with pytest.raises(ServerUnreachable, match=f":{port}: Connection refused$"):
                await connect(
                    "127.0.0.1", port, CODEC, Ear(), Hi(TOKEN), lambda a: FRAME_LIMIT, PATIENCE,
                    tasks=tasks, tls=worker,
                )  # fmt: skip

    asyncio.run(scene())


def test_connections_share_one_read_buffer_and_keep_their_data_apart(nodes: Nodes) -> None:
    async def scene() -> None:
        async with line(tls=NodeTls(nodes.server()), caller=NodeTls(nodes.worker())) as here:
            calls = [await here.call() for _ in range(3)]
            numbers = [Number(n) for n in range(300)]
            asked = [calls[n % 3].request(each, PATIENCE) for n, each in enumerate(numbers)]
            assert await asyncio.gather(*asked) == numbers
            protocols = [each._transport._ssl_protocol for each in here.server.connections]
            assert len({id(each.get_buffer(-1).obj) for each in protocols}) == 1

    asyncio.run(scene())


def test_a_burst_of_clients_gets_one_handshake_in_several_turns_and_none_after_giving_up(
    nodes: Nodes,
) -> None:
    async def scene() -> None:
        async with line(tls=NodeTls(nodes.server())) as here:
            clients = [socket.create_connection(("127.0.0.1", here.server.port)) for _ in range(40)]
            for sock in clients[10:30]:
                sock.close()
            handshakes, counts = here.server._handshakes, [0]
            begun = set()
            while len(begun) < 20:
                await asyncio.sleep(0)
                begun.update(handshakes._under_way)
                counts.append(len(begun))
            turns = [counts.index(n) for n in range(1, 21)]
            assert min(b - a for a, b in itertools.pairwise(turns)) >= TURNS_PER_HANDSHAKE
            ports = {sock.getpeername()[1] for sock in handshakes._under_way.values()}
            assert ports == {sock.getsockname()[1] for sock in clients[:10] + clients[30:]}
            for sock in clients:
                sock.close()

    asyncio.run(scene())


def test_a_queue_of_clients_that_have_all_left_gets_no_handshake(nodes: Nodes) -> None:
    async def scene() -> None:
        async with line(tls=NodeTls(nodes.server())) as here:
            for _ in range(20):
                socket.create_connection(("127.0.0.1", here.server.port)).close()
            with socket.create_connection(("127.0.0.1", here.server.port)) as patient:
                handshakes = here.server._handshakes
                handshakes._accept_connections()
                (first,) = handshakes._under_way.values()
                assert first.getpeername() == patient.getsockname()

    asyncio.run(scene())


def test_a_patient_client_waits_for_a_server_that_has_done_its_handshake(nodes: Nodes) -> None:
    async def slow(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await asyncio.sleep(0.8)
        writer.write(frame(CODEC.encode(OneWay(0, Number(1)))))
        await reader.read()
        writer.close()

    async def scene() -> None:
        context, worker = NodeTls(nodes.server()).server, NodeTls(nodes.worker())
        server = await asyncio.start_server(slow, "127.0.0.1", 0, ssl=context)
        async with server, asyncio.TaskGroup() as tasks:
            connection, answer = await connect(
                *server.sockets[0].getsockname(), CODEC, Ear(), Hi(TOKEN), lambda _: FRAME_LIMIT,
                0.7, tasks=tasks, tls=worker, patient=True,
            )  # fmt: skip
            assert answer == Number(1)
            connection.close("done")
            await connection.wait_closed()

    asyncio.run(scene())
