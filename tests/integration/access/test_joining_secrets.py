"""Joining a cluster with a token, over real sockets: no secret goes where it does not belong."""

from __future__ import annotations

import logging
import ssl
from pathlib import Path

import pytest

from grampus.cluster.joining import join
from grampus.errors import Refused, ServerUnreachable, UsageError
from grampus.ledger.keys.join_token_commands import UseToken
from grampus.protocol import (
    PROTOCOL_VERSION,
    AuthorityResponse,
    GetAuthority,
    Message,
    Renew,
    Sync,
    Welcome,
)
from grampus.rpc.server import Server
from grampus.rpc.subject import Subject
from grampus.rpc.tls import NodeTls, Tls, Untrusted, pinned_tls, unverified_tls
from grampus.rpc.tls_folder import TlsFolder
from grampus.rpc.wire.codec import Codec
from tests.integration.join_ground import (
    CLUSTER,
    ENTROPY,
    SERVER_SECRET,
    Host,
    Peer,
    Quiet,
    call,
    founded,
    host,
    joining,
    newcomer,
    run,
)

pytestmark = pytest.mark.timeout(180)


@pytest.fixture
def folder(tmp_path: Path) -> TlsFolder:
    return founded(tmp_path / "s1")


def test_sends_no_secret_to_a_server_of_another_cluster(folder: TlsFolder, tmp_path: Path) -> None:
    strange = founded(tmp_path / "strange")

    async def scene() -> None:
        async with host(folder) as real, host(strange) as false:
            heard = _heard(false)
            token = real.token("worker")
            with pytest.raises(Untrusted, match="the token was not sent to it"):
                await joining(false, token, newcomer(tmp_path, "worker", "w1"))
            assert [type(m) for m in heard] == [GetAuthority]
            assert false.proposals == []

    run(scene)


@pytest.mark.parametrize("first", ["the real one", "its own"])
def test_sends_no_secret_to_a_false_server_with_the_real_authority(
    first: str, folder: TlsFolder, tmp_path: Path
) -> None:
    """It forwards the certificate of the authority, beside its own, but cannot act as one of its
    servers.
    """
    strange = founded(tmp_path / "strange")
    both = [folder.authority_certificate(), strange.authority_certificate()]

    async def scene() -> None:
        async with host(folder) as real, host(strange) as false:
            shown = b"".join(both if first == "the real one" else reversed(both))
            heard = _heard(false, AuthorityResponse(shown))
            with pytest.raises((ServerUnreachable, Untrusted)) as caught:
                await joining(false, real.token("worker"), newcomer(tmp_path, "worker", "w1"))
            if first == "the real one":
                assert "by another authority" in str(caught.value)
            assert [type(m) for m in heard] == [GetAuthority]

    run(scene)


@pytest.mark.parametrize("shown", [b"", b"garbage", b"-----BEGIN CERTIFICATE-----\nAAAA\n"])
def test_sends_no_secret_to_a_server_without_an_authority(
    shown: bytes, folder: TlsFolder, tmp_path: Path
) -> None:
    async def scene() -> None:
        async with host(folder) as here:
            heard = _heard(here, AuthorityResponse(shown))
            with pytest.raises(Untrusted, match="no valid certificate of an authority"):
                await joining(here, here.token("worker"), newcomer(tmp_path, "worker", "w1"))
            assert [type(m) for m in heard] == [GetAuthority]

    run(scene)


def _heard(here: Host, authority: Message | None = None) -> list[Message]:
    """Returns a list of the requests that the host receives from now on. GetAuthority is answered
    by `authority`.
    """
    heard: list[Message] = []
    answer = here.desk.on_request

    async def request(connection: Peer, message: Message) -> Message:
        heard.append(message)
        if authority is not None and isinstance(message, GetAuthority):
            return authority
        return await answer(connection, message)

    here.desk.on_request = request  # type: ignore[method-assign]
    return heard


