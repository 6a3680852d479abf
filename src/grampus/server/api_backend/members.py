"""Implements the cluster operations of the API: `StandaloneCluster` for a node that runs alone, and
`RaftCluster` for a server of a cluster."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any

import msgspec

from grampus.api.backend import LedgerCheck, ServerView
from grampus.consensus.interfaces import Replica
from grampus.consensus.membership.status import ClusterStatus, MemberStatus, advice_on_clock
from grampus.domain.health.files import FileCheck
from grampus.errors import Refused
from grampus.ledger.keys.join_tokens import TokenRow
from grampus.rpc.subject import WORKER
from grampus.server.api_backend.join_tokens import JoinTokenAdmin
from grampus.server.api_backend.ledger_checks import NO_OTHER_SERVER, LedgerChecks
from grampus.server.api_backend.snapshots import Snapshots
from grampus.server.maintenance.standalone_files import StandaloneFiles
from grampus.storage.data_folder import Identity

if TYPE_CHECKING:
    # The controller needs grampus_raft, which may be missing where a node runs alone.
    from grampus.consensus.membership.controller import MembershipController

_ALONE = (
    "this is a single node (grampus up): to turn it into a cluster, start its folder with grampus"
    " server start --init"
)
_GROWTH_ADVICE = (
    "This is a single node. To make its folder the first server of a cluster, stop it, and start it"
    " with: grampus server start --init"
)
_WORKERS = (
    "this is a single node (grampus up), which has no join tokens: a worker of this machine joins"
    " it with --token-file DATA/worker-credential, of the node's data folder. For workers on other"
    " machines, stop the node, run `grampus server start --init --data DATA --listen ADDRESS:8470`,"
    " and repeat this command"
)


class StandaloneCluster:
    """Implements `api.backend.Cluster` for `grampus up`: it shows its status and creates snapshots,
    and refuses everything that needs other members."""

    def __init__(
        self,
        name: str,
        address: str,
        identity: Identity,
        replica: Replica,
        apply_version: Callable[[], int],
        snapshots: Snapshots,
        doubt: Callable[[], str],
        files: StandaloneFiles,
        free_disk: Callable[[], int | None] = lambda: None,
    ) -> None:
        """`address`: of the HTTP API, for status. `doubt` returns why the clock of this node holds
        schedules back, or ""."""
        self._name = name
        self._free_disk = free_disk
        self._doubt = doubt
        self._files, self.check_files = files, files.check
        self.address = address
        self._identity = identity
        self._replica = replica
        self._apply_version = apply_version
        self.snapshot = snapshots.snapshot

    async def make_token(
        self, role: str, name: str, life: int, group: str = "", reusable: bool = False
    ) -> tuple[str, int]:
        raise Refused(_WORKERS if role == WORKER else _ALONE)

    async def begin_check(self) -> int:
        raise Refused(NO_OTHER_SERVER)

    def check(self, index: int) -> LedgerCheck:
        raise Refused(NO_OTHER_SERVER)

    async def list_tokens(self) -> list[TokenRow]:
        return []

    async def revoke(self, what: str, name: str) -> None:
        raise Refused(_ALONE)

    async def request(self, action: str, name: str, accepts_loss: bool = False) -> bytes:
        if action != "status":
            raise Refused(_ALONE)
        return msgspec.json.encode(self._status())

    async def view(self) -> ServerView:
        return ServerView(self._status(await asyncio.to_thread(self._free_disk)))

    def _status(self, free_disk: int | None = None) -> ClusterStatus:
        replica, me = self._replica, self._identity
        version = self._apply_version()
        member = MemberStatus(
            self._name, me.node, self.address, "voter", "leads", 0, "", version, free_disk=free_disk
        )
        return ClusterStatus(
            cluster=me.cluster,
            history=me.history,
            server=self._name,
            leader=self._name,
            led=0,
            term=replica.term,
            commit=replica.applied_index,
            applied=replica.applied_index,
            members=(member,),
            can_lose=0,
            lost_files=self._files.lost,
            apply_version=version,
            advice=(_GROWTH_ADVICE, *advice_on_clock(self._doubt())),
            advice_kinds=advice_on_clock(self._doubt()),
            growth_advice=_GROWTH_ADVICE,
            is_node=True,
        )


class RaftCluster:
    """Implements `api.backend.Cluster` for `grampus server`."""

    def __init__(
        self,
        controller: MembershipController,
        snapshots: Snapshots,
        tokens: JoinTokenAdmin,
        checks: LedgerChecks,
        leader_changes: Callable[[], int],
        check_files: Callable[[], Coroutine[Any, Any, FileCheck]],
    ) -> None:
        self.check_files = check_files
        self._controller = controller
        self._leader_changes = leader_changes
        self.begin_check = checks.begin
        self.check = checks.outcome
        self.make_token = tokens.make
        self.list_tokens = tokens.list
        self.revoke = tokens.revoke
        self.request = controller.request_action
        self.snapshot = snapshots.snapshot

    async def view(self) -> ServerView:
        return ServerView(self._controller.status(), self._leader_changes())
