"""Joining a cluster with a token, over real sockets: who is admitted, and for how long."""

from __future__ import annotations

import shutil
import stat
from collections.abc import Callable
from pathlib import Path

import pytest
from msgspec.structs import replace

from grampus.cluster import join_handler
from grampus.cluster.certificate_issuers import by_server
from grampus.cluster.credentials import read_credentials
from grampus.cluster.join_token import JoinToken, secret_hash
from grampus.cluster.joining import join
from grampus.consensus.members import REMOVED
from grampus.errors import FolderError, Refused, ServerUnreachable, Unauthorized, UsageError
from grampus.ledger.keys import join_tokens
from grampus.ledger.keys.join_token_commands import RevokeWorker
from grampus.protocol import (
    PROTOCOL_VERSION,
    AuthorityResponse,
    GetAuthority,
    Join,
    Joined,
    Renew,
    Renewed,
)
from grampus.rpc.certificates import certificate_request, new_key, request_key
from grampus.rpc.renewal import CHECK_INTERVAL_MS, FIRST_RETRY_MS, Renewal
from grampus.rpc.tls import NodeTls, pinned_tls, unverified_tls
from grampus.rpc.tls_folder import TlsFolder
from tests.integration.join_ground import (
    CLUSTER,
    ENTROPY,
    SERVER_SECRET,
    Host,
    call,
    founded,
    host,
    joining,
    newcomer,
    run,
)

pytestmark = pytest.mark.timeout(180)
NEW = "to make a new token: "


@pytest.fixture
def folder(tmp_path: Path) -> TlsFolder:
    return founded(tmp_path / "s1")


def test_a_worker_joins_and_connects_with_its_certificate(
    folder: TlsFolder, tmp_path: Path
) -> None:
    async def scene() -> None:
        async with host(folder) as here:
            who = newcomer(tmp_path, "worker", "w1")
            joined = await joining(here, here.token("worker"), who)
            assert (joined.cluster, joined.history) == (CLUSTER, "history")
            assert joined.servers == ("127.0.0.1:8471",)
            assert joined.ca_key == b""
            assert joined.credential == ""
            tls = NodeTls(TlsFolder(who.data))
            assert tls.subject.uri == f"grampus:{CLUSTER}/worker/w1"
            await call(here, "worker", "w1", tls)
            for role, name in (("server", "w1"), ("worker", "w2")):
                with pytest.raises(Refused, match="the certificate is for worker w1"):
                    await call(here, role, name, tls)
            assert {p.name for p in (who.data / "tls").iterdir()} == {
                "ca.pem", "node.pem", "node-key.pem",
            }  # fmt: skip

    run(scene)


def test_a_joined_server_can_admit_others(folder: TlsFolder, tmp_path: Path) -> None:
    async def scene() -> None:
        async with host(folder) as here:
            who = newcomer(tmp_path, "server", "s2")
            await joining(here, here.token("server"), who)
            second = TlsFolder(who.data)
            assert stat.S_IMODE((second.path / "ca-key.pem").stat().st_mode) == 0o600
            assert second.authority().hash == folder.authority().hash
            await call(here, "server", "s2", NodeTls(second))
            # Clients trust it as a server, too.
            async with host(second) as there:
                await call(there, "server", "s1", NodeTls(folder))

    run(scene)


def test_a_token_works_once_but_a_lost_answer_can_be_requested_again(
    folder: TlsFolder, tmp_path: Path
) -> None:
    async def scene() -> None:
        async with host(folder) as here:
            token, who = here.token("worker"), newcomer(tmp_path, "worker", "w1")
            await joining(here, token, who)
            with pytest.raises(Unauthorized, match="was used by w1"):
                await joining(here, token, newcomer(tmp_path, "worker", "w2"))
            # As if the node had crashed before it received the certificate.
            TlsFolder(who.data).certificate.unlink()
            await joining(here, token, who)
            await call(here, "worker", "w1", NodeTls(TlsFolder(who.data)))

    run(scene)


