"""Makes the folder of a server with `--peers` that of a member, by founding or by joining."""

from __future__ import annotations

import asyncio
import logging
import os
import tempfile
from collections.abc import Callable
from pathlib import Path

from grampus.clock import SystemClock
from grampus.cluster.join_token import JoinToken
from grampus.config import Listen
from grampus.consensus.initial_members import read_initial_members
from grampus.consensus.raft.snapshots import LEDGER_FILE
from grampus.domain.cluster.member import Member
from grampus.errors import FolderError, UsageError
from grampus.ledger import versions
from grampus.rpc.address import CannotResolve, resolve
from grampus.rpc.server import check_port_is_free
from grampus.rpc.tls import NodeTls
from grampus.rpc.tls_folder import TlsFolder
from grampus.server.bootstrap.assembly import WAIT_S, Assembly, PeerOptions
from grampus.server.bootstrap.assembly_rules import founder
from grampus.server.bootstrap.founding import found_cluster, read_member_state
from grampus.server.bootstrap.identity import with_public_key
from grampus.server.bootstrap.joining import join_cluster
from grampus.server.bootstrap.restored_node import forget_founder
from grampus.storage.data_folder import ENTROPY, DataFolder, new_ids
from grampus.storage.generation import Generation

log = logging.getLogger("grampus.server")


async def ensure_member(
    folder: DataFolder, me: Member, listen: Listen, peers: PeerOptions, waits: Callable[[str], None]
) -> None:
    """Founds or joins a cluster, unless the folder belongs to one. Raises GrampusError."""
    path, tls = folder.path, TlsFolder(folder.path)
    if me.address not in peers.addresses:
        raise UsageError(
            f"--peers must include this server, {me.address}: add it, or set --advertise to its"
            f" host among {','.join(peers.addresses)}"
        )
    await _wait_for_dns(listen.host, waits)
    if read_member_state(path) is not None or read_initial_members(path).servers:
        if not tls.ready:
            raise UsageError(f"--peers needs TLS, and the cluster of {path} was founded without it")
        return
    has_runs = (Generation.current(path).ledger / LEDGER_FILE).exists()
    if has_runs and me.address != founder(peers.addresses):
        raise FolderError(
            f"{path} has runs of its own. To keep them, give this folder to"
            f" {founder(peers.addresses)}, which founds the cluster, and start here with an empty"
            " one"
        )
    await check_port_is_free(listen.host, listen.port)

    async def found() -> None:
        if not has_runs:
            # An interrupted join may have left the ID and the authority of a cluster that is gone.
            _forget_authority(tls)
            cluster, history, _ = new_ids(os.urandom(ENTROPY))
            folder.adopt(cluster, history)
        tls.found(folder.cluster, me.name, [me.host], SystemClock().now())
        await found_cluster(
            path, with_public_key(path, me), folder.identity.history, version=versions.newest()
        )
        forget_founder(path)
        log.info("server %s has founded cluster %s", me.name, folder.cluster)

    async def join(server: Listen, token: JoinToken) -> None:
        _forget_authority(tls)
        await join_cluster(folder, me, [server], token)

    assembly = Assembly(me, peers, waits)
    await assembly.found_or_join(listen, _temporary_tls(path), found, None if has_runs else join)


def _forget_authority(tls: TlsFolder) -> None:
    """The node's own key stays, because the cluster may have admitted it already."""
    tls.certificate.unlink(missing_ok=True)
    tls.ca.unlink(missing_ok=True)


def _temporary_tls(data: Path) -> NodeTls:
    """Returns a certificate that nobody trusts. The lobby signs its answers with the secret."""
    with tempfile.TemporaryDirectory(dir=data) as path:
        tls = TlsFolder(Path(path))
        tls.found("none", "lobby", [], SystemClock().now())
        return NodeTls(tls)


async def _wait_for_dns(host: str, waits: Callable[[str], None]) -> None:
    loop = asyncio.get_running_loop()
    until, is_reported = loop.time() + WAIT_S, False
    while True:
        try:
            await resolve(host, encrypted=True)
            return
        except CannotResolve as error:
            if loop.time() >= until:
                raise
            if not is_reported:
                is_reported = True
                waits(str(error))
        await asyncio.sleep(1.0)
