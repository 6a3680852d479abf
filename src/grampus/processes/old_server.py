"""Gets a server whose ledger is from an earlier release one that it can open."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import closing
from functools import partial

from grampus.cluster.admission import Admission
from grampus.config import Config
from grampus.consensus.members import Members
from grampus.errors import FolderError, ServerUnreachable
from grampus.ledger import versions
from grampus.ledger.header import Header, read_header
from grampus.ledger.migrations.old_files import release_of
from grampus.processes.supervised_tasks import clear_cancellation
from grampus.protocol import HELLO_FRAME, HELLO_TIMEOUT, Goodbye, Hello, LedgerRank, Message
from grampus.rpc.client import ResponsesOnly
from grampus.rpc.server import Server
from grampus.rpc.subject import Subject
from grampus.rpc.tls import Tls
from grampus.rpc.wire.codec import Codec
from grampus.server.bootstrap.identity import ServerIdentity
from grampus.server.bootstrap.live_servers import ask_members
from grampus.server.node_port.voting_port import greet_without_ledger
from grampus.server.repair.ledger_care import LedgerFacts, ledger_file
from grampus.server.repair.ledger_choice import Step, missing, next_step
from grampus.server.repair.ledger_switch import LedgerReady
from grampus.server.repair.migration import keep_before_upgrade, migrate_node, migrate_server
from grampus.storage.generation import Generation
from grampus.storage.wal.disk import Disk
from grampus.storage.wal.log import DurableLog

#: Seconds between two questions to the other servers, and for which one of them may be missing.
POLL_S, WAIT_S = 0.5, 600.0
_WAITING = "this server is waiting to migrate its ledger"


async def migrate_ledger(
    config: Config, identity: ServerIdentity, tls: Tls | None, waits: Callable[[str], None]
) -> LedgerFacts | None:
    """Returns None if the ledger can be opened, or facts for voting if another server's has to be
    fetched. Raises LedgerReady once this server has a migrated copy of its own."""
    generation = Generation.current(config.data)
    header = read_header(ledger_file(generation))
    if header is None or not header.needs_migration:
        return None
    members = Members.decode(header.members)
    if not members.servers:  # It has joined, and its ledger is still empty.
        migrate_node(config.data, Disk())
        return None
    migrate = partial(migrate_server, generation, header, Disk())
    if not header.is_old or len(members.servers) == 1:
        raise await _run_to_end(migrate)
    release = release_of(header.apply_version)
    if not config.migrate:
        raise FolderError(
            f"the ledger in {config.data} is from Grampus {release}, and a running cluster can only"
            " be upgraded one release at a time. Nothing was changed. To skip releases, stop all"
            " servers, and start each of them with: grampus server start --migrate"
        )
    rank = _read_rank(generation, header, identity.me.id)
    async with asyncio.TaskGroup() as group:
        listener = _make_listener(identity, rank, tls, group)
        await listener.start(config.listen.host, config.listen.node_port)
        try:
            if await _wait_for_choice(identity, members, rank, waits) is Step.MIGRATE:
                raise await _run_to_end(migrate)
        finally:
            clear_cancellation()
            await listener.close()
    keep_before_upgrade(generation, Disk())
    return LedgerFacts(
        generation.number, header.applied_index, members, header.history, header.earlier_histories,
        header.apply_version, damage=f"the ledger is from Grampus {release}",
    )  # fmt: skip


async def _run_to_end(migrate: Callable[[], LedgerReady]) -> LedgerReady:
    """Runs it on a thread. A stop waits for it, because the folder has to stay locked meanwhile."""
    work = asyncio.get_running_loop().run_in_executor(None, migrate)
    try:
        return await asyncio.shield(work)
    except asyncio.CancelledError:
        await asyncio.wait([work])
        raise


def _read_rank(generation: Generation, header: Header, id: int) -> LedgerRank:
    with closing(DurableLog.open(generation.log)) as durable_log:
        durable_log.check_continues(header.applied_index)
        return LedgerRank(durable_log.last_term, durable_log.last_index, header.applied_index, id)


def _make_listener(
    identity: ServerIdentity, rank: LedgerRank, tls: Tls | None, group: asyncio.TaskGroup
) -> Server[Message]:
    """It tells the other servers its rank, and serves nobody."""
    admission = Admission(
        identity.cluster, lambda _: None,
        encrypted=identity.encrypted, server_secret=identity.secret,
    )  # fmt: skip

    def greet_peer(hello: Hello, subject: Subject | None) -> tuple[Message, bool, int]:
        is_same_history = hello.history == identity.history
        return Goodbye(_WAITING, rank=rank if is_same_history else None), False, 0

    def greet(hello: Message, peer: str, subject: Subject | None) -> tuple[Message, bool, int]:
        return greet_without_ledger(hello, subject, admission.refusal, greet_peer)

    return Server(
        Codec[Message](Message), ResponsesOnly(), greet, group,
        on_opened=lambda connection: connection.close(_WAITING),
        hello_limit=HELLO_FRAME, hello_timeout=HELLO_TIMEOUT, tls=tls,
    )  # fmt: skip


async def _wait_for_choice(
    identity: ServerIdentity, members: Members, rank: LedgerRank, waits: Callable[[str], None]
) -> Step:
    others = [each for each in members.servers if each.id not in (rank.id, *members.lost)]
    loop, reported = asyncio.get_running_loop(), ""
    deadline = loop.time() + WAIT_S
    while True:
        answers = await ask_members(identity, others)
        if (step := next_step(rank, answers, versions.newest())) is not Step.WAIT:
            return step
        if names := ", ".join(missing(answers)):
            reason = f"the migration needs every server, and these are missing: {names}"
        else:
            reason, deadline = "another server is migrating its ledger", loop.time() + WAIT_S
        if loop.time() >= deadline:
            raise ServerUnreachable(
                f"{reason}. Nothing was changed. Start them with --migrate too. If one is lost,"
                " stop the others, and use grampus cluster recover"
            )
        if reason != reported:
            waits(reported := reason)
        await asyncio.sleep(POLL_S)
