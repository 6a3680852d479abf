"""The parts of a repair that need no cluster."""

import asyncio
import os
import shutil
import tempfile
import threading
from contextlib import closing
from functools import partial
from unittest.mock import AsyncMock, Mock, patch

import pytest

from grampus.clock import SystemClock
from grampus.consensus.interfaces import Stopped
from grampus.consensus.members import Members
from grampus.consensus.raft.snapshots import move_ledger
from grampus.consensus.single_node.replica import SingleNodeReplica
from grampus.domain.cluster.member import Member
from grampus.errors import FolderError, OutcomeUnknown
from grampus.ledger import versions
from grampus.ledger.commands import RaiseVersion, encode_command
from grampus.ledger.header import read_header
from grampus.ledger.ledger import Ledger
from grampus.ledger.migrations.old_files import copy_migrated
from grampus.ledger.versions import OLDEST_APPLIED
from grampus.processes.folder_guard import FolderGuard
from grampus.processes.old_server import migrate_ledger
from grampus.protocol import LogPart, NamedLogPart, ReadLogCopy
from grampus.rpc.tls_folder import TlsFolder
from grampus.server.bootstrap.founding import raft_id
from grampus.server.bootstrap.rejoining import Rejoin
from grampus.server.maintenance.tls import ServerTls
from grampus.server.repair import files
from grampus.server.repair.ledger_care import LedgerCare, LedgerFacts
from grampus.server.repair.ledger_switch import LedgerReady
from grampus.server.repair.secret_sums import check_secrets
from grampus.server.repair.single_node import open_ledger
from grampus.server.repair.spare_keys import KeyDamaged, SpareKeys
from grampus.server.task_logs.async_store import AsyncLogStore
from grampus.storage.damage_notes import read_damage
from grampus.storage.data_folder import DataFolder, is_bound_to, read_folder_identity, renew_folder
from grampus.storage.generation import Generation
from grampus.storage.sqlite import Database, StorageFailed
from grampus.storage.sqlite.errors import Damaged, FolderDamaged
from grampus.storage.wal.disk import Disk
from grampus.storage.wal.log import DurableLog
from grampus.storage.wal.record import Entry, HardState, LogCorrupt
from tests.support.simulators.world.file_damage import HARMS, harm_file
from tests.support.waiting import PATIENCE

pytestmark = pytest.mark.raft


@pytest.fixture
def folder(tmp_path):
    with DataFolder.open(tmp_path / "data", machine="m", entropy=bytes(range(30))) as opened:
        yield opened


def opened(folder):
    return closing(open_ledger(folder.path, folder.ledger / "ledger.db"))


def test_a_new_node_needs_no_migration(folder):
    with patch.object(Database, "copy_to", None), opened(folder) as ledger:
        assert ledger.database.has_checksums
    with closing(DurableLog.open(folder.log)) as log:
        assert b"raise-version" in log.read(1).payload


def test_a_ledger_without_checksums_gets_them_and_keeps_its_rows(folder):
    with closing(Ledger(folder.ledger / "ledger.db")) as ledger:
        before = ledger.checksum()
    for owner, step in ((Database, "check"), (Disk, "sync_file"), (Disk, "rename")):
        with patch.object(owner, step, side_effect=MemoryError), pytest.raises(MemoryError):
            opened(folder)
    with opened(folder) as ledger:
        assert (ledger.checksum(), ledger.database.has_checksums) == (before, True)
    assert not [*folder.path.rglob("repair"), *folder.path.glob("before-upgrade")]


def server_without_checksums(folder):
    """Returns its generation, and the checksum of its ledger."""
    generation, servers = Generation(folder.path, 1), (Member(1, "a", "h", 1, 2),) * 3
    generation.prepare()
    with closing(Ledger(generation.ledger / "ledger.db")) as ledger:
        ledger.apply_members(1, 1, Members(servers=servers).encode())
        before = ledger.checksum()
    DurableLog.create(generation.log, (1, 1), HardState(1))
    generation.make_current(Disk())
    return generation, before


def test_a_server_adds_checksums_without_the_others(folder):
    generation, before = server_without_checksums(folder)
    start = partial(migrate_ledger, Mock(data=folder.path, migrate=False), Mock(), None, print)
    with pytest.raises(LedgerReady) as ready:
        asyncio.run(start())
    ready.value.install(Disk())
    assert asyncio.run(start()) is None
    with closing(Ledger(generation.next.ledger / "ledger.db")) as ledger:
        assert (ledger.checksum(), ledger.database.has_checksums) == (before, True)


def test_a_server_that_is_stopped_keeps_its_folder_until_the_migration_ends(folder):
    server_without_checksums(folder)
    has_begun, may_end = threading.Event(), threading.Event()

    def slow_migration(*_):
        has_begun.set()
        may_end.wait(PATIENCE)

    async def stops_early():
        server = asyncio.create_task(migrate_ledger(Mock(data=folder.path), Mock(), None, print))
        await asyncio.to_thread(has_begun.wait, PATIENCE)
        server.cancel()
        ended, _ = await asyncio.wait([server], timeout=0.05)
        may_end.set()
        with pytest.raises(asyncio.CancelledError):
            await server
        return bool(ended)

    with patch("grampus.processes.old_server.migrate_server", slow_migration):
        assert not asyncio.run(stops_early())


