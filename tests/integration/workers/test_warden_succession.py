"""Attempts that outlive their worker, and wardens that follow each other."""

from __future__ import annotations

import asyncio
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from grampus.worker.process.process_tree import descendants, find_marked
from grampus.worker.process.warden_messages import Ended, EndsRecorded, Started
from grampus.worker.warden_client import WardenClient, WardenFailed
from tests.support.processes.warden_ground import (
    KINDS,
    Ground,
    interpreter,
    is_alive,
    play,
    until,
)

both = pytest.mark.parametrize("kind", KINDS)


@both
def test_attempts_outlive_their_worker_and_are_reported_to_the_next_one(
    kind: str, tmp_path: Path
) -> None:
    async def story(ground: Ground) -> None:
        go = tmp_path / "go"
        ground.sh(1, f"echo up; while [ ! -e {go} ]; do sleep 0.02; done; echo done; exit 3")
        ground.sh(2, "echo short; exit 4")
        ground.sh(3, "echo up; sleep 600", grace=100)
        await ground.written(ground.live(await ground.slot_of(1)), "up")
        at, slot = (await ground.wait(Started, 1)).at, await ground.slot_of(1)
        assert (await ground.ended(2)).exit == 4
        ground.client.send(EndsRecorded([2]))
        ground.sh(4, "exit 5")
        assert (await ground.ended(4)).exit == 5
        instance, pid = ground.client.instance, ground.client.pid
        ground.client.detach()
        ground.said.clear()
        go.touch()
        await ground.written(ground.file(1, "out"), "done")
        await ground.attach()
        # The shim moves the log before it tells the warden, so the end may still be on its way.
        await ground.ended(1)
        ground.client.detach()
        ground.said.clear()
        await ground.attach()
        assert (ground.client.instance, ground.client.pid) == (instance, pid)
        known = {running.n: running for running in ground.client.running}
        assert sorted(known) == [1, 3, 4]
        assert [known[n].ended for n in (1, 3, 4)] == [True, False, True]
        assert known[3].slot is not None
        assert known[3].started >= at
        assert known[1].slot is None
        assert (await ground.ended(1)).exit == 3
        assert (await ground.ended(4)).exit == 5
        assert ground.file(1, "out").read_text() == "up\ndone\n"
        # Ends are sent again until one worker has recorded them.
        ground.client.send(EndsRecorded([1]))
        ground.client.detach()
        ground.said.clear()
        await ground.attach()
        assert sorted(running.n for running in ground.client.running) == [3, 4]
        ground.end(3)
        assert (await ground.ended(3)).cause == "end"
        # Its number stays in use for every later worker.
        ground.sh(1, "exit 0")
        assert (await ground.ended(1)).cause == "unable"
        ground.sh(5, "exit 6")
        assert (await ground.ended(5)).exit == 6
        assert slot in range(4)

    play(story, tmp_path, kind)


def test_next_worker_adopts_the_attempts_of_a_killed_one(tmp_path: Path) -> None:
    program = (
        "import asyncio, sys\n"
        "from grampus.worker.warden_client import WardenClient\n"
        "from grampus.worker.process.warden_messages import Launch\n"
        "async def main():\n"
        "    c = await WardenClient.start(sys.argv[1], 1, lambda b: None, lambda: None)\n"
        "    c.send(Launch(1, ['/bin/sleep', '600'], {}, '/', None, 100, 'r/t.1'))\n"
        "    print(c.pid, c.instance, flush=True)\n"
        "    await asyncio.sleep(600)\n"
        "asyncio.run(main())\n"
    )
    command = [sys.executable, "-c", program, str(tmp_path / "worker")]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as worker:
        assert worker.stdout is not None
        pid, instance = worker.stdout.readline().split()
        deadline = time.monotonic() + 10
        while not find_marked(instance) and time.monotonic() < deadline:
            time.sleep(0.01)
        [attempt] = find_marked(instance)
        worker.kill()

    async def story() -> None:
        ground = Ground(tmp_path / "worker", "auto", 1, 1 << 20)
        await ground.attach()
        assert (ground.client.pid, ground.client.instance) == (int(pid), instance)
        assert is_alive(attempt)
        await ground.client.stop(0)
        assert ground.client._process.is_gone()
        assert not is_alive(attempt)

    asyncio.run(story())


