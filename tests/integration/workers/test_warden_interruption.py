"""TERM for all processes of a worker cancels its attempts, whichever process gets it first."""

import asyncio
import os
import signal
from contextlib import suppress

import pytest

from grampus.domain.run import AttemptState
from grampus.worker.core.attempt import outcome
from grampus.worker.process.process_tree import descendants
from tests.integration import warm_house
from tests.integration.workers import test_worker_reuse
from tests.support.processes.warden_ground import ALL_KINDS, is_alive, play, until

TRAP = "trap 'echo saved; exit 0' TERM; sleep 600 & echo up; wait; sleep 600 & wait"
SCRIPTS = [TRAP, f'sh -c "{TRAP}"; true', "echo up; sleep 600"]
SOURCE = """
def saves():
    import signal, sys, time
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    for _ in range(60_000):
        time.sleep(0.01); print("up")
"""


async def stop_all(ground, n, order=reversed, gap=0.03):
    await ground.written(ground.live(await ground.slot_of(n)), "up")
    await asyncio.sleep(0.3)
    for pid in order([ground.client.pid, *descendants(ground.client.pid)]):
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGTERM)
        await asyncio.sleep(gap)
    assert outcome(await ground.ended(n), None, stopping=False)[0] is AttemptState.CANCELLED


@pytest.mark.parametrize(
    ("kind", "script", "order", "gap"),
    [
        *((kind, TRAP, reversed, 0.05) for kind in ALL_KINDS),
        *(("subreaper", script, reversed, 0.03) for script in SCRIPTS[1:]),
        ("pid-namespace", TRAP, reversed, 0),
        ("pid-namespace", TRAP, list, 0.03),
        ("pid-namespace", TRAP, lambda pids: [*pids[1:], pids[0]], 0.03),
    ],
)
def test_shell(kind, script, order, gap, tmp_path):
    async def story(ground):
        ground.sh(1, script)
        await stop_all(ground, 1, order, gap)

    play(story, tmp_path, kind, 1)


@pytest.mark.parametrize("is_warm", [False, True])
def test_python(is_warm, tmp_path):
    async def story(house):
        if is_warm:
            await house.warm_up()
        n = house.start("saves")
        assert await house.is_warm(n) == is_warm
        await stop_all(house.ground, n)

    warm_house.tell(tmp_path, SOURCE, story)


def test_reused_python(tmp_path):
    async def story(sharing):
        await sharing.run("me")
        await stop_all(sharing.ground, sharing.start("polite"))

    test_worker_reuse.tell(tmp_path, story)


def test_a_finished_task_with_a_handler_keeps_its_result(tmp_path):
    async def story(ground):
        for n in (1, 2):
            ground.sh(n, f"trap 'exit 0' TERM; sleep 0.05; echo $$ > {tmp_path}/{n}")
        pid = int(await ground.written(tmp_path / "2"))
        await until(lambda: not is_alive(pid), "it has exited")
        ground.end(2)
        for n in (1, 2):
            end = await ground.ended(n)
            assert (end.cause, end.exit) == ("exit", 0)

    play(story, tmp_path, "subreaper")
