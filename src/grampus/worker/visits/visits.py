"""Answers the requests of visitors, and ends their commands and ports with the attempt."""

from __future__ import annotations

import asyncio
import os
import shutil
import socket
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from grampus.domain.access.shares import describe_account, share_of
from grampus.errors import NotFound, Refused, ServerUnreachable
from grampus.protocol import CommandReady, ConnectCommand, OpenPort, PortOpened, StartCommand
from grampus.protocol.visits import MAX_COMMANDS, VisitRequest
from grampus.rpc.address import host_and_port
from grampus.rpc.dialer import DIRECT, describe
from grampus.rpc.wire.tickets import TICKET_MARK
from grampus.system.syscalls import pidfd_open
from grampus.worker.endpoints.listeners import Listener
from grampus.worker.endpoints.relay import RelaySupply
from grampus.worker.server_selection import Address
from grampus.worker.staging.staged_attempt import StagedAttempt
from grampus.worker.staging.staged_attempts import StagedAttempts
from grampus.worker.visits.command import Command
from grampus.worker.visits.enter import Entry
from grampus.worker.visits.target import (
    find_main_process,
    is_forked_warm,
    read_variables,
    tmux_folder,
    tmux_variables,
)

if TYPE_CHECKING:
    from grampus.worker.link.routes import Routes

MAX_PORTS = 64
#: A port closes when no request has named it for this many seconds.
UNUSED_S = 60.0
_CHECK_S, _RELAY_S, _DIAL_S = 0.1, 2.0, 4.0


@dataclass
class _Port:
    n: int
    listener: Listener
    used_at: float


