"""Tests the name and address that a server takes from its folder, and the advice for a copy."""

from __future__ import annotations

import asyncio
import shutil
from pathlib import Path

import pytest

from grampus.config import Config, Listen, load_config
from grampus.consensus.initial_members import write_initial_members
from grampus.consensus.members import Members
from grampus.domain.cluster.member import Member
from grampus.errors import FolderCopied, FolderError
from grampus.ledger.ledger import Ledger
from grampus.ledger.runs.commands import OpenWorkerSession, encode_command
from grampus.server.bootstrap.founding import LEDGER_FILE, found_cluster, raft_id
from grampus.server.bootstrap.last_options import remember_options
from grampus.server.bootstrap.startup import open_folder, with_known_address
from grampus.storage.data_folder import ENTROPY, DataFolder
from grampus.storage.generation import Generation
from grampus.storage.wal.disk import Disk


def take(path: Path) -> DataFolder:
    return DataFolder.open(path, machine="m1", entropy=bytes(ENTROPY))


def me(folder: DataFolder) -> Member:
    return Member(raft_id(folder.identity.node), "s1", "127.0.0.1", 8480, 8481)


def settings(folder: DataFolder, **flags: str) -> Config:
    return load_config({"data": str(folder.path), **flags}, {"HOME": str(folder.path)})


def test_the_server_of_a_folder_keeps_its_name_and_address(tmp_path: Path) -> None:
    with take(tmp_path / "s1") as folder:
        asyncio.run(found_cluster(folder.path, me(folder), folder.identity.history))
        config = with_known_address(settings(folder), folder)
        assert (config.name, config.listen) == ("s1", Listen("127.0.0.1", 8480))


def test_configured_values_take_precedence(tmp_path: Path) -> None:
    with take(tmp_path / "s1") as folder:
        asyncio.run(found_cluster(folder.path, me(folder), folder.identity.history))
        said = settings(folder, name="other", listen="127.0.0.1:9000")
        assert with_known_address(said, folder) == said
        moved = with_known_address(settings(folder, listen="127.0.0.1:9000"), folder)
        assert (moved.name, moved.listen) == ("s1", Listen("127.0.0.1", 9000))


def test_a_joined_server_without_a_ledger_keeps_its_name_too(tmp_path: Path) -> None:
    with take(tmp_path / "s1") as folder:
        write_initial_members(folder.path, Members(servers=(me(folder),)), Disk())
        assert with_known_address(settings(folder), folder).name == "s1"


def test_an_empty_folder_changes_no_configuration(tmp_path: Path) -> None:
    with take(tmp_path / "s1") as folder:
        config = settings(folder)
        assert with_known_address(config, folder) == config


def refusal_of_copy(folder: DataFolder) -> FolderError:
    copy = folder.path.with_name("copy")
    shutil.copytree(folder.path, copy)
    with pytest.raises(FolderError) as refused:
        open_folder(copy)
    return refused.value


@pytest.mark.parametrize("has_ledger", [True, False])
def test_the_advice_for_a_copy_names_the_server_of_the_folder(
    tmp_path: Path, has_ledger: bool
) -> None:
    with take(tmp_path / "a") as folder:
        if has_ledger:
            asyncio.run(found_cluster(folder.path, me(folder), folder.identity.history))
        else:
            write_initial_members(folder.path, Members(servers=(me(folder),)), Disk())
        assert "run on another server: grampus cluster replace s1," in str(refusal_of_copy(folder))


def test_the_advice_for_a_copy_replaces_no_server_that_is_not_a_member(tmp_path: Path) -> None:
    with take(tmp_path / "a") as folder:
        other = Member(2, "s2", "127.0.0.1", 8490, 8491)
        write_initial_members(folder.path, Members(servers=(other,)), Disk())
        text = str(refusal_of_copy(folder))
        assert "if it is lost, join with a new folder" in text
        assert "replace" not in text


def test_a_copy_of_a_lone_node_is_refused_as_before(tmp_path: Path) -> None:
    with take(tmp_path / "a") as folder:
        assert isinstance(refusal_of_copy(folder), FolderCopied)


def test_a_restart_listens_where_the_last_start_did(tmp_path: Path) -> None:
    def start(**flags):
        config = with_known_address(settings(folder, **flags), folder)
        remember_options(config)
        return str(config.listen), config.advertise, config.tls_names

    with take(tmp_path / "s1") as folder:
        asyncio.run(found_cluster(folder.path, me(folder), folder.identity.history))
        for host in ("0.0.0.0", "10.0.0.1"):
            first = start(listen=f"{host}:8480", advertise="office", tls_names=["other"])
            assert first == start() == start() == (f"{host}:8480", "office", ("other",))
        assert start(listen="10.0.0.1:9000")[:2] == ("10.0.0.1:9000", "office")
        assert start(listen="10.0.0.2:8480")[:2] == start()[:2] == ("10.0.0.2:8480", None)


def test_the_folder_of_a_single_node_keeps_its_name_as_a_server(tmp_path: Path) -> None:
    with take(tmp_path / "up") as folder:
        ledger = Ledger(Generation.current(folder.path).ledger / LEDGER_FILE)
        for index, (name, node) in enumerate([("lab", folder.identity.node), ("w", "other")], 1):
            session = OpenWorkerSession(1, name, name, "m1", "boot", True, "default", 1, node)
            ledger.apply(index, 1, [encode_command(session)])
        ledger.close()
        assert with_known_address(settings(folder), folder).name == "lab"
        assert with_known_address(settings(folder, name="s1"), folder).name == "s1"