def test_a_damaged_index_gets_no_checksums(tmp_path):
    with closing(Ledger(path := tmp_path / "a.db")) as ledger:
        ledger.database.execute("CREATE TABLE t (a UNIQUE); INSERT INTO t VALUES ('limit=1000')")
    harm_file(path, "flip", b"limit=1000")
    with pytest.raises(Damaged, match="index"):
        copy_migrated(path, tmp_path / "b.db")


@pytest.mark.parametrize("harm", HARMS)
def test_a_wal_that_has_lost_its_end_brings_back_no_old_pages(tmp_path, harm):
    with closing(Ledger(tmp_path / "a.db", checksums=True)) as ledger:
        for index in range(1, 9):
            ledger.apply(index, 1, [])
        ledger.checkpoint()
        for suffix in ("", "-wal"):
            shutil.copy(tmp_path / f"a.db{suffix}", tmp_path / f"killed.db{suffix}")
    harm_file(tmp_path / "killed.db-wal", harm, b"applied_index")
    for read in (read_header, Ledger) * 2:
        with pytest.raises(Damaged, match="lost its end"):
            read(tmp_path / "killed.db")


def test_one_damaged_file_is_kept_and_repeated_damage_stops_the_server(tmp_path):
    def repair(name, at):
        (tmp_path / name).touch()
        files.begin_repair(tmp_path, "it is damaged", [tmp_path / name], at, Disk())

    for at, name in enumerate("abc"):
        repair(name, at)
    with pytest.raises(StorageFailed, match="3 times within a day"):
        repair("d", 3)
    assert sorted(each.name for each in (tmp_path / "damaged").iterdir()) == ["c", "times"]
    repair("d", files.REPAIRS_WINDOW_MS)


def test_no_server_votes_with_members_that_an_earlier_release_may_have_changed(tmp_path):
    generation, care = Generation(tmp_path, 1), LedgerCare(tmp_path, Disk())
    generation.prepare()
    DurableLog.create(generation.log, (9, 1), HardState(1))
    for index, version in ((5, OLDEST_APPLIED), (9, OLDEST_APPLIED - 1)):
        care.facts = LedgerFacts(1, index, Members(), "h", 0, version, "damaged")
        assert care.facts_for_voting(generation).index == 9
    care.facts = LedgerFacts(1, 8, Members(), "h", 0, OLDEST_APPLIED - 1, "damaged")
    with pytest.raises(LogCorrupt, match="who the members are"):
        care.facts_for_voting(generation)


@pytest.mark.parametrize("harm", HARMS)
def test_damaged_keys_are_found_and_renewed_certificates_are_no_damage(folder, harm):
    tls, now = TlsFolder(folder.path), SystemClock().now()
    tls.found(folder.cluster, "a", [], now)
    SpareKeys(folder.path).remember(folder.identity, Member(1, "a", "h", 1, 2))
    keys = SpareKeys(folder.path)
    tls.adopt_authority(tls.authority().reissue(now + 1000), now)
    tls.issue_own(folder.cluster, "a", [], now)
    keys.check(is_alone=False)
    assert not read_damage(folder.path)
    for path in (tls.ca, tls.certificate, tls.key):
        intact = path.read_bytes()
        harm_file(path, harm, 120)
        if path == tls.key:
            with pytest.raises(KeyDamaged):
                keys.check(is_alone=False)
        keys.check(is_alone=path == tls.key)
        assert path.read_bytes() == intact
    harm_file(folder.path / "node.toml", harm, folder.identity.history.encode())
    with pytest.raises(FolderDamaged):
        keys.check(is_alone=False)


def test_damaged_output_is_dropped_instead_of_shown(tmp_path):
    async def scenario():
        store = AsyncLogStore(tmp_path, SystemClock(), data=tmp_path, checksums=lambda: True)
        with closing(store):
            for _ in range(2):
                part = LogPart(0, "stdout", 0, b"limit=1000", 0, 0, True)
                assert await store.add([NamedLogPart("r", "t", 1, 0, part)])
                await store.call(lambda disk: disk._files[1].finish())
                harm_file(next(tmp_path.glob("*.db")), "flip", b"limit=1000")
                assert await store.read(ReadLogCopy("r", "t", 1, "stdout", 0, 100)) is None
                assert not list(tmp_path.glob("*.db"))

    asyncio.run(scenario())
    assert [note.is_repaired for note in read_damage(tmp_path)] == [True]


@pytest.mark.parametrize("node", ["new", "migrated", "server"])
def test_earlier_releases_are_kept_from_a_ledger_with_checksums(folder, node):
    path, identity = folder.ledger / "ledger.db", folder.path / "node.toml"
    care, generation = LedgerCare(folder.path, Disk()), Generation(folder.path, 0)
    care.open(generation, Ledger).close()
    assert "format = 1" in identity.read_text()
    if node != "migrated":
        path.unlink()
    make = partial(Ledger, checksums=True)
    with closing(care.open(generation, make)) if node == "server" else opened(folder):
        assert "format = 2" in identity.read_text()
    assert is_bound_to(folder.path, read_folder_identity(folder.path))


