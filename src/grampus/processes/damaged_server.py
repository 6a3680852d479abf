"""Constructs a server whose ledger is damaged. It has Raft and a port for its peers, but no API."""

from __future__ import annotations

import asyncio
from contextlib import closing

from msgspec.structs import replace

from grampus.cluster.admission import Admission
from grampus.config import Config
from grampus.consensus.peers.connections import Peers
from grampus.consensus.peers.duplicate_detector import DuplicateDetector
from grampus.consensus.peers.rollback_detector import RollbackDetector
from grampus.consensus.raft.replica import RaftReplica
from grampus.ledger.results import decode_answers, encode_answers
from grampus.processes.supervised_tasks import clear_cancellation
from grampus.protocol import HELLO_FRAME, HELLO_TIMEOUT, Hello, Message
from grampus.rpc.server import Server
from grampus.rpc.tls import Tls
from grampus.rpc.wire.codec import Codec
from grampus.server.bootstrap.identity import ServerIdentity
from grampus.server.node_port.peer_handler import PeerHandler
from grampus.server.node_port.voting_port import VotingPort
from grampus.server.repair.ledger_care import LedgerFacts
from grampus.server.repair.voting import LedgerRepair, NoLedger
from grampus.storage.generation import Generation
from grampus.storage.wal.disk import Disk


async def run_without_ledger(
    config: Config,
    identity: ServerIdentity,
    tls: Tls | None,
    detector: RollbackDetector,
    facts: LedgerFacts,
) -> None:
    """Ends like `LedgerRepair.run`."""
    generation = Generation(config.data, facts.generation)

    def hello(lane: str) -> Hello:
        return replace(
            identity.hello(lane), stamp=detector.newest_stamp, term=replica.term,
            last=replica.last_index, age=facts.earlier_histories,
        )  # fmt: skip

    async with asyncio.TaskGroup() as group:
        with closing(Peers(identity.me.id, hello, decode_answers, group, tls, detector)) as peers:
            replica = await RaftReplica.open(
                identity.me.id, generation, NoLedger(facts), peers, is_light=lambda _: True
            )
            repair = LedgerRepair(replica, peers, generation, Disk())
            handler = PeerHandler(
                replica, encode_answers, hello("control"), rollback_detector=detector,
                on_left_behind=peers.on_refused, duplicate_detector=DuplicateDetector(group),
                vitals=peers.vitals,
            )  # fmt: skip
            admission = Admission(
                identity.cluster, lambda _: None,
                encrypted=identity.encrypted, server_secret=identity.secret,
            )  # fmt: skip
            port = VotingPort(handler, admission.refusal)
            listener = Server(
                Codec[Message](Message), port, port.greet, group, on_opened=port.on_opened,
                hello_limit=HELLO_FRAME, hello_timeout=HELLO_TIMEOUT, tls=tls,
            )  # fmt: skip
            await listener.start(config.listen.host, config.listen.node_port)
            try:
                await repair.run(detector)
            finally:
                clear_cancellation()
                await listener.close()