class Visits:
    def __init__(
        self,
        staged: StagedAttempts,
        relay: RelaySupply,
        session: Callable[[], int | None],
        dial: Callable[[ConnectCommand], Awaitable[socket.socket]],
    ) -> None:
        self._dial = dial
        self._staged, self._relay, self._session = staged, relay, session
        self._commands: dict[str, Command] = {}
        #: The `TMUX_TMPDIR` of each attempt that has had a command, and has no temporary folder.
        self._tmux_folders: dict[int, str] = {}
        #: By their secrets.
        self._ports: dict[str, _Port] = {}
        self._added = asyncio.Event()
        self._now = time.monotonic

    async def run(self) -> None:
        """Ends what is over, until cancelled."""
        try:
            while True:
                await self._added.wait()
                await asyncio.sleep(_CHECK_S)
                self._check()
                if not (self._commands or self._ports or self._tmux_folders):
                    self._added.clear()
        finally:
            for command in self._commands.values():
                command.close()

    def _check(self) -> None:
        running, oldest = {each.n for each in self._staged.running()}, self._now() - UNUSED_S
        for id, command in list(self._commands.items()):
            if command.n not in running:
                command.stop()
            if not (command.pid or command.has_client):
                self._commands.pop(id).close()
        for n in self._tmux_folders.keys() - running:
            shutil.rmtree(self._tmux_folders.pop(n), ignore_errors=True)
        for secret, port in list(self._ports.items()):
            if port.n not in running or port.used_at < oldest or not port.listener.is_known:
                del self._ports[secret]
                self._relay.remove(secret)

    async def answer(self, request: VisitRequest) -> CommandReady | PortOpened:
        if isinstance(request, OpenPort):
            return await self._open_port(request)
        if isinstance(request, ConnectCommand):
            await self._connect(request)
        elif request.id not in self._commands:
            try:
                await self._start(request)
            except (ProcessLookupError, FileNotFoundError):
                raise Refused("the task's process is just starting or ending: try again") from None
            except OSError as error:
                raise Refused(f"the worker can't enter the task: {error}") from None
        return CommandReady()

    async def _connect(self, request: ConnectCommand) -> None:
        if (command := self._commands.get(request.id)) is None or not command.has_client:
            raise NotFound("the command is gone: its worker restarted or lost contact with you")
        try:
            with await self._dial(request) as sock:
                command.connect(sock)
        except OSError as error:
            why = describe(error) or "no response"
            raise ServerUnreachable(f"the task's worker can't call this server: {why}") from None

    def _find(self, request: StartCommand | OpenPort) -> StagedAttempt:
        staged = self._staged.get(request.n) if request.session == self._session() else None
        if staged is None or staged.slot is None:
            raise NotFound("the task is no longer running")
        if not staged.shim:
            raise Refused("an older Grampus started this task: restart its worker for later tasks")
        return staged

    async def _start(self, request: StartCommand) -> None:
        staged = self._find(request)
        pid = find_main_process(staged)
        pidfd = pidfd_open(pid)
        try:
            # The process could be the shim's next attempt. If so, the warden's notice arrives now.
            await asyncio.sleep(2 * _CHECK_S)
            env = read_variables(self._find(request), pid, request.term if request.size else "")
            env += self._tmux_variables(staged, env)
            entry = Entry(
                staged.shim, pid, pidfd, request.argv, env, is_forked_warm(staged), staged.walls
            )
            self._check_room(request.account)
            command = Command(request, pidfd)
            self._commands[request.id] = command
            self._added.set()
            await command.start(entry)
        finally:
            os.close(pidfd)

    def _tmux_variables(self, staged: StagedAttempt, env: list[bytes]) -> list[bytes]:
        """A command reaches the server that the attempt has started, or would start."""
        own = dict(each.split(b"=", 1) for each in env).get(b"TMUX_TMPDIR")
        if own and staged.temporary:
            return tmux_variables(os.fsdecode(own))
        if staged.dependencies is not None and staged.dependencies.has_image:
            return []  # Its /tmp is its own.
        return tmux_variables(self._tmux_folders.setdefault(staged.n, tmux_folder(staged, env)))

    def count_commands(self) -> Counter[str]:
        """Returns the number of commands of each account, without those that only run on."""
        return Counter(each.account for each in self._commands.values() if each.has_client)

    def _check_room(self, account: str) -> None:
        counts = self.count_commands()
        total, held = counts.total(), counts[account]
        if account and held >= (share := share_of(MAX_COMMANDS, total - held)):
            raise Refused(
                f"this worker has no room for more commands and SSH connections of"
                f" {describe_account(account)}, whose share is {share}: end one first"
            )
        if total >= MAX_COMMANDS:
            raise Refused(f"this worker already runs {MAX_COMMANDS} commands: end one first")

    async def _open_port(self, request: OpenPort) -> PortOpened:
        staged, port = self._find(request), self._ports.get(request.secret)
        if port is None or not port.listener.is_known:
            roots = [each.pid for each in self._commands.values() if each.n == request.n]
            listener = await asyncio.to_thread(_find_listener, [staged.shim, *roots], request.port)
            self._find(request)
            if len(self._ports) >= MAX_PORTS:
                raise Refused(f"this worker already has {MAX_PORTS} open ports")
            port = self._ports[request.secret] = _Port(request.n, listener, 0)
            self._added.set()
        port.used_at = self._now()
        self._relay.add_port(request.secret, request.secret, request.port)
        while self._relay.is_missing:
            if self._now() > port.used_at + _RELAY_S:
                raise ServerUnreachable("the worker's relay hasn't started: see the worker's log")
            await asyncio.sleep(_CHECK_S)
        if problem := await self._relay.find_problem():
            raise ServerUnreachable(problem)
        return PortOpened(self._relay.address)


async def call_back(
    routes: Routes | None, given: Sequence[Address], request: ConnectCommand
) -> socket.socket:
    """Dials the server that the client waits at. Raises OSError and ServerUnreachable."""
    server = host_and_port(request.server) if request.server else given[0]
    try:
        async with asyncio.timeout(_DIAL_S):
            if routes is None:
                call = await DIRECT.prepare(*server, encrypted=False)
            else:
                call = await routes.prepare_callback(server)
            call.preamble += TICKET_MARK + request.ticket
            return await call.open_socket()
    except (OSError, ServerUnreachable):
        if routes is not None:
            routes.on_failed(server)
        raise


def _find_listener(roots: list[int], port: int) -> Listener:
    """Raises Refused unless a process below one of the roots certainly listens on the port."""
    listeners = [Listener(root) for root in roots]
    for listener in listeners:
        if listener.search(port) and listener.is_known:
            return listener
    ports = sorted({each for listener in listeners for each in listener.find_ports()} - {port})
    others = f" (its ports: {', '.join(map(str, ports))})" if ports else ""
    raise Refused(f"no process of the task listens on 127.0.0.1:{port}{others}")