def test_refuses_what_the_token_does_not_allow(folder: TlsFolder, tmp_path: Path) -> None:
    async def scene() -> None:
        async with host(folder) as here:
            who = newcomer(tmp_path, "worker", "w1")
            expired = here.token("worker", life=0)
            with pytest.raises(Unauthorized, match="has expired"):
                await joining(here, expired, who)
            for_server = here.token("server", number=2)
            with pytest.raises(Refused, match="is for a server"):
                await joining(here, for_server, who)
            unknown = JoinToken(expired.authority, "a" * 12, expired.secret)
            with pytest.raises(Unauthorized, match="not known here"):
                await joining(here, unknown, who)
            here.proposals.clear()
            wrong = JoinToken(for_server.authority, for_server.id, "a" * 52)
            with pytest.raises(Unauthorized, match="not known here"):
                await joining(here, wrong, newcomer(tmp_path, "server", "s2"))
            # A guessed token does not reach the log.
            assert here.proposals == []
            assert not TlsFolder(who.data).ready

    run(scene)


def test_refuses_a_removed_worker(folder: TlsFolder, tmp_path: Path) -> None:
    async def scene() -> None:
        async with host(folder) as here:
            who, token = newcomer(tmp_path, "worker", "w1"), here.token("worker")
            await joining(here, token, who)
            here.apply(RevokeWorker(1, "w1"))
            own = TlsFolder(who.data)
            # Not as a joining node, either.
            joins = await call(here, "join", "w1", NodeTls(own))
            with pytest.raises(Refused, match="who has come in by it"):
                await joins.request(Renew(own.request()), 5)
            with pytest.raises(Refused, match="was removed"):
                await call(here, "worker", "w1", NodeTls(TlsFolder(who.data)))
            with pytest.raises(Refused, match="was removed"):
                await joining(here, token, who)

    run(scene)


