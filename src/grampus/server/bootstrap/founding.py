"""Turns a data folder into that of the first and only voter of a cluster.

Founding a cluster, recovery without a majority, and restoring a snapshot work in the same way: the
ledger is copied, the copy gets the new member list, and it is installed as the next generation with
an empty log. A crash in between leaves the folder unchanged. And a joining server can never replay
log entries from before the member list existed, because they are only in snapshots.
"""

from __future__ import annotations

import base64
import shutil
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from msgspec import Struct

from grampus.consensus.members import Members
from grampus.consensus.peers.rollback_detector import enable_folder
from grampus.consensus.raft.snapshots import LEDGER_FILE, install_ledger
from grampus.consensus.single_node.replica import SingleNodeReplica
from grampus.domain.cluster.history import REVISIONS_PER_HISTORY
from grampus.domain.cluster.member import Member
from grampus.errors import Diverged, FolderError, Refused
from grampus.ledger import versions
from grampus.ledger.commands import RaiseVersion, encode_command
from grampus.ledger.header import read_header
from grampus.ledger.ledger import Ledger
from grampus.ledger.migrations.old_files import copy_migrated
from grampus.ledger.runs.queries.workers.worker_sessions import newest_worker_name
from grampus.server.repair.files import FACTS_FILE, SPARE_FILE
from grampus.server.repair.ledger_care import ledger_file, read_facts
from grampus.server.repair.migration import apply_whole_log, keep_before_upgrade, migrate_node
from grampus.storage.generation import Generation
from grampus.storage.sqlite import Database
from grampus.storage.sqlite.errors import Damaged
from grampus.storage.wal.disk import Disk
from grampus.storage.wal.log import DurableLog
from grampus.storage.wal.record import HardState

Prepare = Callable[[Ledger], None]


class FolderState(Struct, frozen=True):
    """The cluster state of a data folder."""

    generation: Generation
    members: Members
    history: str


class Survivor(Struct, frozen=True):
    """State of a stopped server that `recover` would keep."""

    members: Members
    #: Index and term of its last log entry. Of two servers, the one with the higher term has the
    #: newer log, and in the same term the one with the higher index.
    last: int
    term: int
    #: Entries up to this index are known to be committed. Later ones may never have been
    #: acknowledged.
    committed: int

    @property
    def uncertain(self) -> int:
        return self.last - self.committed


def raft_id(node: str) -> int:
    """Derives the Raft id of a folder from its node id, which is random and never changes."""
    number = int.from_bytes(base64.b32decode(node.upper())[:8], "big") >> 1
    return number or 1


def read_folder_state(folder: Path) -> FolderState | None:
    """Returns None if the folder has no ledger yet, or if its ledger belongs to no cluster."""
    generation = Generation.current(folder)
    if (header := read_header(generation.ledger / LEDGER_FILE)) is None:
        return None
    members = Members.decode(header.members)
    return FolderState(generation, members, header.history) if members.servers else None


def read_node_name(folder: Path, node: str) -> str:
    """Returns the name under which `grampus up` last ran in a folder, or ""."""
    if read_header(path := Generation.current(folder).ledger / LEDGER_FILE) is None:
        return ""
    with closing(Database.open(path, readonly=True)) as database:
        return newest_worker_name(database, node)


def read_member_state(folder: Path) -> FolderState | None:
    """Like `read_folder_state`, but also for a server whose ledger is damaged."""
    generation, facts = Generation.current(folder), read_facts(folder)
    try:
        ledger_file(generation)
        return read_folder_state(folder)
    except (Damaged, Diverged):
        if facts is None:
            raise
        return FolderState(generation, facts.members, facts.history)


async def found_cluster(
    folder: Path,
    me: Member,
    history: str,
    *,
    disk: Disk | None = None,
    version: int = versions.OLDEST_APPLIED,
) -> FolderState:
    """Turns the folder into that of a cluster's first server. The content of its ledger is kept.
    Without one, the cluster begins at the apply version `version`.

    Raises Refused if the folder belongs to a cluster. The caller has locked the folder."""
    if read_folder_state(folder) is not None:
        raise Refused(f"{folder} already belongs to a cluster: start it without --init")
    migrate_node(folder, disk or Disk())
    generation = Generation.current(folder)
    path = generation.ledger / LEDGER_FILE
    if path.exists():
        await _apply_log_end(generation, path)
    return _install_ledger(
        generation, path if path.exists() else None, me, history, 0, disk, version=version
    )


async def _apply_log_end(generation: Generation, path: Path) -> None:
    """Applies the log entries that the ledger of a single node does not contain yet."""
    ledger = Ledger(path)
    try:
        replica = await SingleNodeReplica.open(generation.log, ledger)
        await replica.close()
    finally:
        ledger.close()


