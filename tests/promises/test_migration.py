"""A migration either happens whole or changes nothing, for every recorded folder.

`test_folders.py` and `test_tails.py` start the same folders, and check what is in them.
"""

import asyncio
import os
import resource
import shutil
import tarfile
from contextlib import ExitStack, closing
from itertools import count
from pathlib import Path
from unittest.mock import Mock, patch

import msgspec
import pytest

from grampus.consensus.members import Members
from grampus.errors import FolderError
from grampus.ledger.actor import NO_STAMP, As
from grampus.ledger.checksum import checksum
from grampus.ledger.commands import RaiseVersion
from grampus.ledger.header import read_header
from grampus.ledger.keys.commands import Put
from grampus.ledger.ledger import Ledger
from grampus.ledger.migrations import old_files
from grampus.ledger.runs.commands import CancelRun, ExpireRun, StartAttempts
from grampus.ledger.versions import OLDEST_APPLIED
from grampus.server.bootstrap.founding import found_cluster, read_folder_state, recover
from grampus.server.repair.migration import (
    BEFORE_UPGRADE,
    migrate_node,
    migrate_server,
    migrate_snapshot,
)
from grampus.storage.generation import Generation
from grampus.storage.sqlite import Database, StorageFailed
from grampus.storage.wal.disk import Disk
from grampus.storage.wal.log import DurableLog
from grampus.storage.wal.record import CHANGE_V2, Entry, HardState
from tests.properties.test_generation_crash import ME

HERE = Path(__file__).parent
FOLDERS = sorted(
    f"{file.parent.name}/{file.name.removesuffix('.tar.xz')}"
    for file in HERE.glob("*/*.tar.xz")
    if file.name != "snapshot.tar.xz"
)
#: Both are from 0.6. Their ledgers lack two rounds that their logs have.
NODE, SERVER = "1ccdc8e/node-tail", "1ccdc8e/cluster-tails"
#: A process is killed before each call of these.
STEPS = [
    (old_files, "migrate_schema"),
    *((Database, name) for name in ("copy_to", "checkpoint", "close")),
    *((Disk, name) for name in ("sync_file", "rename")),
]
KILLED = 9


def unpack(archive, target):
    """Unpacks only the ledger and the log of a node, or of the server `b`."""
    name = "b" if "cluster" in archive else "node"
    wanted = tuple(f"{name}/{part}" for part in ("ledger/", "log/", "generation"))
    with tarfile.open(HERE / f"{archive}.tar.xz") as opened:
        opened.extraction_filter = getattr(tarfile, "data_filter", None)
        opened.extractall(target, (each for each in opened if each.name.startswith(wanted)))
    return target / name


def ledger_file(folder):
    return Generation.current(folder).ledger / "ledger.db"


def content(path):
    with closing(Database.open(path, readonly=True)) as database:
        return read_header(path), checksum(database)


def entries(log_folder):
    with closing(DurableLog.open(log_folder)) as log:
        return list(log.entries(log.first_index)), log.hard_state


def state(folder):
    return content(ledger_file(folder)), entries(Generation.current(folder).log)


def migrate(folder):
    generation = Generation.current(folder)
    if not generation.number:
        migrate_node(folder, Disk())
    elif (header := read_header(ledger_file(folder))).needs_migration:
        migrate_server(generation, header, Disk()).install(Disk())


def is_killed_at(step, folder):
    """Migrates in a process that ends at that step, without cleaning up."""
    if pid := os.fork():
        status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        assert status in (0, KILLED)
        return status == KILLED
    calls = count()

    def dying(function):
        return lambda *a, **k: os._exit(KILLED) if next(calls) == step else function(*a, **k)

    try:
        with ExitStack() as stack:
            for owner, name in STEPS:
                stack.enter_context(patch.object(owner, name, dying(getattr(owner, name))))
            migrate(folder)
        os._exit(0)
    finally:
        os._exit(1)


