"""Runs the process of `grampus server start`: one server of a cluster.

The process locks the data folder, and founds or joins a cluster if the folder is empty. Then it
runs the server (`processes/server.py`). After a snapshot of the ledger was installed, it closes
everything except the folder, and opens it again in the same way as at every start. So it does
after a repair (`server/repair/DESIGN.md`).
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import secrets
import sys
from collections.abc import Callable
from functools import partial

from msgspec.structs import replace

from grampus.clock import SystemClock
from grampus.config import Config
from grampus.consensus.members import NotMember
from grampus.consensus.peers.rollback_detector import RollbackDetector
from grampus.consensus.single_node.log_writer import SWITCH_INTERVAL_S
from grampus.errors import GrampusError
from grampus.processes.damaged_server import run_without_ledger
from grampus.processes.exit_reason import exit_error
from grampus.processes.folder_guard import FolderGuard
from grampus.processes.old_server import migrate_ledger
from grampus.processes.server import ClusterNode
from grampus.rpc import file_limits
from grampus.server.bootstrap.assembly import Assembly
from grampus.server.bootstrap.last_options import remember_options
from grampus.server.bootstrap.peer_start import ensure_member
from grampus.server.bootstrap.startup import (
    StartOptions,
    open_folder,
    open_or_join,
    own_member,
    with_known_address,
)
from grampus.server.maintenance.lifecycle import with_advice
from grampus.server.maintenance.tls import ServerTls
from grampus.storage.generation import Generation
from grampus.storage.wal.disk import Disk
from grampus.system import garbage_collector

log = logging.getLogger("grampus.server")


async def run_server(
    config: Config,
    options: StartOptions,
    ready: Callable[[str], None],
    waits: Callable[[str], None],
) -> None:
    """Runs a server until it is cancelled. `ready` is called once with the URL of the API, and
    before that `waits` with the reason for each delay.

    Raises GrampusError when the server cannot start or continue."""
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    file_limits.raise_file_limit()
    ready_once = _Once(ready)
    while True:
        guard = FolderGuard(config)
        try:
            await _run_member(config, options, guard, ready_once, waits)
        except* (GrampusError, OSError) as errors:
            failure = exit_error(errors)
        if not await guard.rejoin_after(failure):
            raise failure
        del failure  # Its traceback refers to all parts of the server.


async def _run_member(
    config: Config,
    options: StartOptions,
    guard: FolderGuard,
    ready: _Once,
    waits: Callable[[str], None],
) -> None:
    """Runs the server for as long as it keeps its Raft id."""
    with contextlib.ExitStack() as stack:
        guard.check_keys()
        folder = open_folder(config.data)
        stack.callback(folder.close)
        config = with_known_address(config, folder)
        config = replace(config, cluster_servers=(*options.join, *config.cluster_servers))
        if options.peers is not None:
            me = own_member(folder, config.listen, config.name, config.advertise)
            await ensure_member(folder, me, config.listen, options.peers, waits)
        identity = await open_or_join(
            folder, config.listen, config.name, options, SystemClock().now(), config.advertise
        )
        try:
            rollback_detector = RollbackDetector.open(
                config.data, Disk(), partial(secrets.randbits, 63)
            )
        except NotMember as error:
            raise NotMember(with_advice(str(error), config.name)) from error
        encryption = None
        if identity.encrypted:
            clock, host = SystemClock(), config.listen.host
            encryption = ServerTls(
                config.data, identity.cluster, config.name, host, clock,
                config.tls_certificate, config.tls_key, config.certificate_names, config.advertise,
            )  # fmt: skip
        guard.keys.remember(folder.identity, identity.me)

        async def serve() -> None:
            garbage_collector.collect_before_serving()
            async with asyncio.TaskGroup() as group, contextlib.AsyncExitStack() as opened:
                server = await ClusterNode.open(
                    config, identity, encryption, rollback_detector, group, opened, guard.ledger,
                    options.peers,
                )  # fmt: skip
                remember_options(config)
                if options.peers is not None:
                    assembly = Assembly(identity.me, options.peers, waits)
                    group.create_task(assembly.watch(identity.cluster, ready.was_called))
                await server.run(ready, waits, guard.exit_timer.start, guard.check_keys)

        tls = None if encryption is None else encryption.nodes
        while True:
            facts = guard.ledger.facts_for_voting(Generation.current(config.data))
            try:
                facts = facts or await migrate_ledger(config, identity, tls, waits)
                if facts is None:
                    await serve()
                else:
                    await run_without_ledger(config, identity, tls, rollback_detector, facts)
            except* (GrampusError, OSError) as errors:
                if not guard.can_reopen_after(errors):
                    raise
            finally:
                garbage_collector.begin_restart()


class _Once:
    """Callback that forwards its first call and ignores all others."""

    def __init__(self, call: Callable[[str], None]) -> None:
        self._call: Callable[[str], None] | None = call

    def was_called(self) -> bool:
        return self._call is None

    def __call__(self, text: str) -> None:
        call, self._call = self._call, None
        if call is not None:
            call(text)