def inspect_survivor(folder: Path) -> Survivor:
    """Reads the members and the last log entries of a stopped server. Changes nothing except an
    incomplete last log record, which is removed.

    Raises Refused if the folder belongs to no cluster. The caller has locked the folder."""
    state = read_folder_state(folder)
    if state is None:
        raise Refused(f"{folder} belongs to no cluster: there is nothing to recover")
    header = read_header(state.generation.ledger / LEDGER_FILE)
    assert header is not None
    applied = header.applied_index
    log = DurableLog.open(state.generation.log)
    try:
        log.check_continues(applied)
        committed = max(applied, min(log.hard_state.commit, log.last_index))
        return Survivor(state.members, log.last_index, log.last_term, committed)
    finally:
        log.close()


def recover(
    folder: Path,
    me: Member,
    history: str,
    *,
    disk: Disk | None = None,
    prepare: Prepare | None = None,
) -> FolderState:
    """Makes this server the only member of its cluster, in a new cluster history.

    It keeps its ledger and all entries of its log, as if it had been elected: all acknowledged
    writes that have reached it, and maybe some that were never acknowledged. Servers of the lost
    majority that come back are refused because of their history. The caller has locked the
    folder. `prepare` can change the ledger once it has the whole log."""
    before = read_folder_state(folder)
    if before is None:
        raise Refused(f"{folder} belongs to no cluster: there is nothing to recover")
    path = before.generation.ledger / LEDGER_FILE
    made = _install_ledger(
        before.generation, path, me, history, REVISIONS_PER_HISTORY, disk,
        rest=before.generation, prepare=prepare,
    )  # fmt: skip
    for name in (SPARE_FILE, FACTS_FILE):
        (folder / name).unlink(missing_ok=True)
    enable_folder(folder, disk or Disk())
    return made


def restore(
    folder: Path, snapshot: Path, me: Member | None, history: str, *, disk: Disk | None = None
) -> FolderState:
    """Makes this server the only member of a cluster, like `recover`, but with the ledger of a
    backup. Without `me`, the folder becomes that of a single node. Raises Refused if the folder has
    a ledger."""
    check_no_ledger(folder)
    return _install_ledger(
        Generation.current(folder), snapshot, me, history, REVISIONS_PER_HISTORY, disk
    )


def check_no_ledger(folder: Path) -> None:
    """Raises Refused if the folder has a ledger, which a restored one would replace."""
    if (Generation.current(folder).ledger / LEDGER_FILE).exists():
        raise Refused(f"{folder} has a ledger: restore into an empty folder")


def _install_ledger(
    generation: Generation,
    source: Path | None,
    me: Member | None,
    history: str,
    skip: int,
    disk: Disk | None,
    rest: Generation | None = None,
    version: int = versions.OLDEST_APPLIED,
    prepare: Prepare | None = None,
) -> FolderState:
    """Copies the ledger `source`, applies the log of the generation `rest` to the copy, makes `me`
    the only member, and installs the copy as the next generation with an empty log. `skip` is added
    to the revision, so that no revision of the old history is used again.

    A single node (`me` is None) has no members, and stays in generation 0."""
    temporary = generation.folder / "founding"
    shutil.rmtree(temporary, ignore_errors=True)
    temporary.mkdir(mode=0o700)
    copy = temporary / LEDGER_FILE
    term = _log_term(generation)
    header = None if source is None else read_header(source)
    if source is not None and header is not None:
        copy_migrated(source, copy)
        if rest is not None:
            try:
                apply_whole_log(rest, copy, header)
            except FolderError:
                shutil.rmtree(temporary)
                raise
            if header.is_old:
                keep_before_upgrade(rest, disk or Disk())
    ledger = Ledger(copy, checksums=True)
    try:
        if ledger.applied_index == 0:
            # Raft starts after the entry of the snapshot, so there must be one.
            ledger.apply(1, 1, [encode_command(RaiseVersion(0, version))])
        if prepare is not None:
            prepare(ledger)
        members = Members() if me is None else _only_member(me, Members.decode(ledger.members))
        index, base_term = ledger.begin_history(members.encode(), history, skip)
        ledger.checkpoint()
    finally:
        ledger.close()
    hard = HardState(max(term, base_term), 0, index)
    target = generation if me is None else generation.next
    install_ledger(target, copy, (index, base_term), hard, disk or Disk())
    shutil.rmtree(temporary, ignore_errors=True)
    return FolderState(target, members, history)


def _only_member(me: Member, before: Members) -> Members:
    """Returns members with this server alone. Servers that were removed before stay excluded,
    because their certificates are still valid."""
    return Members(
        conf=([me.id], [], [], [], False),
        servers=(me,),
        removed=tuple(id for id in before.removed if id != me.id),
        removed_keys=tuple(key for key in before.removed_keys if key != me.key),
    )


def _log_term(generation: Generation) -> int:
    """Returns the term of the old log. The new log must not start with a lower one."""
    if not generation.log.is_dir() or not any(generation.log.glob("*.log")):
        return 0
    log = DurableLog.open(generation.log)
    try:
        return log.hard_state.term
    finally:
        log.close()
