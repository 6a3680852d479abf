"""Constructs the components that decide which nodes may connect and join, for this server.

Their rules are in `grampus.cluster`. The dispatcher selects which of them handles a connection.
"""

from __future__ import annotations

import os

from grampus.clock import Clock
from grampus.cluster.admission import Admission
from grampus.cluster.join_handler import JoinHandler
from grampus.cluster.join_token import PLAIN
from grampus.consensus.members import explain_refusal
from grampus.consensus.membership.controller import MembershipController
from grampus.consensus.membership.policy import newcomer_refusal
from grampus.consensus.peers.identity_check import key_refusal
from grampus.consensus.raft.replica import RaftReplica
from grampus.ledger.keys import join_tokens
from grampus.ledger.keys.commands import encode_command
from grampus.ledger.keys.join_token_commands import AdmitEphemeral, UseToken
from grampus.protocol import Standing
from grampus.rpc.certificates import authority_hash
from grampus.rpc.tls_folder import TlsFolder
from grampus.server.api_backend.join_tokens import JoinTokenAdmin
from grampus.server.bootstrap.assembly import PeerOptions
from grampus.server.bootstrap.identity import ServerIdentity
from grampus.server.node_port.secret_handler import SecretHandler
from grampus.storage.sqlite import Database


def make_admission(identity: ServerIdentity, readers: Database) -> Admission:
    return Admission(
        identity.cluster, lambda name: join_tokens.worker_key(readers, name),
        encrypted=identity.encrypted, server_secret=identity.secret,
    )  # fmt: skip


def make_token_admin(
    identity: ServerIdentity, replica: RaftReplica, readers: Database, clock: Clock
) -> JoinTokenAdmin:
    authority = PLAIN
    if identity.encrypted:
        authority = authority_hash(TlsFolder(identity.folder).authority_certificate())
    return JoinTokenAdmin(replica, readers, authority, clock, os.urandom)


def make_join_handler(
    identity: ServerIdentity,
    replica: RaftReplica,
    readers: Database,
    clock: Clock,
    controller: MembershipController,
    peers: PeerOptions | None,
) -> JoinHandler:
    answer_secret = None
    if peers is not None:

        def standing() -> Standing:
            authority = TlsFolder(identity.folder).authority_certificate()
            return Standing(identity.me.address, authority, identity.cluster)

        tokens = make_token_admin(identity, replica, readers, clock)
        answer_secret = SecretHandler(peers, standing, replica, controller, tokens.make).answer

    async def propose(command: UseToken | AdmitEphemeral) -> object:
        (answer,) = await replica.propose([encode_command(command)])
        return answer

    async def find_token(token: str) -> join_tokens.TokenRow | None:
        await replica.read_barrier()
        return join_tokens.find_token(readers, token)

    return JoinHandler(
        identity.cluster, identity.history,
        tls=TlsFolder(identity.folder) if identity.encrypted else None,
        server_secret=identity.secret, propose=propose, find_token=find_token,
        servers=lambda: [member.address for member in replica.members.servers],
        clock=clock, void=lambda key: explain_refusal(key_refusal(replica.members, key)),
        newcomer_refusal=lambda id, name: newcomer_refusal(replica.members, id, name),
        answer_secret=answer_secret,
    )  # fmt: skip