@pytest.mark.parametrize("harm", HARMS)
def test_a_damaged_token_is_refused_and_an_edited_one_is_not(tmp_path, harm):
    for time, text in enumerate(("the first token", "the user's own")):
        (tmp_path / "token").write_text(text)
        os.utime(tmp_path / "token", (time, time))
        check_secrets(tmp_path, ["token", "absent"])
        harm_file(tmp_path / "token", harm, 1)
        for _ in range(2):
            with pytest.raises(FolderError, match="token is damaged"):
                check_secrets(tmp_path, ["token"])


@pytest.mark.parametrize(
    "step",
    [
        "server.bootstrap.rejoining.ask_server",
        "storage.data_folder._settle",
        "storage.data_folder._remove_generations",
        "storage.wal.log.DurableLog.open",
        "server.bootstrap.rejoining.write_initial_members",
        "server.bootstrap.rejoining.forget_stamps",
        "storage.wal.disk.Disk.remove",
    ],
)
def test_a_killed_rejoin_continues_with_the_same_id(folder, step, monkeypatch):
    data, me = folder.path, Member(1, "a", "h", 1, 2)
    members = Members(servers=(me, Member(2, "b", "h", 3, 4)))
    facts = LedgerFacts(0, 1, members, "the ledger's history", 0, OLDEST_APPLIED)
    TlsFolder(data).found(folder.cluster, "a", [], SystemClock().now())
    (keys := SpareKeys(data)).remember(folder.identity, me)
    folder.close()
    ask = AsyncMock(return_value=Mock(members=members.encode()))
    monkeypatch.setattr("grampus.server.bootstrap.rejoining.ask_server", ask)
    with patch(f"grampus.{step}", side_effect=MemoryError), pytest.raises(MemoryError):
        asyncio.run(Rejoin(data, keys.spare, facts, LogCorrupt("its log is lost")).run())
    guard = FolderGuard(Mock(data=data))
    with pytest.raises(FolderDamaged, match="its log is lost") as raised:
        guard.check_keys()
    assert asyncio.run(guard.rejoin_after(raised.value))
    FolderGuard(Mock(data=data)).check_keys()
    with DataFolder.open(data, machine="m", entropy=bytes(30)) as renewed:
        assert renewed.identity.node != folder.identity.node
        assert {x.args[2].me.id for x in ask.call_args_list} == {raft_id(renewed.identity.node)}


def test_the_check_of_dates_names_damaged_keys_in_one_line(tmp_path, caplog):
    tls, key = ServerTls(tmp_path, "c", "a", "127.0.0.1", SystemClock()), "tls/ca-key.pem"
    harm_file(tmp_path / key, "zero", 0)
    tls.check_dates()
    (tmp_path / key).unlink()
    tls.check_dates()
    assert caplog.text.count(f"cannot check the certificates in {tmp_path}") == 2


@pytest.fixture
def linked_folder(folder):
    """Its ledger and its log are links to another file system."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as other_disk:
        for part in (folder.ledger, folder.log):
            part.symlink_to(shutil.move(part, other_disk))
        yield folder


def test_a_single_node_migrates_a_ledger_on_another_disk(linked_folder):
    Ledger(linked_folder.ledger / "ledger.db").close()
    with opened(linked_folder) as ledger:
        assert ledger.database.has_checksums


def test_a_server_installs_a_ledger_on_another_disk(linked_folder):
    generation, received = Generation(linked_folder.path, 1), linked_folder.path / "whole.db"
    received.write_text("pages")
    move_ledger(generation, received, Disk())
    assert (generation.ledger / "ledger.db").read_text() == "pages"
    assert (generation.copy_mark.exists(), received.exists()) == (True, False)


def test_a_rejoin_empties_a_log_and_a_ledger_on_another_disk(linked_folder):
    Generation(linked_folder.path, 1).prepare()
    with closing(DurableLog.open(linked_folder.log, marks_end=True)) as log:
        log.append([Entry(1, 1, b"old")], HardState(1, 7))
    renew_folder(linked_folder.path, linked_folder.identity)
    with closing(DurableLog.open(linked_folder.log)) as log:
        assert (log.last_index, log.hard_state.term) == (0, 0)
    assert (linked_folder.log.is_symlink(), os.listdir(linked_folder.ledger)) == (True, [])


@pytest.mark.parametrize("deleted", ["", "log"])
def test_a_single_node_confirms_nothing_once_its_log_is_deleted(folder, deleted):
    async def scenario(ledger):
        replica = await SingleNodeReplica.open(folder.log, ledger)
        command = encode_command(RaiseVersion(0, versions.OLDEST_APPLIED))
        await replica.propose([command])
        shutil.rmtree(folder.path / deleted)
        with pytest.raises(OutcomeUnknown):
            await replica.propose([command])
        with pytest.raises(Stopped, match="was deleted"):
            await replica.wait_failed()

    with closing(Ledger(None)) as ledger:
        asyncio.run(scenario(ledger))
