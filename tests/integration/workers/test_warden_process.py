"""The process of the warden: its signals, connections, files and memory."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import socket
import sys
from pathlib import Path

import pytest

from grampus.worker.process.process_tree import children, descendants
from grampus.worker.process.stop_mark import STOP_FILE
from grampus.worker.warden_client import MAX_LOG_BYTES, WardenClient, WardenFailed
from tests.support.processes.warden_ground import (
    ALL_KINDS,
    Ground,
    is_alive,
    play,
)
from tests.support.waiting import PATIENCE
from tests.support.waiting_async import until

each = pytest.mark.parametrize("kind", ALL_KINDS)


@each
def test_ends_all_attempts_at_sigterm(kind: str, tmp_path: Path) -> None:
    async def story(ground: Ground) -> None:
        ground.sh(1, "trap 'echo saved; exit 0' TERM; echo up; while :; do sleep 0.02; done")
        await ground.written(ground.live(await ground.slot_of(1)), "up")
        os.kill(ground.client.pid, signal.SIGTERM)
        await asyncio.wait_for(ground.gone.wait(), PATIENCE)
        end = await ground.ended(1)
        assert (end.cause, end.exit) == ("end", 0)
        assert ground.file(1, "out").read_text() == "up\nsaved\n"

    play(story, tmp_path, kind)


def test_marks_an_orderly_stop_after_its_worker_has_left(tmp_path: Path) -> None:
    """Without the mark, the next worker would take a reboot for a power cut."""

    async def story(ground: Ground) -> None:
        ground.sh(1, "echo up; sleep 600")
        await ground.written(ground.live(await ground.slot_of(1)), "up")
        pid, mark = ground.client.pid, ground.folder / STOP_FILE
        ground.client.detach()
        await asyncio.sleep(0)  # The connection closes in the next turn of the loop.
        os.kill(pid, signal.SIGTERM)
        await until(lambda: not is_alive(pid))
        assert json.loads(mark.read_text())["left_attempts"] is False

    play(story, tmp_path, "subreaper")


def test_serves_one_connection_and_closes_others(
    tmp_path: Path,
) -> None:
    async def story(ground: Ground) -> None:
        ground.sh(1, "echo up; sleep 600")
        await ground.written(ground.live(await ground.slot_of(1)), "up")
        with socket.socket(socket.AF_UNIX) as stranger:
            stranger.settimeout(5)
            stranger.connect(str(ground.folder / "warden.sock"))
            assert stranger.recv(100) == b""
        ground.end(1)
        assert (await ground.ended(1)).cause == "end"

    play(story, tmp_path, "subreaper")


@pytest.mark.parametrize("garbage", [b"\xff\xff\xff\xff", b"\0\0\0\1\xc1", b"\0\0\0\3\x92\xa1x"])
def test_closes_the_connection_after_invalid_data(tmp_path: Path, garbage: bytes) -> None:
    async def story(ground: Ground) -> None:
        ground.sh(1, "echo up; sleep 600")
        await ground.written(ground.live(await ground.slot_of(1)), "up")
        below = descendants(ground.client.pid)
        transport = ground.client._transport
        assert transport is not None
        transport.write(garbage)
        await asyncio.wait_for(ground.gone.wait(), PATIENCE)
        ground.client.detach()
        await ground.attach()
        assert [running.n for running in ground.client.running] == [1]
        assert all(map(is_alive, below))

    play(story, tmp_path, "subreaper")


def test_works_in_a_folder_with_a_long_path(tmp_path: Path) -> None:
    deep = tmp_path.joinpath(*["a" * 60] * 4)
    deep.mkdir(parents=True)

    async def story(ground: Ground) -> None:
        assert len(str(ground.folder / "warden.sock")) > 240
        ground.sh(1, "exit 2")
        assert (await ground.ended(1)).exit == 2

    play(story, deep, "subreaper")


def test_makes_folder_socket_and_lock_private(tmp_path: Path) -> None:
    async def story(ground: Ground) -> None:
        modes = {
            p.name: p.stat().st_mode & 0o777
            for p in (ground.folder, ground.attempts, *ground.folder.iterdir())
        }
        assert modes.pop("worker") == modes.pop("attempts") == 0o700
        assert modes == {
            "warden.sock": 0o600,
            "warden.lock": 0o600,
            "warden.log": 0o600,
            "teams": 0o700,
        }

    play(story, tmp_path, "subreaper")


def test_reports_why_the_warden_cannot_start(tmp_path: Path) -> None:
    async def fail(python: str) -> None:
        await WardenClient.start(
            tmp_path / "worker", 1, lambda _: None, lambda: None, python=python, ready_timeout=10
        )

    with pytest.raises(WardenFailed, match="did not start"):
        asyncio.run(fail("/bin/false"))
    with pytest.raises(FileNotFoundError):
        asyncio.run(fail("/no/such/python"))
    (tmp_path / "worker" / "attempts").write_text("in the way")
    with pytest.raises(WardenFailed, match="File exists"):
        asyncio.run(fail(sys.executable))


def test_truncates_a_long_log_at_the_next_start(tmp_path: Path) -> None:
    (tmp_path / "worker").mkdir()
    log = tmp_path / "worker" / "warden.log"
    log.write_bytes(b"x" * (MAX_LOG_BYTES + 1))

    async def story(ground: Ground) -> None:
        assert log.stat().st_size < 1000

    play(story, tmp_path, "subreaper")


def test_warden_and_shims_need_little_memory(tmp_path: Path) -> None:
    def anonymous(pid: int) -> int:
        """KiB that are nobody else's, shared pages in proportion."""
        text = Path(f"/proc/{pid}/smaps_rollup").read_text()
        return int(text.partition("\nPss_Anon:")[2].split()[0])

    async def story(ground: Ground) -> None:
        for n in range(4):
            ground.sh(n, "sleep 0.05")
        for n in range(4):
            await ground.ended(n)
        shims = children(ground.client.pid)
        assert len(shims) == 4
        assert anonymous(ground.client.pid) < 9_000
        # The Python of Debian takes half a MiB more than others.
        assert max(map(anonymous, shims)) < 5_000

    play(story, tmp_path, "subreaper")