def append(folder, *commands, is_committed=True, change=0):
    with closing(DurableLog.open(Generation.current(folder).log)) as log:
        payload = msgspec.msgpack.encode([msgspec.msgpack.encode(each) for each in commands])
        index, hard = log.last_index + 1, log.hard_state
        commit = index if is_committed else hard.commit
        log.append(
            [Entry(index, hard.term, payload, change)], HardState(hard.term, hard.vote, commit)
        )
        return index


def keys(folder):
    with closing(Ledger(ledger_file(folder))) as ledger:
        return {key for (key,) in ledger.database.query("SELECT key FROM kv")}


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
@pytest.mark.rotates("archive", always=["09e5bd9/node-tail"])
@pytest.mark.parametrize("archive", FOLDERS)
def test_a_crash_at_any_step_leaves_the_old_ledger_or_the_new_one(archive, tmp_path):
    folder = unpack(archive, tmp_path / "crashing")
    whole = shutil.copytree(folder, tmp_path / "whole")
    old = state(whole)
    migrate(whole)
    new = state(whole)
    (header, _), log = new
    assert (header.apply_version, header.has_checksums, log) == (OLDEST_APPLIED, True, old[1])

    # Each attempt finds what the one before it has left behind.
    step = 0
    while is_killed_at(step, folder):
        assert state(folder) in (old, new)
        step += 1
    assert state(folder) == new
    if old != new:
        assert step > 10
        kept = folder / BEFORE_UPGRADE
        assert (content(kept / "ledger/ledger.db"), entries(kept / "log")) == old


@pytest.mark.rotates("archive")
@pytest.mark.parametrize("archive", [NODE, SERVER])
def test_a_full_disk_changes_nothing(archive, tmp_path):
    before = state(folder := unpack(archive, tmp_path))
    with patch("shutil.copy", side_effect=OSError(28, "full")), pytest.raises(StorageFailed):
        migrate(folder)
    assert state(folder) == before
    assert not [*folder.rglob("repair"), *folder.glob(BEFORE_UPGRADE)]


def test_the_copy_and_what_is_kept_are_durable_before_the_switch(tmp_path):
    folder, disk = unpack(NODE, tmp_path), Mock(wraps=Disk())
    migrate_node(folder, disk)
    calls = [(name, arguments[0]) for name, arguments, _ in disk.method_calls]
    switch = [name for name, _ in calls].index("rename")
    kept = folder / BEFORE_UPGRADE
    assert {path for _, path in calls[:switch]} >= {calls[switch][1], kept, *kept.rglob("*")}
    assert calls[switch + 1 :] == [("sync_folder", folder / "ledger")]


def test_a_snapshot_stays_whole_if_the_disk_fills_at_the_end(tmp_path):
    before = content(path := ledger_file(unpack("09e5bd9/node", tmp_path)))
    old_files.copy_migrated(path, whole := tmp_path / "whole.db")
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (whole.stat().st_size - 1, limits[1]))
    try:
        with pytest.raises(StorageFailed):
            migrate_snapshot(path)
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
    assert content(path) == before


def test_a_node_reports_its_migration_at_the_default_log_level(tmp_path, caplog):
    caplog.set_level("WARNING", "grampus.repair")
    migrate(folder := unpack(NODE, tmp_path))
    assert "migrating the ledger" in caplog.text
    assert str(folder / BEFORE_UPGRADE) in caplog.text


@pytest.mark.rotates("archive")
@pytest.mark.parametrize("archive", [NODE, SERVER])
def test_a_migrated_ledger_stays_private(archive, tmp_path):
    migrate(folder := unpack(archive, tmp_path))
    assert ledger_file(folder).stat().st_mode & 0o777 == 0o600


def test_a_node_waits_for_a_program_that_has_its_ledger_open(tmp_path):
    before = state(folder := unpack(NODE, tmp_path))
    with closing(Database.open(ledger_file(folder), readonly=True)):
        with pytest.raises(FolderError, match="another program"):
            migrate(folder)
    assert state(folder) == before


CANCEL = CancelRun(1, "unknown", "ann")
CANCEL_AS_USER = As(1, "ann", "", "", NO_STAMP, "", "", "", msgspec.msgpack.encode(CANCEL))