def test_exits_without_a_worker_unless_ends_are_unrecorded(
    tmp_path: Path,
) -> None:
    python = interpreter(
        tmp_path, "import grampus.worker.warden.worker_connection as s\ns.IDLE_TIMEOUT_MS = 300"
    )

    async def story() -> None:
        ground = Ground(tmp_path / "worker", "subreaper", 1, 1 << 20)
        await ground.start(python=python)
        pid = ground.client.pid
        ground.sh(1, "sleep 0.5; exit 7")
        await ground.slot_of(1)
        ground.client.detach()
        await asyncio.sleep(1.2)
        await ground.attach()
        assert ground.client.pid == pid
        assert (await ground.ended(1)).exit == 7
        ground.client.send(EndsRecorded([1]))
        ground.client.detach()
        await until(lambda: not is_alive(pid), "it has ended")
        assert await WardenClient.attach(ground.folder, lambda _: None, lambda: None) is None

    asyncio.run(story())


def test_a_killed_worker_leaves_no_recorded_end_behind(tmp_path: Path) -> None:
    """Such an end would keep the warden waiting for a day."""

    async def story(ground: Ground) -> None:
        ground.sh(1, "true")
        await ground.ended(1)
        killed = ground.client
        killed.send(EndsRecorded([1]))
        await asyncio.sleep(0)
        killed._transport.abort()
        killed.detach()
        await ground.attach()
        assert ground.client.running == []

    play(story, tmp_path, "subreaper")


def test_stops_a_warden_with_another_protocol(tmp_path: Path) -> None:
    """Its first message cannot be decoded: it belongs to another release."""
    folder = tmp_path / "worker"
    folder.mkdir()
    program = (
        "import os, socket, sys, time\n"
        "os.chdir(sys.argv[1])\n"
        "s = socket.socket(socket.AF_UNIX); s.bind('warden.sock'); s.listen()\n"
        "print('up', flush=True)\n"
        "c, _ = s.accept(); c.sendall(b'\\0\\0\\0\\2\\x92\\xa1'); time.sleep(600)\n"
    )
    command = [sys.executable, "-c", program, str(folder)]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as stranger:
        assert stranger.stdout is not None
        assert stranger.stdout.readline() == b"up\n"
        attached = WardenClient.attach(folder, lambda _: None, lambda: None)
        assert asyncio.run(attached) is None
        assert stranger.wait(10) == -signal.SIGTERM


@both
def test_second_warden_waits_for_the_attempts_of_the_first(kind: str, tmp_path: Path) -> None:
    async def story(ground: Ground) -> None:
        first = ground.client
        ground.sh(1, "trap '' TERM; echo up; sleep 600 & wait; while :; do sleep 0.05; done")
        await ground.written(ground.live(await ground.slot_of(1)), "up")
        with pytest.raises(WardenFailed, match="another warden still has attempts"):
            await ground.start(ready_timeout=2)
        assert ground.count(Ended, 1) == 0
        below = descendants(first.pid)
        begin = time.monotonic()
        stop = asyncio.ensure_future(first.stop(700))
        await ground.start()
        assert time.monotonic() - begin > 0.6
        assert [p for p in below if is_alive(p)] == []
        assert (await ground.ended(1)).exit == -signal.SIGKILL
        assert not is_alive(first.pid)
        await stop

    play(story, tmp_path, kind)


@pytest.mark.parametrize("step", ["_kill_leftovers", "WardenAttempts"])
def test_a_worker_that_is_killed_while_its_warden_starts_does_not_block_the_next(step, tmp_path):
    held, go = tmp_path / "held", tmp_path / "go"
    prelude = f"""
import os, time, grampus.worker.warden.main as m
def held(*args, step=m.{step}):
    open({str(held)!r}, "w").close()
    for _ in range(3000):
        if os.path.exists({str(go)!r}):
            return step(*args)
        time.sleep(0.01)
    sys.exit(1)
m.{step} = held
"""
    program = (
        "import asyncio, sys\n"
        "from grampus.worker.warden_client import WardenClient\n"
        "asyncio.run(WardenClient.start(sys.argv[1], 1, print, print, python=sys.argv[2]))\n"
    )

    async def story() -> None:
        ground = Ground(tmp_path / "worker", "subreaper", 1, 1 << 20)
        python = interpreter(tmp_path, prelude)
        worker = await asyncio.create_subprocess_exec(
            sys.executable, "-c", program, ground.folder, python
        )
        await until(held.exists, "its warden has the lock")
        worker.kill()
        await worker.wait()
        assert await WardenClient.attach(ground.folder, print, print) is None
        go.touch()
        await ground.start()
        ground.sh(1, "exit 6")
        assert (await ground.ended(1)).exit == 6
        await ground.client.stop(0)

    asyncio.run(story())
