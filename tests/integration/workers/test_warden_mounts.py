"""Attempts see the current mounts, whatever the propagation of the machine's mounts is."""

from __future__ import annotations

import os
import subprocess
import sys
import traceback
from collections.abc import Callable
from pathlib import Path

import pytest

from grampus.worker.process.process_tree import children
from tests.integration.warm_house import House
from tests.integration.warm_house import tell as tell_warm
from tests.support.processes.warden_ground import Ground, insist_on_namespaces, play, until

pytestmark = [
    pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount"),
]
KIND = "pid-namespace"


def mount(*words: str) -> None:
    subprocess.run(["mount", *words], check=True)


def unmount(path: Path) -> None:
    subprocess.run(["umount", str(path)], check=True)


def apart(propagation: str, tell: Callable[[], None]) -> None:
    """In a process whose mounts are not a concern of the machine's; `propagation` is what `/`
    has."""
    insist_on_namespaces()
    pid = os.fork()
    if pid == 0:
        code = 1
        try:
            from grampus.worker.process.containment import _NEWNS, _libc

            assert _libc.unshare(_NEWNS) == 0
            mount("--make-rprivate", "/")
            mount(f"--make-r{propagation}", "/")
            tell()
            code = 0
        except BaseException:
            traceback.print_exc()
        finally:
            os._exit(code)
    assert os.waitpid(pid, 0)[1] == 0


@pytest.mark.parametrize("propagation", ["private", "shared"])
def test_next_attempt_sees_the_current_mounts(tmp_path: Path, propagation: str) -> None:
    disk = tmp_path / "disk"
    disk.mkdir()
    (disk / "below").touch()

    async def story(ground: Ground) -> None:
        n = 0

        async def look(*, pause: str = "0") -> str:
            nonlocal n
            n += 1
            ground.sh(n, f"ls {disk}; sleep {pause}; touch {disk}/{n}")
            assert (await ground.ended(n)).exit == 0
            return ground.file(n, "out").read_text()

        assert await look() == "below\n"
        (shim,) = children(ground.client.pid)
        for _ in range(3):
            mount("-t", "tmpfs", "none", str(disk))
            (disk / "above").touch()
            assert await look() == "above\n"
            assert (disk / str(n)).exists()
            unmount(disk)
            assert "above" not in await look()
            assert (disk / str(n)).exists()
        # With shared mounts no other shim is needed.
        assert (children(ground.client.pid) == [shim]) is (propagation == "shared")
        # Both slots are busy, so they see the mount from their next attempt on.
        for busy in (100, 101):
            ground.sh(busy, "sleep 0.3")
        await ground.slot_of(101)
        mount("-t", "tmpfs", "none", str(disk))
        for later in (102, 103):
            ground.sh(later, f"ls {disk} | wc -l; sleep 0.1")
        for later in (102, 103):
            assert (await ground.ended(later)).exit == 0
            assert ground.file(later, "out").read_text() == "0\n"
        assert "died" not in (ground.folder / "warden.log").read_text()

    apart(propagation, lambda: play(story, tmp_path, KIND, slots=2))


def test_warm_attempt_sees_a_new_mount(tmp_path: Path) -> None:
    disk = tmp_path / "disk"
    disk.mkdir()
    source = f"""
import os, time
def look(): return os.listdir({str(disk)!r})
def wait(): time.sleep(0.5); return look()
"""

    async def story(house: House) -> None:
        await house.warm_up()
        n = house.start("wait")
        assert await house.is_warm(n)
        mount("-t", "tmpfs", "none", str(disk))
        (disk / "above").touch()
        assert (await house.run("look"))[1] == ["above"]
        # Running attempts continue with their old mounts.
        assert (await house.ground.ended(n)).exit == 0
        assert house.result(n) == []
        # It occupied a cold slot, whose shim was replaced meanwhile: there is one shim of each
        # kind.
        for n in [house.start("wait") for _ in range(4)]:
            assert (await house.ground.ended(n)).exit == 0
        await house.warm_up()
        assert (await house.run("look"))[1] == ["above"]
        await until(lambda: "died" not in house.log(), "nothing is said to have died")

    apart("private", lambda: tell_warm(tmp_path, source, story, python=sys.executable))


def test_the_mounts_of_other_tests_do_not_replace_a_fork_server(tmp_path: Path) -> None:
    """Removing a mount point also removes its mount from every copy of the namespace."""
    disk, own = tmp_path / "disk", tmp_path / "own"
    disk.mkdir()
    own.mkdir()

    async def story(house: House) -> None:
        await house.warm_up()
        unmount(disk)
        disk.rmdir()
        for _ in range(3):
            n = house.start("nothing")
            await house.ground.ended(n)
            assert await house.is_warm(n)

    def tell() -> None:
        mount("-t", "tmpfs", "tmpfs", str(disk))
        tell_warm(own, "def nothing(): pass", story)

    apart("private", tell)
