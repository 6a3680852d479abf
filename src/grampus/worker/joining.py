"""Joins a worker to a cluster, and returns the credentials from its data folder.

A folder belongs to one cluster forever, because the numbers of its attempts do. The cluster is
therefore recorded before the first worker session. After that no server is asked again, so that a
worker that has joined starts even if no server is running. An interrupted join can be repeated with
the same token and gets the same result.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Sequence
from pathlib import Path

from msgspec import Struct

from grampus.cluster.credentials import Credentials, read_credentials, write_credentials
from grampus.cluster.join_token import parse
from grampus.cluster.joining import Newcomer, join
from grampus.cluster.shared_secret import SharedSecret, request_worker_token
from grampus.config import Listen
from grampus.errors import (
    FolderError,
    NotLeader,
    Overloaded,
    ServerUnreachable,
    UsageError,
    first_error,
)
from grampus.protocol import (
    CONTROL_FRAME,
    HELLO_TIMEOUT,
    PROTOCOL_VERSION,
    Hello,
    Joined,
    Message,
    Welcome,
    accept_welcome,
)
from grampus.rpc.client import ResponsesOnly, connect
from grampus.rpc.connection import Connection
from grampus.rpc.subject import WORKER
from grampus.rpc.tls import NodeTls
from grampus.rpc.tls_folder import TlsFolder
from grampus.rpc.wire.codec import Codec
from grampus.rpc.wire.remote_errors import RemoteError
from grampus.storage import secret_file
from grampus.storage.data_folder import DataFolder
from grampus.worker.rejoining import Rejoin
from grampus.worker.server_selection import Address

log = logging.getLogger("grampus.worker")

#: How long a new worker waits for DNS and for a server, and its longest pause, in seconds.
JOIN_WAIT_S, MAX_PAUSE_S = 600.0, 5.0
#: File that contains the name under which the folder has joined.
_JOINED = "joined"
_TOKEN = "grampus-join."


class ClusterAccess(Struct, frozen=True):
    """How a worker authenticates: by `credential`, or by its certificate if `tls` is set."""

    cluster: str
    credential: str
    tls: NodeTls | None
    #: The group that the token of an ephemeral worker names, or "".
    group: str = ""

    def __repr__(self) -> str:
        return f"ClusterAccess(cluster={self.cluster!r})"


def joined_name(folder: Path) -> str:
    """Returns the name under which the folder has joined a cluster; "" if it has not."""
    marker = folder / _JOINED
    return secret_file.read(marker).decode("utf-8", "replace").strip() if marker.exists() else ""


async def ensure_joined(
    folder: DataFolder,
    name: str,
    servers: Sequence[Address],
    shown: str | SharedSecret,
    entropy: bytes,
    ephemeral: bool = False,
) -> ClusterAccess:
    """Joins a cluster if the folder has not joined one yet.

    `shown` is a join token, a group's secret, or a server's credential for local workers.
    It may be "" if the folder has joined. `entropy` is 32 random bytes. Raises UsageError,
    FolderError, Refused, ServerUnreachable."""
    if ephemeral and isinstance(shown, str) and not shown.startswith(_TOKEN):
        raise UsageError(
            "--ephemeral needs the join token of a cluster, in --token-file or GRAMPUS_JOIN_TOKEN."
            " Create one with: grampus cluster token --role worker --reusable"
        )
    group = ""
    if known := joined_name(folder.path):
        if known != name:
            raise FolderError(
                f"{folder.path} belongs to worker {known}, not to {name}: choose another folder"
            )
    elif not shown:
        raise UsageError(
            f"{folder.path} belongs to no cluster yet, so a join token is needed. Run `grampus"
            " cluster token --role worker > FILE` on a server, and start this worker with"
            " --token-file FILE (beside a `grampus up`, FILE is worker-credential in its data"
            " folder)"
        )
    else:
        if isinstance(shown, SharedSecret) or shown.startswith(_TOKEN):
            newcomer = Newcomer(folder.path, WORKER, name, ephemeral=ephemeral)
            joined = await _join_patiently(servers, shown, newcomer, entropy)
            group = joined.group
            folder.adopt(joined.cluster, joined.history)
        else:
            cluster = await _cluster_of(servers, name, shown)
            write_credentials(folder.path, Credentials(worker=shown))
            folder.adopt(cluster, folder.identity.history)
        secret_file.write(folder.path / _JOINED, name.encode() + b"\n")
    if TlsFolder(folder.path).ready:
        return ClusterAccess(folder.cluster, "", NodeTls(TlsFolder(folder.path)), group)
    return ClusterAccess(folder.cluster, read_credentials(folder.path).worker, None, group)


def make_rejoin(
    folder: DataFolder,
    name: str,
    servers: Sequence[Address],
    shown: str | SharedSecret,
    ephemeral: bool,
) -> Rejoin:
    """Returns how a worker with a certificate joins again with its key, if it can."""
    if isinstance(shown, str) and not shown.startswith(_TOKEN):
        return None
    newcomer = Newcomer(folder.path, WORKER, name, ephemeral=ephemeral)
    return lambda: _join_patiently(servers, shown, newcomer, b"")


async def _join_patiently(
    servers: Sequence[Address], shown: str | SharedSecret, newcomer: Newcomer, entropy: bytes
) -> Joined:
    """Joins as soon as a server responds. A worker from a template may start before them."""
    loop = asyncio.get_running_loop()
    until, pause_s, logged = loop.time() + JOIN_WAIT_S, 0.5, ""
    while True:
        try:
            if isinstance(shown, str):
                return await join(servers, parse(shown), newcomer, entropy)
            server, token = await request_worker_token(servers, shown)
            return await join([server], token, newcomer, entropy)
        except (ServerUnreachable, NotLeader, Overloaded, RemoteError) as error:
            if loop.time() >= until:
                raise
            if str(error) != logged:
                logged = str(error)
                log.warning("retrying for up to %.0f s, because %s", until - loop.time(), error)
        await asyncio.sleep(pause_s * random.uniform(0.5, 1.0))
        pause_s = min(2 * pause_s, MAX_PAUSE_S)


async def _cluster_of(servers: Sequence[Address], name: str, credential: str) -> str:
    """Returns the ID of the cluster of the first server that responds. Raises Refused if that
    server rejects the credential."""
    tried: list[str] = []
    for address in servers:
        try:
            async with asyncio.TaskGroup() as tasks:
                return await _request_cluster(address, name, credential, tasks)
        except ExceptionGroup as group:
            error = first_error(group)  # the only one: no other task runs in the group
            if not isinstance(error, ServerUnreachable):
                raise error from None
            tried.append(f"{Listen.of_nodes(*address)}: {error}")
    raise ServerUnreachable("\n  ".join(["no server accepts this worker:", *tried]))


async def _request_cluster(
    address: Address, name: str, credential: str, tasks: asyncio.TaskGroup
) -> str:
    hello = Hello(PROTOCOL_VERSION, "control", WORKER, name, "", credential)
    connection, answer = await connect(
        *address,
        Codec[Message](Message),
        _IgnoreMessages(),
        hello,
        accept_welcome(CONTROL_FRAME, "the server rejects this worker"),
        HELLO_TIMEOUT,
        tasks=tasks,
    )
    connection.close("the cluster is known now")
    await connection.wait_closed()
    assert isinstance(answer, Welcome)
    return answer.cluster


class _IgnoreMessages(ResponsesOnly[Message]):
    """Ignores what the server sends to a new worker before this side closes the connection."""

    def on_messages(self, connection: Connection[Message], batch: list[Message]) -> None:
        return
