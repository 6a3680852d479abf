"""Shims and wardens that die: their attempts end, and all are reported."""

from __future__ import annotations

import asyncio
import fcntl
import os
import signal
import sys
from pathlib import Path

import psutil
import pytest

from grampus.worker.health import WorkerHealth
from grampus.worker.process import cgroup
from grampus.worker.process.process_tree import MARK, children, descendants, find_marked
from grampus.worker.process.warden_messages import End, Ready
from grampus.worker.warden.slot_table import FIRST_ENDPOINT_NUMBER
from grampus.worker.warden_supervisor import HOPELESS_CHECKS, WardenSupervisor, WorkerIdentity
from tests.support.processes.warden_ground import (
    ALL_KINDS,
    Ground,
    insist_on_cgroups,
    is_alive,
    play,
    until,
)
from tests.support.waiting import PATIENCE

each = pytest.mark.parametrize("kind", ALL_KINDS)
#: A main process, a child, and two daemons, one of them without the mark. All ignore TERM.
FAMILY = (
    "trap '' TERM; setsid sleep 600 & (setsid sleep 600 &);"
    f"(unset {MARK}; setsid sleep 600 &); echo up; sleep 600; exit 0"
)


async def family(ground: Ground, n: int) -> list[int]:
    """Starts one; gives its processes, as this machine numbers them."""
    ground.sh(n, FAMILY, grace=60_000)
    await ground.written(ground.live(await ground.slot_of(n)), "up")
    mine = shim_of(ground, await ground.slot_of(n))

    def grown() -> list[int] | None:
        found = descendants(mine)
        return found if len(found) >= 5 else None

    return await until(grown, "the family is complete")


def shim_of(ground: Ground, slot: int) -> int:
    """The shim of a slot, by the mark of what it started."""
    wanted = f"{MARK}={ground.client.instance}/{slot}\0".encode()
    for shim in children(ground.client.pid):
        for pid in descendants(shim):
            try:
                if wanted in Path(f"/proc/{pid}/environ").read_bytes():
                    return shim
            except OSError:
                continue
    raise AssertionError(f"slot {slot} has no shim with anything in it")


async def all_gone(pids: list[int], within: float = PATIENCE) -> None:
    await until(lambda: not any(map(is_alive, pids)), f"{pids} are gone", within)


@each
def test_reports_a_killed_shim_when_its_attempt_has_ended(kind: str, tmp_path: Path) -> None:
    async def story(ground: Ground) -> None:
        pids = await family(ground, 1)
        other = await family(ground, 2)
        slot = await ground.slot_of(1)
        os.kill(shim_of(ground, slot), signal.SIGKILL)
        end = await ground.ended(1)
        assert [p for p in pids if is_alive(p)] == []
        assert (end.cause, end.exit, end.stdout) == ("lost", None, 3)
        assert ground.file(1, "out").read_text() == "up\n"
        assert all(map(is_alive, other))
        ground.sh(3, "exit 8")
        end = await ground.ended(3)
        assert (end.cause, end.exit) == ("exit", 8)
        assert await ground.slot_of(3) == slot
        assert all(map(is_alive, other))

    play(story, tmp_path, kind, slots=2)


#: Chains of processes without an environment: each one forks a child and exits at once. All of them
#: hold a lock, which is free when the last one has ended.
HOPPERS = """
import fcntl, os, sys, time
held = open(sys.argv[1], "w")
fcntl.flock(held, fcntl.LOCK_EX)
os.set_inheritable(held.fileno(), True)
end = time.monotonic() + 20
for _ in range(6):
    if os.fork() == 0:
        os.setsid()
        os.environ.clear()
        while time.monotonic() < end:
            if os.fork():
                os._exit(0)
        os._exit(0)
print("up", flush=True)
time.sleep(20)
"""


@each
def test_ends_processes_that_fork_while_their_dead_shim_is_reaped(
    kind: str, tmp_path: Path
) -> None:
    async def story(ground: Ground) -> None:
        for n in range(1, 9):
            path = tmp_path / f"held{n}"
            ground.launch(n, sys.executable, "-S", "-c", HOPPERS, str(path))
            await ground.written(ground.live(await ground.slot_of(n)), "up")
            os.kill(shim_of(ground, await ground.slot_of(n)), signal.SIGKILL)
            assert (await ground.ended(n)).cause == "lost"
            with path.open("a") as held:
                fcntl.flock(held, fcntl.LOCK_EX | fcntl.LOCK_NB)

    play(story, tmp_path, kind)


@each
def test_replaces_all_shims_when_they_are_killed_repeatedly(kind: str, tmp_path: Path) -> None:
    async def story(ground: Ground) -> None:
        for turn in range(3):
            numbers = range(10 * turn, 10 * turn + 4)
            pids = [p for n in numbers for p in await family(ground, n)]
            for shim in children(ground.client.pid):
                os.kill(shim, signal.SIGKILL)
            for n in numbers:
                assert (await ground.ended(n)).cause == "lost"
            assert [p for p in pids if is_alive(p)] == []

    play(story, tmp_path, kind)


@each
def test_replaces_an_idle_shim_that_dies(kind: str, tmp_path: Path) -> None:
    async def story(ground: Ground) -> None:
        ground.sh(1, "true")
        await ground.ended(1)
        [shim] = children(ground.client.pid)
        os.kill(shim, signal.SIGKILL)
        await until(lambda: not is_alive(shim), "it is dead")
        ground.sh(2, "exit 4")
        end = await ground.ended(2)
        # Launched before the warden noticed the death: it may be lost, but must be reported.
        assert end.cause == "lost" or end.exit == 4
        ground.sh(3, "exit 5")
        assert (await ground.ended(3)).exit == 5

    play(story, tmp_path, kind, slots=1)