def recovering(folder):
    recover(folder, ME, "new")


@pytest.mark.parametrize(
    ("archive", "action", "command", "is_committed"),
    [
        (NODE, migrate, CANCEL, True),
        (NODE, migrate, CANCEL_AS_USER, True),
        (NODE, migrate, StartAttempts(1, 0, 1, "unknown", [(0, 1)]), True),
        (NODE, migrate, ["of-a-development-build"], True),
        (SERVER, migrate, CANCEL, True),
        (SERVER, migrate, CANCEL, False),
        (SERVER, recovering, CANCEL, False),
    ],
)  # fmt: skip
def test_a_refused_command_in_the_tail_changes_nothing(
    archive, action, command, is_committed, tmp_path
):
    index = append(folder := unpack(archive, tmp_path), command, is_committed=is_committed)
    before, names = state(folder), sorted(os.listdir(folder))
    with pytest.raises(FolderError, match=rf"entry {index} has .* Start Grampus 0\.6"):
        action(folder)
    assert (state(folder), sorted(os.listdir(folder))) == (before, names)


def test_the_release_to_finish_with_knows_the_version_of_the_tail(tmp_path):
    append(folder := unpack("09e5bd9/node-tail", tmp_path), RaiseVersion(1, 11), CANCEL)
    with pytest.raises(FolderError, match=r"Start Grampus 0\.4"):
        migrate(folder)


def test_refusals_that_lose_nothing_dont_stop_a_migration(tmp_path):
    append(folder := unpack(NODE, tmp_path), ExpireRun(1, 0, "unknown"))
    append(folder, RaiseVersion(1, OLDEST_APPLIED), CANCEL)
    append(folder, CANCEL, Put(1, b"/last", b""))
    migrate(folder)
    assert keys(folder) >= {b"/rounds/third", b"/last"}


def test_a_server_leaves_uncommitted_entries_to_raft(tmp_path):
    committed = append(folder := unpack(SERVER, tmp_path), Put(1, b"/committed", b""))
    append(folder, Put(1, b"/uncertain", b""), is_committed=False)
    migrate(folder)
    assert read_header(ledger_file(folder)).applied_index == committed
    assert {b"/committed", b"/uncertain"} & keys(folder) == {b"/committed"}


def test_a_change_of_members_in_the_tail_is_left_to_the_old_release(tmp_path):
    append(folder := unpack(SERVER, tmp_path), is_committed=False, change=CHANGE_V2)
    with pytest.raises(FolderError, match="changes the members"):
        migrate(folder)


def test_recover_keeps_the_whole_log_of_an_old_server(tmp_path):
    append(folder := unpack(SERVER, tmp_path), Put(1, b"/uncertain", b""), is_committed=False)
    before = content(ledger_file(folder))
    assert len(read_folder_state(folder).members.servers) == 3
    recover(folder, ME, "new")
    assert keys(folder) >= {b"/rounds/third", b"/uncertain"}
    assert content(folder / BEFORE_UPGRADE / "ledger/ledger.db") == before


def test_an_old_node_founds_a_cluster_with_its_tail(tmp_path):
    asyncio.run(found_cluster(folder := unpack(NODE, tmp_path), ME, "history"))
    assert Members.decode(read_header(ledger_file(folder)).members).servers == (ME,)
    assert b"/rounds/third" in keys(folder)


@pytest.mark.rotates("archive")
@pytest.mark.parametrize("archive", ["09e5bd9/node-tail", NODE])
def test_a_lost_ledger_is_rebuilt_from_an_old_log_with_the_same_care(archive, tmp_path):
    ledger_file(folder := unpack(archive, tmp_path)).unlink()
    refused = shutil.copytree(folder, tmp_path / "refused")
    migrate(folder)
    assert keys(folder) >= {b"/rounds/first", b"/rounds/third"}

    append(refused, CANCEL)
    with pytest.raises(FolderError, match="Nothing was changed"):
        migrate(refused)
    assert not ledger_file(refused).exists()
