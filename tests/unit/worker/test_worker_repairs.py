"""How a worker notices that it can't run tasks, and what it does with its folders."""

from __future__ import annotations

import fcntl
import os
import shutil
import tempfile
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from grampus.domain.definition.version import OLDEST_DEFINITIONS
from grampus.worker import ephemeral_folder as ephemeral
from grampus.worker.ephemeral_folder import ephemeral_folder
from grampus.worker.folder_check import FolderCheck
from grampus.worker.health import WorkerHealth
from grampus.worker.process.limits import container
from grampus.worker.process.limits.container import ContainerMemory
from grampus.worker.warden.shim_health import (
    PAUSE_MS,
    REPLACE_AFTER_MS,
    REPLACE_NEW_AFTER_MS,
    ShimHealth,
)
from grampus.worker.warden_client import WardenFailed
from grampus.worker.warden_deaths import PAUSE_CHECKS, WELL_CHECKS, WardenDeaths
from grampus.worker.warden_supervisor import SILENT_CHECKS, WardenSupervisor, WorkerIdentity

MIB = 1 << 20


def test_a_task_that_kills_its_shim_is_charged_and_stops_nobody_else():
    health = ShimHealth(lambda: "")
    for number in range(10):
        assert health.on_shim_died(f"run/killer.{number}.{number}", 0) == health.trouble == ""


def test_deaths_of_several_tasks_in_a_row_pause_the_warden_for_a_while():
    health = ShimHealth(lambda: "")
    for task in "ab":
        health.on_shim_died(f"run/{task}.1", 0)
    health.on_attempt_ended()
    for task in "cde":
        assert not health.trouble
        health.on_shim_died(f"run/{task}.1", 0)
    health.check(PAUSE_MS - 1)
    assert "keep dying" in health.trouble
    assert health.needs_new_warden(REPLACE_AFTER_MS)
    assert not health.needs_new_warden(0)
    health.check(PAUSE_MS)
    assert not health.trouble
    assert not health.needs_new_warden(PAUSE_MS)


def test_a_warden_that_was_never_well_is_replaced_slowly():
    health = ShimHealth(lambda: "broken")
    health.on_new_warden("broken", 0)
    health.check(1_000)
    assert not health.needs_new_warden(REPLACE_NEW_AFTER_MS - 1)
    assert health.needs_new_warden(REPLACE_NEW_AFTER_MS)


def test_only_wardens_that_die_in_a_row_pause_the_worker():
    deaths = WardenDeaths()
    for recover in (deaths.on_attempt_ended, lambda: [deaths.check() for _ in range(WELL_CHECKS)]):
        deaths.on_died()
        deaths.on_died()
        recover()
    for _ in range(3):
        assert not deaths.is_paused
        deaths.on_died()
    assert [deaths.check() for _ in range(PAUSE_CHECKS)].index(True) == PAUSE_CHECKS - 1
    assert not deaths.is_paused
    deaths.on_died()
    assert deaths.is_paused


def test_a_warden_that_is_slow_now_and_then_does_not_hang(tmp_path):
    health, identity = WorkerHealth(str), WorkerIdentity("w", "default", 1)
    supervisor = WardenSupervisor(tmp_path, identity, "auto", health, str, str, str)
    for is_silent in [True, False] * SILENT_CHECKS:
        supervisor.warden = SimpleNamespace(is_silent=lambda answer=is_silent: answer)
        supervisor.check()
        assert not health.warden_hangs


def test_deleted_parts_are_made_again_but_not_the_data_folder(tmp_path):
    folder = tmp_path / "data/worker"
    (folder / "environments/made").mkdir(parents=True)
    check = FolderCheck(folder, str)
    shutil.rmtree(folder)
    assert check.trouble() == ""
    assert (folder / "environments/made").is_dir()
    folder.parent.rename(tmp_path / "away")
    folder.parent.mkdir()  # Like the mount point of a disk that was unmounted.
    assert "is gone" in check.trouble()
    assert not folder.exists()
    (tmp_path / "away").rename(folder.parent)
    assert check.trouble() == ""


@pytest.mark.parametrize("fault", ["no blocks", "no inodes", "read-only"])
def test_a_disk_that_takes_no_writes_is_trouble_before_any_task(tmp_path, monkeypatch, fault):
    errors = ["it failed"]
    check = FolderCheck(tmp_path, lambda: errors[0])
    assert check.trouble() == ""
    blocks, inodes = int(fault != "no blocks"), int(fault != "no inodes")
    disk = os.statvfs_result((1, 1, 9, 9, blocks, 9, 9, inodes, 0, 255))
    monkeypatch.setattr(os, "statvfs", lambda path: disk)
    monkeypatch.setattr(os, "access", lambda path, mode: fault != "read-only")
    assert check.trouble() == "its data folder can't be written: it failed"
    errors[0] = ""
    assert check.trouble() == ""