@each
def test_leaves_no_process_when_the_warden_is_killed(kind: str, tmp_path: Path) -> None:
    async def story(ground: Ground) -> None:
        pids = [p for n in (1, 2, 3) for p in await family(ground, n)]
        shims = children(ground.client.pid)
        instance = ground.client.instance
        os.kill(ground.client.pid, signal.SIGKILL)
        await asyncio.wait_for(ground.gone.wait(), PATIENCE)
        await ground.start()
        assert find_marked(instance) == []
        await all_gone([*pids, *shims])
        assert ground.client.instance != instance
        assert [x.instance for x in ground.said if isinstance(x, Ready)] == [instance]
        await until(lambda: isinstance(ground.said[-1], Ready) or None, "Ready is said")
        ground.sh(1, "exit 3")
        end = await ground.ended(1)
        assert (end.cause, end.exit) == ("exit", 3)
        of_self_tests = f"slot{FIRST_ENDPOINT_NUMBER - 1}.out"
        outputs = {p.name for p in ground.attempts.glob("slot*.out")}
        assert outputs - {of_self_tests} == {"slot0.out"}

    play(story, tmp_path, kind)


@pytest.mark.parametrize(
    ("kind", "forgets"), [("subreaper", "true"), ("cgroup", "true"), ("cgroup", f"unset {MARK}")]
)
def test_next_warden_ends_what_a_killed_warden_and_its_shims_left(
    kind: str, forgets: str, tmp_path: Path
) -> None:
    async def story(ground: Ground) -> None:
        script = "setsid sleep 600 & (setsid sleep 600 &) ; echo up; sleep 600"
        ground.sh(1, f"{forgets}; {script}")
        await ground.written(ground.live(await ground.slot_of(1)), "up")
        pids = descendants(ground.client.pid)
        shims = children(ground.client.pid)
        for pid in (ground.client.pid, *shims):
            os.kill(pid, signal.SIGSTOP)  # Neither can react to the death of the other.
        for pid in (*shims, ground.client.pid):
            os.kill(pid, signal.SIGKILL)
        await asyncio.wait_for(ground.gone.wait(), PATIENCE)
        await ground.start()
        await all_gone(pids)
        assert "killing what an earlier warden left" in (ground.folder / "warden.log").read_text()
        # What the attempt has written stays.
        assert ground.file(1, "out").read_text() == "up\n"

    play(story, tmp_path, kind, slots=1)


@pytest.mark.skipif(os.geteuid() != 0, reason="needs the right to leave a cgroup")
def test_ends_a_process_that_left_its_cgroup(tmp_path: Path) -> None:
    insist_on_cgroups()
    outside = Path(cgroup.folder_of("x")).parent / "cgroup.procs"

    async def story(ground: Ground) -> None:
        for n, last in ((1, "exit 0"), (2, "sleep 600")):
            away = f"(echo 0 > {outside}; unset {MARK}; echo up; setsid sleep 600) &"
            ground.sh(n, f"{away} sleep 0.3; {last}", grace=200)
            await ground.written(ground.live(await ground.slot_of(n)), "up")
            below = descendants(ground.client.pid)
            shims = children(ground.client.pid)
            if n == 2:
                ground.end(n)
            await ground.ended(n)
            assert [p for p in below if p not in shims and is_alive(p)] == []

    play(story, tmp_path, "cgroup", slots=1)


def test_removes_cgroups_that_an_attempt_has_made(tmp_path: Path) -> None:
    async def story(ground: Ground) -> None:
        folder = cgroup.folder_of(ground.client.instance) + "/slot0"
        enter = f"mkdir -p {folder}/a/b; echo 0 > {folder}/a/b/cgroup.procs; echo up; sleep 600"
        ground.sh(1, f"({enter}) & sleep 600", grace=60_000)
        await ground.written(ground.live(await ground.slot_of(1)), "up")
        ground.end(1)
        end = await ground.ended(1, 5)
        assert (end.cause, end.exit) == ("end", -signal.SIGTERM)
        assert descendants(ground.client.pid) == children(ground.client.pid)

    play(story, tmp_path, "cgroup", slots=1)


def test_a_warden_that_hangs_is_reported_and_then_killed(tmp_path: Path) -> None:
    async def story(ground: Ground) -> None:
        health, identity = WorkerHealth(str), WorkerIdentity("w", "default", 4)
        supervisor = WardenSupervisor(ground.folder, identity, "auto", health, str, str, str)
        supervisor.warden = ground.client

        def check(times: int) -> str:
            for _ in range(times):
                supervisor.check()
            health.check()
            return health.trouble

        assert check(HOPELESS_CHECKS + 1) == ""  # An idle warden has nothing to say.
        os.kill(ground.client.pid, signal.SIGSTOP)
        await until(lambda: psutil.Process(ground.client.pid).status() == "stopped", "it hangs")
        ground.client.send(End(1), at_once=True)
        assert check(HOPELESS_CHECKS - 1) == "its warden doesn't respond"
        assert not ground.gone.is_set()
        check(1)
        await until(ground.gone.is_set, "it is gone")

    play(story, tmp_path, "subreaper")
