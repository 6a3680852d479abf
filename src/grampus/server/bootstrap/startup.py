"""Opens the data folder of a server: an existing one, or an empty one that founds or joins a
cluster.

- Only `--init` and `--peers` (`peer_start`) found a cluster. An empty folder never does so by
  itself.
- Only an empty folder can join a cluster.
- A join that was interrupted is repeated with the same token and gets the same answer (`joining`).
"""

from __future__ import annotations

import logging
import os
import secrets
from pathlib import Path

from msgspec import Struct
from msgspec.structs import replace

from grampus.cluster.credentials import Credentials, read_credentials, write_credentials
from grampus.cluster.join_token import JoinToken
from grampus.config import Config, Listen
from grampus.consensus.initial_members import read_initial_members
from grampus.consensus.members import Members
from grampus.domain.cluster.member import Member
from grampus.domain.scalars.loopback import is_local_host
from grampus.errors import (
    FolderCopied,
    FolderError,
    UsageError,
)
from grampus.ledger import versions
from grampus.rpc.address import is_everywhere, names_of
from grampus.rpc.server import check_port_is_free
from grampus.rpc.tls_folder import TlsFolder
from grampus.server.bootstrap.assembly import PeerOptions
from grampus.server.bootstrap.founding import (
    found_cluster,
    raft_id,
    read_member_state,
    read_node_name,
)
from grampus.server.bootstrap.identity import ServerIdentity, read_identity, with_public_key
from grampus.server.bootstrap.joining import join_cluster
from grampus.server.bootstrap.last_options import with_last_options
from grampus.server.bootstrap.restored_node import forget_founder, read_founder
from grampus.server.bootstrap.second_cluster_check import check_no_other_cluster
from grampus.storage.data_folder import ENTROPY, DataFolder, read_node_id
from grampus.storage.machine_id import machine_id

log = logging.getLogger("grampus.server")


class StartOptions(Struct, frozen=True):
    """Options of `grampus server start`. They matter only while the folder belongs to no
    cluster."""

    #: Found a cluster.
    init: bool = False
    #: Join the cluster of these servers, given by their --listen addresses.
    join: tuple[Listen, ...] = ()
    token: JoinToken | None = None
    #: Other servers from the settings. If one of them answers, no second cluster is founded.
    others: tuple[Listen, ...] = ()
    #: Found or join from a secret. A member also uses it, to let others join.
    peers: PeerOptions | None = None


def open_folder(path: Path) -> DataFolder:
    """Opens and locks the data folder of a server. Raises FolderError.

    A copy of such a folder is refused: it may lack a vote or an acknowledged entry of the original,
    and would break the guarantees of Raft."""
    try:
        return DataFolder.open(path, machine=machine_id(), entropy=os.urandom(ENTROPY))
    except FolderCopied as error:
        if not _members_in(path).servers:
            raise
        # The name in the folder, because the configured one may be a default.
        known = _known_member(path, read_node_id(path))
        advice = (
            "join with a new folder"
            if known is None
            else f"run on another server: grampus cluster replace {known.name}, and join with a"
            " new folder under that name"
        )
        raise FolderError(
            f"{path} is a copy of the folder of a cluster's server, or was restored from a backup:"
            " it may lack what that server has acknowledged. Start the original; if it is lost,"
            f" {advice}"
        ) from error


def with_known_address(config: Config, folder: DataFolder) -> Config:
    """Returns the configuration with the name and address by which the cluster knows this server,
    unless they are configured. So a restart needs only the data folder."""
    config = with_last_options(config)
    known = _known_member(folder.path, folder.identity.node) or read_founder(folder.path)
    if known is None:
        if config.sources["name"] != "default" or _members_in(folder.path).servers:
            return config
        name = read_node_name(folder.path, folder.identity.node)
        return replace(config, name=name or config.name)
    known_values = {"name": known.name, "listen": Listen(known.host, known.port)}
    if is_everywhere(config.listen.host):
        known_values["advertise"] = known.host
    defaults = {key for key in known_values if config.sources[key] == "default"}
    return replace(config, **{key: known_values[key] for key in defaults})


def _members_in(path: Path) -> Members:
    """Returns the members that a data folder knows, or none."""
    state = read_member_state(path)
    return read_initial_members(path) if state is None else state.members


def _known_member(path: Path, node: str) -> Member | None:
    """Returns the entry of the folder's own server among the members that it knows."""
    return _members_in(path).find(raft_id(node))


def own_member(folder: DataFolder, listen: Listen, name: str, advertise: str | None) -> Member:
    """Returns this server as the others should know it. Raises UsageError."""
    host = advertise or listen.host
    if is_everywhere(host):
        raise UsageError(
            f"the other servers need an address of this one, and {listen.host} stands for all of"
            " its addresses: give the one at which they reach it, with --listen or --advertise"
        )
    if is_local_host(host) != is_local_host(listen.host):
        raise UsageError(
            f"--advertise {host} doesn't fit --listen {listen}, because only one of them is a"
            f" loopback address: advertise this machine's name, and listen on 0.0.0.0:{listen.port}"
        )
    return Member(raft_id(folder.identity.node), name, host, listen.port, listen.node_port)


async def open_or_join(
    folder: DataFolder,
    listen: Listen,
    name: str,
    options: StartOptions,
    now: int,
    advertise: str | None = None,
) -> ServerIdentity:
    """Returns the identity of the folder's server. An empty folder founds or joins a cluster first,
    as `options` say. `now` is the wall time in ms.

    Raises UsageError if the folder is empty and the options say neither; FolderError, Refused,
    ServerUnreachable."""
    path = folder.path
    me = own_member(folder, listen, name, advertise)
    state = read_member_state(path)
    if state is not None:
        known = state.members.find(me.id)
        if known is not None and known.name != name:
            raise FolderError(f"{path} is the folder of server {known.name}, not of {name}")
        return read_identity(folder, state.history, me)
    if read_initial_members(path).servers:
        return read_identity(folder, folder.identity.history, me)
    is_restored = read_founder(path) is not None
    if not (options.init or options.join or is_restored):
        raise UsageError(
            f"{path} does not belong to a server yet: create a cluster with --init, or join one"
            " with --join HOST:PORT --token-file FILE"
        )
    # Checked before the steps that cannot be undone: founding, using up a token, adding a member.
    for port in (me.port, me.node_port):
        await check_port_is_free(listen.host, port)
    if is_restored:
        return await _found(folder, me, now)
    if options.init:
        await check_no_other_cluster(options.others, name)
        return await _found(folder, me, now)
    return await join_cluster(folder, me, options.join, options.token)


async def _found(folder: DataFolder, me: Member, now: int) -> ServerIdentity:
    create_credentials(folder, me, now)
    me = with_public_key(folder.path, me)
    made = await found_cluster(folder.path, me, folder.identity.history, version=versions.newest())
    forget_founder(folder.path)
    log.info("server %s has founded cluster %s", me.name, folder.identity.cluster)
    return read_identity(folder, made.history, me)


def create_credentials(
    folder: DataFolder, me: Member, now: int, *, always_tls: bool = False
) -> None:
    """Creates the certificate authority of a new cluster, or the shared secret of a cluster on one
    machine. Does nothing if they exist. `--peers` needs `always_tls`."""
    path = folder.path
    if always_tls or not is_local_host(me.host):
        if not TlsFolder(path).ready:
            TlsFolder(path).found(folder.identity.cluster, me.name, names_of(me.host), now)
        return
    own = read_credentials(path)
    if not own.server:
        write_credentials(path, Credentials(secrets.token_hex(32), own.worker))