@pytest.fixture
def temporary(tmp_path, monkeypatch):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    return tmp_path


def test_only_folders_of_dead_ephemeral_workers_of_this_host_are_removed(temporary):
    with ephemeral_folder() as live:
        dead, guarded = Path(f"{live}-dead"), Path(f"{live}-guarded")
        foreign = temporary / "grampus-worker-00000000-x"
        for folder in (Path(live), dead, guarded, foreign):
            (folder / "worker").mkdir(parents=True)
            (folder / "worker/warden.lock").touch()
        (starting := Path(f"{live}-not-locked-yet")).mkdir()
        with open(guarded / "worker/warden.lock") as warden:
            fcntl.flock(warden, fcntl.LOCK_EX)
            with ephemeral_folder():
                pass
        assert set(temporary.iterdir()) == {Path(live), guarded, foreign, starting}


def test_an_ephemeral_worker_prefers_a_disk_unless_tmpdir_is_set(temporary, monkeypatch):
    (disk := temporary / "disk").mkdir()
    monkeypatch.setattr(ephemeral, "_ON_DISK", str(disk))
    monkeypatch.setattr(ephemeral, "_is_in_memory", lambda folder: folder == str(temporary))
    with ephemeral_folder() as folder:
        assert Path(folder).parent == temporary
    monkeypatch.delenv("TMPDIR")
    with ephemeral_folder() as folder:
        assert Path(folder).parent == disk


def make_cgroup(folder: Path, **files: object) -> str:
    folder.mkdir(exist_ok=True)
    for name, value in {"cgroup_procs": "", "memory_swap_max": 0, **files}.items():
        (folder / name.replace("_", ".")).write_text(f"{value}\n")
    return str(folder)


def test_only_a_limit_that_kills_the_whole_group_is_watched(tmp_path):
    make_cgroup(tmp_path, memory_max="max")
    assert not ContainerMemory.find(make_cgroup(tmp_path / "a", memory_max=MIB, memory_oom_group=0))
    own = make_cgroup(tmp_path / "b", memory_max="max", memory_oom_group=1)
    assert not ContainerMemory.find(own)
    make_cgroup(tmp_path, memory_max=MIB)  # The limit of the pod.
    assert ContainerMemory.find(own)


def test_a_container_that_can_swap_is_not_watched(tmp_path, monkeypatch):
    read = container.read
    swaps = {"/proc/swaps": "Filename Type\n/swapfile file\n"}
    monkeypatch.setattr(container, "read", lambda path: swaps.get(path) or read(path))
    assert ContainerMemory.find(make_cgroup(tmp_path, memory_max=MIB, memory_oom_group=1))
    assert not ContainerMemory.find(make_cgroup(tmp_path, memory_swap_max="max"))


def test_the_largest_attempt_is_chosen_near_the_limit(tmp_path, monkeypatch):
    monkeypatch.setattr(container, "memory_below", lambda shim: shim * MIB)
    own = make_cgroup(
        tmp_path, memory_max=1024 * MIB, memory_current=1020 * MIB, memory_oom_group=1
    )
    memory = ContainerMemory.find(own)
    make_cgroup(tmp_path, memory_stat=f"anon 1\nactive_file {500 * MIB}")
    assert memory.check({1: 100, 2: 400}).n is None
    make_cgroup(tmp_path, memory_stat="anon 1\nactive_file 0")
    verdict = memory.check({1: 100, 2: 800, 3: 50})
    assert verdict.n == 2
    assert "may use 1 GiB, and this was its largest task, with 800 MiB" in verdict.error
    assert memory.check({1: 2, 2: 3}).n is None


def test_a_warden_of_another_release_is_kept_only_for_its_attempts(tmp_path):
    state = SimpleNamespace(session=1, instance="i", launched={}, outbox={}, name="w", group="g")
    identity, health = WorkerIdentity("w", "g", 1), WorkerHealth(str)
    supervisor = WardenSupervisor(tmp_path, identity, "auto", health, lambda: state, str, str)
    for release, running, is_kept in [("", [], True), ("/old", [], False), ("/old", [1], True)]:
        warden = SimpleNamespace(
            instance="i", definitions=999, endpoints=1, slots=1,
            containment="", cgroup="", release=release, running=running,
        )  # fmt: skip
        assert supervisor._is_ours(warden) == is_kept

    warden.definitions, warden.pid, warden.detach = OLDEST_DEFINITIONS, 4321, Mock()
    assert supervisor._is_ours(warden)
    warden.definitions -= 1
    with pytest.raises(WardenFailed, match="`kill 4321`"):
        supervisor._is_ours(warden)
    warden.detach.assert_called_once()
    warden.running = []
    assert not supervisor._is_ours(warden)
