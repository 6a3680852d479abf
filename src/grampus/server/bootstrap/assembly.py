"""Surveys the peers of a server, and does what `assembly_rules` decides."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

from msgspec import Struct

from grampus.cluster.join_token import JoinToken
from grampus.cluster.shared_secret import SharedSecret, read_secret, request_standing, request_token
from grampus.config import Listen, read_listen, read_setting
from grampus.domain.cluster.member import Member
from grampus.errors import (
    FolderError,
    GrampusError,
    Refused,
    ServerUnreachable,
    Unauthorized,
    UsageError,
    WrongCluster,
)
from grampus.protocol import Standing
from grampus.rpc.tls import Tls
from grampus.rpc.wire.remote_errors import RemoteError
from grampus.server.bootstrap import assembly_rules as rules
from grampus.server.bootstrap.lobby import Lobby

#: Seconds between two surveys, and after which an empty server gives up.
SURVEY_INTERVAL_S, WAIT_S = 0.5, 600.0
#: Seconds between the surveys of a member that isn't ready.
WATCH_INTERVAL_S = 3.0
_HAS_RUNS = "this folder has runs of its own, and the peers have a cluster: join with an empty one"

JoinCluster = Callable[[Listen, JoinToken], Awaitable[object]]


class PeerOptions(Struct, frozen=True):
    """The options `--peers`, `--secret-file` and `--worker-secrets`."""

    #: The addresses of all servers, including this one, sorted.
    addresses: tuple[str, ...]
    secret: SharedSecret
    worker_secrets: Path | None = None

    def read_worker_secret(self, group: str) -> SharedSecret:
        """Raises UsageError."""
        if self.worker_secrets is None:
            raise UsageError("this server was started without --worker-secrets")
        try:
            path = self.worker_secrets / read_setting("group", group)
        except ValueError as error:
            raise UsageError(f"{group!r:.100} isn't the name of a group: use {error}") from None
        secret = read_secret(path, group)
        if secret.value == self.secret.value:
            raise UsageError(
                f"{path} must differ from the servers' secret, because tasks can read it"
            )
        return secret


class Assembly:
    def __init__(self, me: Member, peers: PeerOptions, waits: Callable[[str], None]) -> None:
        """`waits` gets each new reason for a delay."""
        self._me = me
        self._peers = peers
        self._waits = waits
        self._reason = ""
        self._lobby = Lobby(me.address, peers.addresses, peers.secret)

    async def found_or_join(
        self,
        listen: Listen,
        tls: Tls | None,
        found: Callable[[], Awaitable[object]],
        join: JoinCluster | None,
    ) -> None:
        """Returns when `found` or `join` has succeeded. `join` is None if the folder has the
        data of a single node, which it would lose. Raises GrampusError."""
        loop = asyncio.get_running_loop()
        until, previous = loop.time() + WAIT_S, None
        async with self._lobby.listening(listen, tls):
            while loop.time() < until:
                survey = await self._survey()
                match rules.decide(self._me.address, survey, previous):
                    case rules.Found():
                        await found()
                        return
                    case rules.JoinAt(servers):
                        if join is None:
                            raise FolderError(_HAS_RUNS)
                        if await self._try_to_join(servers, survey, join):
                            return
                    case rules.Wait(reason):
                        self._report(reason)
                    case rules.GiveUp(reason):
                        raise Unauthorized(reason)
                previous = survey
                await asyncio.sleep(SURVEY_INTERVAL_S)
        raise ServerUnreachable(f"gave up after {WAIT_S / 60:g} minutes: {self._reason}")

    async def watch(self, cluster: str, is_ready: Callable[[], bool]) -> None:
        """Returns when this member is ready. Raises WrongCluster if its peers have moved on."""
        while True:
            await asyncio.sleep(WATCH_INTERVAL_S)
            if is_ready():
                return
            survey = await self._survey()
            if reason := rules.foreign_folder_refusal(cluster, survey):
                raise WrongCluster(reason)

    async def _try_to_join(
        self, servers: dict[str, Standing], survey: rules.Survey, join: JoinCluster
    ) -> bool:
        for address, standing in servers.items():
            server = read_listen(address)
            try:
                with self._lobby.joining():
                    token = await request_token(server, standing, self._peers.secret, self._me)
                    await join(server, token)
                return True
            except (ServerUnreachable, Refused, RemoteError) as error:
                reason = f"cannot join cluster {standing.cluster} at {address}: {error}"
                advice = rules.lost_majority_advice(survey)
                if advice and isinstance(error, ServerUnreachable):
                    reason = f"cluster {standing.cluster} survives at {address}, but {advice}"
        self._report(reason)
        return False

    async def _survey(self) -> rules.Survey:
        others = [at for at in self._peers.addresses if at != self._me.address]
        async with asyncio.TaskGroup() as tasks:
            asked = {at: tasks.create_task(self._ask(at)) for at in others}
        return {at: task.result() for at, task in asked.items()}

    async def _ask(self, address: str) -> Standing | rules.NoStanding:
        try:
            return await request_standing(read_listen(address), self._peers.secret)
        except GrampusError as error:
            return rules.NoStanding(str(error), isinstance(error, Unauthorized))

    def _report(self, reason: str) -> None:
        if reason != self._reason:
            self._reason = reason
            self._waits(reason)