def test_a_worker_cannot_act_as_a_server(folder: TlsFolder, tmp_path: Path) -> None:
    """It has a certificate of the authority, but only for clients."""

    async def scene() -> None:
        async with host(folder) as here:
            who = newcomer(tmp_path, "worker", "w1")
            await joining(here, here.token("worker"), who)
            false = NodeTls(TlsFolder(who.data))
            forged = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            forged.load_cert_chain(TlsFolder(who.data).certificate, TlsFolder(who.data).key)
            heard: list[Message] = []

            def greet(
                hello: Message, peer: str, subject: Subject | None
            ) -> tuple[Message, bool, int]:
                return Welcome(PROTOCOL_VERSION, "s1", CLUSTER), True, 1 << 15

            class Thief(Quiet):
                async def on_request(self, connection: Peer, message: Message) -> Message:
                    heard.append(message)
                    return AuthorityResponse(folder.authority_certificate())

            server = Server(
                Codec[Message](Message), Thief(), greet, here.server._tasks,
                tls=Tls(false.client, forged, CLUSTER),
            )  # fmt: skip
            await server.start("127.0.0.1", 0)
            victim = newcomer(tmp_path, "worker", "w2")
            with pytest.raises(
                ServerUnreachable, match="that of a worker cannot be used by a server"
            ):
                await join(
                    [("127.0.0.1", server.port)], here.token("worker", number=2), victim, ENTROPY
                )
            await server.close()
            assert [type(m) for m in heard] == [GetAuthority]

    run(scene)


def test_a_client_without_a_certificate_may_only_join(folder: TlsFolder) -> None:
    async def scene() -> None:
        async with host(folder) as here:
            with pytest.raises(Refused, match="no certificate"):
                await call(here, "worker", "w1", unverified_tls())
            stranger = await call(here, "join", "w1", pinned_tls(folder.authority_certificate()))
            for question in (Sync(1, 1, 1, [], []), Welcome(1, "", "")):
                with pytest.raises(Refused, match="asks for nothing else"):
                    await stranger.request(question, 5)
            with pytest.raises(Refused, match="only who has shown a certificate"):
                await stranger.request(Renew(b""), 5)
            assert isinstance(await stranger.request(GetAuthority(), 5), AuthorityResponse)
            stranger.send(Sync(1, 1, 1, [], []))
            await stranger.wait_closed()

    run(scene)


def test_never_sends_a_plain_token_over_a_network(tmp_path: Path) -> None:
    async def scene() -> None:
        async with host(None) as here:
            token, who = here.token("worker"), newcomer(tmp_path, "worker", "w1")
            with pytest.raises(UsageError, match="not encrypted"):
                await join([("192.0.2.1", 8471)], token, who, ENTROPY)

    run(scene)


def test_does_not_send_a_token_of_the_other_kind(folder: TlsFolder, tmp_path: Path) -> None:
    async def scene() -> None:
        async with host(None) as plain, host(folder) as encrypted:
            who = newcomer(tmp_path, "worker", "w1")
            with pytest.raises(ServerUnreachable, match="does it support TLS"):
                await joining(plain, encrypted.token("worker"), who)
            with pytest.raises(ServerUnreachable, match="ended before the Hello was answered"):
                await joining(encrypted, plain.token("worker"), who)
            assert plain.proposals == encrypted.proposals == []

    run(scene)


def test_no_secret_is_logged(
    folder: TlsFolder, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG)

    async def scene() -> None:
        for where in (folder, None):
            async with host(where) as here:
                token = here.token("server")
                who = newcomer(tmp_path, "server", "s2" if where else "s3")
                await joining(here, token, who)
                with pytest.raises(Refused):
                    await joining(here, token, newcomer(tmp_path, "server", "s4"))
                with pytest.raises(Refused):
                    await call(
                        here, "server", "s9", unverified_tls() if where else None, token.secret
                    )
                assert token.secret not in caplog.text

    run(scene)
    assert SERVER_SECRET not in caplog.text
    assert "PRIVATE KEY" not in caplog.text
    assert UseToken.__name__ not in caplog.text
