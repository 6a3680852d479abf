"""Brings back a server that has lost its log, its vote or its keys, under a new ID.

It does what an admin does with `cluster replace`. Nothing is deleted before a majority has admitted
the new ID, which proves that the cluster has its data without this folder. After a crash, the next
start continues with the same new ID.
"""

from __future__ import annotations

import asyncio
import logging
import os
import tempfile
from pathlib import Path

from msgspec.structs import replace

from grampus.clock import SystemClock
from grampus.cluster.credentials import read_credentials
from grampus.consensus.initial_members import write_initial_members
from grampus.consensus.members import REMOVED, Members, NotMember, explain_refusal
from grampus.consensus.membership.controller import REPLACED_MEANWHILE
from grampus.consensus.peers.rollback_detector import forget_stamps, mark_disabled
from grampus.domain.cluster.member import Member
from grampus.errors import GrampusError, NotFound, Refused, ServerUnreachable
from grampus.protocol import ClusterRequest
from grampus.rpc.address import names_of
from grampus.rpc.certificates import new_key
from grampus.rpc.tls import Tls
from grampus.rpc.tls_folder import TlsFolder
from grampus.server.bootstrap.founding import raft_id
from grampus.server.bootstrap.identity import ServerIdentity, with_public_key
from grampus.server.bootstrap.joining import ask_server
from grampus.server.repair.files import FACTS_FILE, SPARE_FILE, begin_repair, write_record
from grampus.server.repair.ledger_care import LedgerFacts
from grampus.server.repair.spare_keys import NODE_KEY, KeyDamaged, Spare, Successor, write_key
from grampus.storage.damage_notes import record_damage
from grampus.storage.data_folder import ENTROPY, locked, new_ids, renew_folder
from grampus.storage.sqlite.errors import Damaged, StorageFailed, without_advice
from grampus.storage.wal.disk import Disk

log = logging.getLogger("grampus.repair")

#: Seconds between two tries, and after which the server gives up.
RETRY_S, WAIT_S = 1.0, 600.0


class Rejoin:
    def __init__(self, data: Path, spare: Spare, facts: LedgerFacts, error: Damaged) -> None:
        self._data = data
        self._spare = spare
        self._facts = facts
        self._has_lost_vote = not isinstance(error, KeyDamaged)
        _, _, node = new_ids(os.urandom(ENTROPY))
        path = error.path or str(data / "log")
        self._successor = spare.successor or Successor(node, new_key(), without_advice(error), path)
        self._disk = Disk()
        self._is_replaced = False

    async def run(self) -> None:
        """Returns when the folder is that of a new member. Raises GrampusError and OSError."""
        data, successor = self._data, self._successor
        log.error("%s. This server joins again under a new ID", successor.reason)
        if not (data / "node.toml").exists():
            await asyncio.sleep(2 * RETRY_S)  # Whoever is deleting the folder can finish.
        with locked(data):
            record_damage(successor.path, is_repaired=False, data=data)
            if self._has_lost_vote and (data / "node.toml").exists():
                mark_disabled(data, successor.reason)
                self._commit()
            with tempfile.TemporaryDirectory(dir=data) as temporary:
                identity = self._write_keys(Path(temporary))
                tls = identity.tls()
            members = await self._take_place(identity, tls)
            self._renew(members)
        log.info("server %s has joined again", identity.me.name)

    def _commit(self) -> None:
        """From now on, each start of the folder continues this rejoin."""
        if self._spare.successor is None:
            data, successor = self._data, self._successor
            path = Path(successor.path)
            files = [path] if path.is_file() else (data / "log").rglob("*.log")
            begin_repair(data, successor.reason, files, SystemClock().now(), self._disk)
            self._spare = replace(self._spare, successor=successor)
            write_record(data / FACTS_FILE, self._facts, self._disk)
            write_record(data / SPARE_FILE, self._spare, self._disk)

    def _write_keys(self, folder: Path) -> ServerIdentity:
        spare, cluster = self._spare, self._spare.identity.cluster
        me = replace(spare.me, id=raft_id(self._successor.node))
        for name, content in spare.files.items():
            write_key(folder, name, self._successor.key if name == NODE_KEY else content)
        if encrypted := NODE_KEY in spare.files:
            TlsFolder(folder).found(cluster, me.name, names_of(me.host), SystemClock().now())
        secret = "" if encrypted else read_credentials(folder).server
        me = with_public_key(folder, me)
        return ServerIdentity(folder, cluster, self._facts.history, me, secret, encrypted)

    async def _take_place(self, identity: ServerIdentity, tls: Tls | None) -> Members:
        loop, known = asyncio.get_running_loop(), self._facts.members
        old = known.find(self._spare.me.id)
        if old is None:
            raise NotMember(explain_refusal(REMOVED))
        deadline, obstacles = loop.time() + WAIT_S, dict[str, str]()
        while loop.time() < deadline:
            for server in (each for each in known.servers if each.name != old.name):
                try:
                    return await self._ask(server, old, identity, tls)
                except NotFound:
                    raise NotMember(explain_refusal(REMOVED)) from None
                except StorageFailed:
                    raise
                except GrampusError as error:
                    if obstacles.get(server.name) != str(error):
                        log.info("server %s hasn't admitted this one yet: %s", server.name, error)
                    obstacles[server.name] = str(error)
            await asyncio.sleep(RETRY_S)
        reasons = "; ".join(f"{name}: {why}" for name, why in obstacles.items())
        raise ServerUnreachable(
            f"{self._successor.reason}, and no majority has admitted this server again ({reasons})."
            " Nothing was deleted. Start or upgrade the others. If most are lost, run grampus"
            " cluster recover on an intact one, or else grampus cluster restore"
        )

    async def _ask(
        self, server: Member, old: Member, identity: ServerIdentity, tls: Tls | None
    ) -> Members:
        at = (server.host, server.node_port)
        if not self._is_replaced:
            try:
                # The blobs stay in this folder, and come back under the new ID.
                request = ClusterRequest("replace", old.name, old, accepts_loss=True)
                await ask_server(at, request, identity, tls)
            except Refused as error:
                if REPLACED_MEANWHILE not in str(error):  # Else an earlier start was admitted.
                    raise
            self._is_replaced = True
            self._commit()
        answer = await ask_server(at, ClusterRequest("admit", member=identity.me), identity, tls)
        return Members.decode(answer.members)

    def _renew(self, members: Members) -> None:
        """Blobs, backups and the logs of tasks stay."""
        data, disk = self._data, self._disk
        identity = replace(
            self._spare.identity, node=self._successor.node, history=self._facts.history
        )
        renew_folder(data, identity)
        self._write_keys(data)
        write_initial_members(data, members, disk)
        forget_stamps(data, disk)
        record_damage(self._successor.path, is_repaired=True, data=data)
        # They must not describe the new ledger, whose generations count from 0 again.
        write_record(data / FACTS_FILE, replace(self._facts, generation=-1), disk)
        disk.remove(data / SPARE_FILE)
        disk.remove(data / FACTS_FILE)
        disk.sync_folder(data)