def test_limits_number_and_time_of_joining_clients(
    folder: TlsFolder, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(join_handler, "MAX_JOINING", 2)
    monkeypatch.setattr(join_handler, "JOIN_TIMEOUT", 0.3)

    async def scene() -> None:
        async with host(folder) as here:
            waiting = [await call(here, "join", "w", unverified_tls()) for _ in range(12)]
            for connection in waiting[:10]:
                assert "closed" in await connection.wait_closed()
            # The oldest connection was closed, and a client that sends its request immediately is
            # served.
            assert not any(connection.closed for connection in waiting[10:])
            newest = await call(here, "join", "w", unverified_tls())
            assert isinstance(await newest.request(GetAuthority(), 5), AuthorityResponse)
            for connection in (*waiting, newest):
                await connection.wait_closed()

    run(scene)


BAD_JOINS: dict[str, Callable[[Join], Join]] = {
    "a name that could be another": lambda j: _with(j, name="../server/s1"),
    "a role that does not exist": lambda j: _with(j, role="admin"),
    "the key of somebody else": lambda j: _with(j, key="ab" * 32),
    "a request of garbage": lambda j: _with(j, request=b"garbage"),
    "no request": lambda j: _with(j, request=b""),
    "another version": lambda j: _with(j, version=99),
    "a host that is none": lambda j: _with(j, hosts=("a b",)),
}


def _with(join: Join, **changes: object) -> Join:
    fields = {name: getattr(join, name) for name in Join.__struct_fields__}
    return Join(**{**fields, **changes})  # type: ignore[arg-type]


@pytest.mark.parametrize("kind", BAD_JOINS)
def test_an_invalid_request_does_not_use_up_the_token(kind: str, folder: TlsFolder) -> None:
    async def scene() -> None:
        async with host(folder) as here:
            token = here.token("server")
            request = certificate_request(new_key())
            good = Join(
                PROTOCOL_VERSION, token.id, token.secret, "server", "s2", "", (), request,
                request_key(request),
            )  # fmt: skip
            caller = await call(here, "join", "s2", pinned_tls(folder.authority_certificate()))
            with pytest.raises((Refused, UsageError)):
                await caller.request(BAD_JOINS[kind](good), 5)
            assert here.proposals == []
            assert isinstance(await caller.request(good, 5), Joined)

    run(scene)


def test_the_key_of_a_removed_server_does_not_use_up_the_token(
    folder: TlsFolder, tmp_path: Path
) -> None:
    async def scene() -> None:
        async with host(folder) as here:
            who = newcomer(tmp_path, "server", "s2")
            key = request_key(TlsFolder(who.data).request())
            here.desk._void = {key: REMOVED}.get  # type: ignore[assignment]
            with pytest.raises(Refused, match="empty its folder"):
                await joining(here, here.token("server"), who)
            assert here.proposals == []
            shutil.rmtree(who.data / "tls")
            await joining(here, here.token("server"), who)

    run(scene)


@pytest.mark.parametrize("encrypted", [True, False])
def test_a_server_that_is_refused_as_a_member_keeps_its_token(
    folder: TlsFolder, tmp_path: Path, encrypted: bool
) -> None:
    taken = {(7, "s1"): "s1 is taken"}

    async def scene() -> None:
        async with host(folder if encrypted else None) as here:
            here.desk._newcomer_refusal = lambda id, name: taken.get((id, name), "")
            token = here.token("server")
            with pytest.raises(Refused, match="s1 is taken"):
                await joining(here, token, replace(newcomer(tmp_path, "server", "s1"), id=7))
            assert here.proposals == []
            who = replace(newcomer(tmp_path, "server", "x1"), id=7)
            await joining(here, token, who)
            # It is a member now. A repeated request still gets the answer.
            taken[7, "x1"] = "x1 is taken"
            await joining(here, token, who)

    run(scene)


@pytest.mark.parametrize("role", ["server", "worker"])
def test_the_refusal_of_a_token_names_the_command_for_another_one(
    folder: TlsFolder, tmp_path: Path, role: str
) -> None:
    command = "grampus cluster token" + (" --role worker" if role == "worker" else "")

    async def refusal(here: Host, token: JoinToken, name: str) -> str:
        with pytest.raises(Refused) as refused:
            await joining(here, token, newcomer(tmp_path, role, name))
        return str(refused.value)

    async def scene() -> None:
        async with host(folder) as here:
            token = here.token(role)
            await joining(here, token, newcomer(tmp_path, role, "n1"))
            assert (await refusal(here, token, "n2")).endswith(f"was used by n1; {NEW}{command}")
            expired = here.token(role, life=0, number=2)
            assert (await refusal(here, expired, "n2")).endswith(f"{NEW}{command}")
            unknown = JoinToken(token.authority, "a" * 12, token.secret)
            assert (await refusal(here, unknown, "n2")).endswith(f"{NEW}{command}")
            other = here.token(role, name="n3", number=3)
            assert (await refusal(here, other, "n2")).endswith(f"{NEW}{command} --name n2")

    run(scene)


@pytest.mark.parametrize("encrypted", [True, False])
def test_the_port_for_nodes_is_recognized_where_that_of_listen_is_expected(
    folder: TlsFolder, tmp_path: Path, encrypted: bool
) -> None:
    async def scene() -> None:
        async with host(folder if encrypted else None) as here:
            port, who = here.server.port, newcomer(tmp_path, "worker", "w1")
            with pytest.raises(ServerUnreachable) as failed:
                # As with `--join 127.0.0.1:PORT`: nodes connect to the next port.
                await join([("127.0.0.1", port + 1)], here.token("worker"), who, ENTROPY)
            assert str(failed.value).endswith(
                f"{port} is the port for nodes: give that of the server's --listen,"
                f" 127.0.0.1:{port - 1}"
            )
            assert here.proposals == []

    run(scene)


def test_a_worker_with_a_new_key_is_told_how_to_keep_its_name(
    folder: TlsFolder, tmp_path: Path
) -> None:
    async def scene() -> None:
        async with host(folder) as here:
            who = newcomer(tmp_path, "worker", "w1")
            await joining(here, here.token("worker"), who)
            shutil.rmtree(who.data / "tls")
            with pytest.raises(Refused, match=r"token --role worker --name w1$"):
                await joining(here, here.token("worker", number=2), who)
            await joining(here, here.token("worker", "w1", number=3), who)

    run(scene)


def test_renews_a_certificate_only_for_its_owner(folder: TlsFolder, tmp_path: Path) -> None:
    async def scene() -> None:
        async with host(folder) as here:
            who = newcomer(tmp_path, "worker", "w1")
            await joining(here, here.token("worker"), who)
            own = TlsFolder(who.data)
            tls = NodeTls(own)
            worker = await call(here, "worker", "w1", tls)
            renewed = await worker.request(Renew(own.request()), 5)
            assert isinstance(renewed, Renewed)
            before = own.certificate.read_bytes()
            own.renew(renewed.certificate, here.clock.now())
            assert own.certificate.read_bytes() != before
            tls.reload()
            await call(here, "worker", "w1", tls)
            with pytest.raises(Refused, match="for the key that it was issued for"):
                await worker.request(Renew(certificate_request(new_key())), 5)

    run(scene)


def test_keeps_the_certificate_when_the_server_belongs_to_another_cluster(
    folder: TlsFolder, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """The connection was opened before. What is issued over it comes from another authority than
    that of the worker.
    """

    async def scene() -> None:
        async with host(folder) as here:
            who = newcomer(tmp_path, "worker", "w1")
            await joining(here, here.token("worker"), who)
            own = TlsFolder(who.data)
            tls = NodeTls(own)
            line, before = await call(here, "worker", "w1", tls), own.certificate.read_bytes()
            soon = Soon(own.renewal_due())
            renewal = Renewal(own, by_server(line.request), tls.reload, soon)
            here.desk._tls = founded(tmp_path / "strange")
            assert await renewal.renew_if_due() == FIRST_RETRY_MS
            assert own.certificate.read_bytes() == before
            assert "compare tls/ca.pem on all servers" in caplog.text
            await call(here, "worker", "w1", tls)
            here.clock, here.desk._tls, here.desk._clock = soon, folder, soon
            assert await renewal.renew_if_due() == CHECK_INTERVAL_MS
            assert own.certificate.read_bytes() != before
            assert stat.S_IMODE(own.certificate.stat().st_mode) == 0o600

    run(scene)


class Soon:
    """A clock on the day on which a certificate is renewed."""

    def __init__(self, time: int) -> None:
        self._time = time

    def now(self) -> int:
        return self._time

    def ticks(self) -> int:
        return self._time


# ---- without TLS, on loopback


def test_without_tls_servers_share_a_secret_and_workers_have_their_own(tmp_path: Path) -> None:
    async def scene() -> None:
        async with host(None) as here:
            token = here.token("worker")
            assert token.text.startswith("grampus-join.plain.")
            worker = newcomer(tmp_path, "worker", "w1")
            joined = await joining(here, token, worker)
            assert joined.credential == ""
            own = read_credentials(worker.data)
            assert own.server == ""
            assert join_tokens.worker_key(here.ledger.database, "w1") == secret_hash(own.worker)
            await call(here, "worker", "w1", credential=own.worker)
            with pytest.raises(Refused, match="wrong credential"):
                await call(here, "server", "w1", credential=own.worker)
            with pytest.raises(Refused, match="was removed"):
                await call(here, "worker", "w2", credential=own.worker)
            server = newcomer(tmp_path, "server", "s2")
            await joining(here, here.token("server", number=2), server)
            shown = read_credentials(server.data).server
            assert shown == SERVER_SECRET
            await call(here, "server", "s2", credential=shown)
            assert not (server.data / "tls").exists()

    run(scene)


def test_without_tls_a_repeated_join_uses_the_same_credential(
    tmp_path: Path,
) -> None:
    async def scene() -> None:
        async with host(None) as here:
            token, who = here.token("worker"), newcomer(tmp_path, "worker", "w1")
            await joining(here, token, who)
            first = read_credentials(who.data)
            await join([("127.0.0.1", here.server.port)], token, who, b"f" * 32)
            assert read_credentials(who.data) == first

    run(scene)


def test_tries_all_servers_and_reports_each_failure(folder: TlsFolder, tmp_path: Path) -> None:
    async def scene() -> None:
        async with host(folder) as here:
            token, who = here.token("worker"), newcomer(tmp_path, "worker", "w1")
            nobody = ("127.0.0.1", 2)
            # The configured address, and the one at which nodes are answered.
            told = r"\n  127\.0\.0\.1:1: no server responds at 127\.0\.0\.1:2: "
            with pytest.raises(ServerUnreachable, match=told):
                await join([nobody], token, who, ENTROPY)
            await join([nobody, ("127.0.0.1", here.server.port)], token, who, ENTROPY)

    run(scene)


def test_refuses_a_folder_of_another_cluster(folder: TlsFolder, tmp_path: Path) -> None:
    async def scene() -> None:
        async with host(folder) as here:
            who = newcomer(tmp_path, "worker", "w1")
            await joining(here, here.token("worker"), who)
            async with host(founded(tmp_path / "strange")) as there:
                with pytest.raises(FolderError, match="another authority than that in the folder"):
                    await joining(there, there.token("worker", number=2), who)

    run(scene)
