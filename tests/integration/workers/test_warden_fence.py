"""Which attempts the warden ends when no server confirms its worker, with and without a worker."""

from __future__ import annotations

import asyncio
import time
from contextlib import suppress
from pathlib import Path

import pytest

from grampus.clock import SystemClock
from grampus.worker.process.process_tree import descendants
from grampus.worker.process.warden_messages import Ended, KeepAliveConfirmed, Started
from tests.support.processes.warden_ground import KINDS, Ground, is_alive, play, until

each = pytest.mark.parametrize("kind", KINDS)
LEASE, TERM, KILL = 10_000, 6_000, 8_000


def confirm(ground: Ground, ago: int) -> None:
    """A keep-alive was sent so many ms ago, and has been answered."""
    ground.client.send(KeepAliveConfirmed(SystemClock().ticks() - ago))


def find_sleeper(warden: int) -> int | None:
    """Returns the process of the attempt that sleeps for ten minutes."""
    for pid in descendants(warden):
        with suppress(OSError):
            if Path(f"/proc/{pid}/cmdline").read_bytes() == b"sleep\x00600\x00":
                return pid
    return None


@each
def test_fences_an_attempt_at_60_and_80_percent_of_its_lease(kind: str, tmp_path: Path) -> None:
    async def story(ground: Ground) -> None:
        confirm(ground, TERM - 1_500)
        begun = time.monotonic()
        ground.sh(1, "sleep 600", grace=600_000, lease=LEASE)
        ground.sh(2, "trap '' TERM; while :; do sleep 0.1; done", grace=600_000, lease=LEASE)
        ground.sh(3, "sleep 600", lease=None)
        soft = await ground.ended(1)
        assert time.monotonic() - begun > 1.4
        hard = await ground.ended(2)
        assert time.monotonic() - begun > (KILL - TERM + 1_400) / 1000
        for ended in (soft, hard):
            assert ended.cause == "fenced"
            assert ended.error.startswith("fenced: no server confirmed its worker for")
        assert ground.count(Ended, 3) == 0

    play(story, tmp_path, kind, slots=3)


@each
def test_fences_without_a_worker_and_reports_to_the_next_one(kind: str, tmp_path: Path) -> None:
    async def story(ground: Ground) -> None:
        confirm(ground, TERM - 1_000)
        ground.sh(1, "sleep 600", lease=LEASE)
        await ground.wait(Started, 1)
        attempt = await until(lambda: find_sleeper(ground.client.pid), "it runs")
        ground.client.detach()
        beats = ground.live(0)
        await until(lambda: beats.exists(), "the files of its slot")
        await until(lambda: not is_alive(attempt), "it has been ended")
        await ground.attach()
        # It has ended already: the confirmation of a new worker comes too late.
        confirm(ground, 0)
        assert (await ground.ended(1)).cause == "fenced"

    play(story, tmp_path, kind, slots=1)


def test_confirmation_extends_leases_but_revives_no_fenced_attempt(
    tmp_path: Path,
) -> None:
    async def story(ground: Ground) -> None:
        confirm(ground, TERM - 700)
        ground.sh(1, "sleep 1.5; exit 3", lease=LEASE)
        ground.sh(2, "trap '' TERM; while :; do sleep 0.1; done", lease=LEASE)
        confirm(ground, TERM - 3_000)
        ended = await ground.ended(1)
        assert (ended.cause, ended.exit) == ("exit", 3)
        await asyncio.sleep(2.0)
        assert ground.count(Ended, 2) == 0
        confirm(ground, 0)
        assert (await ground.ended(2)).cause == "fenced"

    play(story, tmp_path, "subreaper", slots=2)


def test_never_starts_a_launch_with_an_expired_lease(tmp_path: Path) -> None:
    async def story(ground: Ground) -> None:
        # No keep-alive has been confirmed.
        ground.sh(1, "true", lease=LEASE)
        assert (await ground.ended(1)).cause == "unable"
        confirm(ground, TERM - 700)
        ground.sh(2, "sleep 1.5")
        ground.sh(3, "true", lease=LEASE)
        waited = await ground.ended(3)
        assert waited.cause == "unable"
        assert waited.error.startswith("fenced:")
        assert ground.count(Ended, 2) == 0
        # Confirmed again: the next one begins.
        confirm(ground, 0)
        ground.sh(4, "true", lease=LEASE)
        assert (await ground.ended(4)).exit == 0

    play(story, tmp_path, "subreaper", slots=1)
