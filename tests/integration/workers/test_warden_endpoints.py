"""Endpoints of a real warden: each has a shim of its own beside the slots."""

from __future__ import annotations

import os
import sys
from pathlib import Path

import pytest

from grampus.worker.endpoints.listeners import Listener
from grampus.worker.process.process_tree import children
from grampus.worker.process.warden_messages import Started
from grampus.worker.warden.slot_table import FIRST_ENDPOINT_NUMBER
from tests.support.processes.warden_ground import ALL_KINDS, Ground, interpreter, play, until

IDLE = "exec sleep 60"


@pytest.mark.parametrize("kind", ALL_KINDS)
def test_endpoints_start_beside_full_slots_and_free_their_shims(kind: str, tmp_path: Path) -> None:
    async def story(ground: Ground) -> None:
        for n in (1, 2, 3):
            ground.sh(n, IDLE)
        await ground.wait(Started, 1)
        for n in (4, 5):
            ground.launch(n, "/bin/sh", "-c", f"echo up; {IDLE}", slots=0)
        starts = [await ground.wait(Started, n) for n in (4, 5)]
        assert [start.slot - FIRST_ENDPOINT_NUMBER for start in starts] == [0, 1]
        shims = {start.shim for start in starts}
        assert shims <= set(children(ground.client.pid))
        await ground.written(ground.live(starts[1].slot), "up")
        assert ground.count(Started, 2) == 0, "one slot runs one task"
        ground.end(4)
        assert (await ground.ended(4)).cause == "end"
        await until(lambda: starts[0].shim not in children(ground.client.pid), "its shim has ended")
        # The number of the slot is free again, and its files are those of the next endpoint.
        ground.launch(6, "/bin/sh", "-c", "echo again", slots=0)
        assert (await ground.wait(Started, 6)).slot == FIRST_ENDPOINT_NUMBER
        assert (await ground.ended(6)).exit == 0
        assert ground.file(6, "out").read_text() == "again\n"
        # A shim that dies loses its endpoint, and nothing else.
        os.kill(starts[1].shim, 9)
        assert (await ground.ended(5)).cause == "lost"
        ground.end(1)
        await ground.wait(Started, 2)

    play(story, tmp_path, kind, slots=1)


def test_the_kernel_ends_endpoints_first_when_memory_is_used_up(tmp_path: Path) -> None:
    own = int(Path("/proc/self/oom_score_adj").read_text())

    async def story(ground: Ground) -> None:
        scores = []
        for n, slots in ((1, 0), (2, 1)):
            ground.launch(n, "/bin/cat", "/proc/self/oom_score_adj", slots=slots)
            await ground.ended(n)
            scores.append(int(ground.file(n, "out").read_text()))
        assert scores == [min(own + 500, 1000), own]

    play(story, tmp_path, "subreaper")


def test_there_is_a_limit_for_endpoints(tmp_path: Path) -> None:
    async def story(ground: Ground) -> None:
        for n in (1, 2, 3):
            ground.launch(n, "/bin/sleep", "60", slots=0)
        refused = await ground.ended(3)
        assert (refused.cause, refused.error) == ("unable", "2 endpoints run here already")
        ground.end(1)
        await ground.ended(1)
        ground.launch(4, "/bin/true", slots=0)
        assert (await ground.ended(4)).exit == 0

    prelude = "import grampus.worker.warden.attempts as e; e.MAX_ENDPOINTS = e.MAX_WITHOUT_SLOT = 2"
    play(story, tmp_path, "subreaper", python=interpreter(tmp_path, prelude))


@pytest.mark.parametrize("kind", ALL_KINDS)
def test_its_listening_socket_is_found(kind: str, tmp_path: Path) -> None:
    program = "import socket, time; s = socket.create_server(('127.0.0.1', 0));"
    program += "print(s.getsockname()[1], flush=True); time.sleep(60)"

    async def story(ground: Ground) -> None:
        # The shell stays between the shim and the program.
        ground.launch(1, "/bin/sh", "-c", f'{sys.executable} -c "{program}"; true', slots=0)
        started = await ground.wait(Started, 1)
        port = int(await ground.written(ground.live(started.slot), "\n"))
        listener = Listener(started.shim)
        assert listener.search(port)
        assert listener.is_known
        ground.launch(2, "/bin/sleep", "60", slots=0)
        assert not Listener((await ground.wait(Started, 2)).shim).search(port)

    play(story, tmp_path, kind)
