"""How forks of a prepared process end, and what ends with them."""

from __future__ import annotations

import asyncio
import os
import signal
from pathlib import Path

import pytest

from grampus.worker.process.process_tree import children
from tests.integration.warm_house import FAMILY, SPARE, House, family, tell
from tests.support.processes.warden_ground import ALL_KINDS, is_alive, until
from tests.support.waiting import PATIENCE


@pytest.mark.rotates("kind", always=["pid-namespace"])
@pytest.mark.parametrize("kind", ALL_KINDS)
def test_leaves_no_process_of_a_warm_attempt(tmp_path: Path, kind: str) -> None:
    async def story(house: House) -> None:
        await house.warm_up()
        base = await house.rested()
        n, _ = await family(house, "polite")
        house.ground.end(n)
        end = await house.ground.ended(n)
        assert (end.cause, end.exit) == ("end", 0)
        assert house.ground.file(n, "out").read_text() == "up\nsaved\n"
        n, _ = await family(house, "plain")
        house.ground.end(n)
        assert (await house.ground.ended(n)).exit == -signal.SIGTERM
        n, pids = await family(house, timeout=300, grace=50)
        end = await house.ground.ended(n)
        assert (end.cause, end.exit) == ("timeout", -signal.SIGKILL)
        assert [p for p in pids if is_alive(p) and p not in base] == []
        assert (await house.run("leave_behind"))[0].exit == 0
        assert await house.rested() == base
        n = house.start("nothing")
        assert (await house.ground.ended(n)).exit == 0
        assert await house.is_warm(n)

    tell(tmp_path, FAMILY, story, kind=kind)


def test_ends_an_unused_preforked_process_and_replaces_a_killed_one(
    tmp_path: Path,
) -> None:
    async def story(house: House) -> None:
        await house.warm_up()
        (spare,) = await until(house.spares, "a spare waits")
        os.kill(spare, signal.SIGKILL)
        await until(lambda: not is_alive(spare), "it is gone")
        assert (await house.run("draw"))[0].exit == 0
        await until(lambda: house.spares() not in ([], [spare]), "another spare waits")
        await house.rested()
        n = house.start("draw")
        assert (await house.ground.ended(n)).exit == 0
        assert await house.is_warm(n)

    tell(tmp_path, SPARE, story)


@pytest.mark.rotates("kind", always=["pid-namespace"])
@pytest.mark.parametrize("victim", ["warm shim", "prepared process", "outer shim"])
@pytest.mark.parametrize("kind", ALL_KINDS)
def test_reports_a_killed_warm_attempt_when_it_has_ended(
    tmp_path: Path, kind: str, victim: str
) -> None:
    async def story(house: House) -> None:
        await house.warm_up()
        outer = house.outer()
        prepared = children(outer)[0]  # The oldest: numbers begin again at some time.
        n, pids = await family(house)
        inner = [pid for pid in children(outer) if pid != prepared]
        target = {"warm shim": inner[0], "prepared process": prepared, "outer shim": outer}[victim]
        os.kill(target, signal.SIGKILL)
        end = await house.ground.ended(n)
        assert (end.cause, end.exit, end.stdout) == ("lost", None, 3)
        assert [p for p in pids if is_alive(p) and p != prepared] == []
        if victim != "warm shim":  # It is not part of the attempt, and may take a moment longer.
            await until(lambda: not is_alive(prepared), "the prepared process is gone")
        assert (await house.run("nothing"))[0].exit == 0
        if victim == "warm shim":
            await house.warm_up()
            assert (house.outer() == outer) == (kind == "pid-namespace")

    tell(tmp_path, FAMILY, story, kind=kind)


@pytest.mark.rotates("kind", always=["pid-namespace"])
@pytest.mark.parametrize("kind", ALL_KINDS)
def test_leaves_no_fork_server_when_the_warden_is_killed(tmp_path: Path, kind: str) -> None:
    async def story(house: House) -> None:
        await house.warm_up()
        _, pids = await family(house)
        os.kill(house.ground.client.pid, signal.SIGKILL)
        await asyncio.wait_for(house.ground.gone.wait(), PATIENCE)
        await until(lambda: not any(map(is_alive, pids)), "all of it is gone")
        await house.ground.start()

    tell(tmp_path, FAMILY, story, kind=kind)


def test_starts_cold_after_repeated_crashes(tmp_path: Path) -> None:
    async def story(house: House) -> None:
        await house.warm_up()
        for _ in range(2):
            n = house.start("crash")
            assert (await house.ground.ended(n)).exit == -signal.SIGSEGV
            assert await house.is_warm(n)
        n = house.start("crash")
        assert (await house.ground.ended(n)).exit == -signal.SIGSEGV
        assert not await house.is_warm(n)
        assert "its attempts crash" in house.log()

    tell(tmp_path, FAMILY, story)
