"""A warden keeps working when its empty cgroups are removed, as systemd does after a crash."""

from __future__ import annotations

import os
import signal
from contextlib import suppress
from pathlib import Path

from grampus.worker.process import cgroup
from grampus.worker.process.process_tree import children
from tests.integration.warm_house import FAMILY, family, tell
from tests.support.processes.warden_ground import play, until

POLITE = "trap 'echo saved; exit 0' TERM; echo up; sleep 600 & wait"


def folder_of(ground):
    return Path(cgroup.folder_of(ground.client.instance))


def remove_empty_cgroups(ground):
    for folder, _, _ in os.walk(folder_of(ground), topdown=False):
        with suppress(OSError):  # The kernel refuses if it has processes.
            os.rmdir(folder)


async def start(ground, n, script):
    ground.sh(n, script, grace=60_000)
    await ground.written(ground.live(await ground.slot_of(n)), "up")


async def end_politely(ground, n):
    ground.end(n)
    end = await ground.ended(n)
    assert (end.cause, end.exit) == ("end", 0)
    assert ground.file(n, "out").read_text() == "up\nsaved\n"


def test_a_running_attempt_still_gets_term(tmp_path):
    async def story(ground):
        for n in (1, 2):
            await start(ground, n, POLITE)
            remove_empty_cgroups(ground)
            assert not (folder_of(ground) / "shims").exists()
            await end_politely(ground, n)

    play(story, tmp_path, "cgroup", slots=1)


def test_new_shims_make_all_cgroups_again(tmp_path):
    async def story(ground):
        for shim in children(ground.client.pid):
            os.kill(shim, signal.SIGKILL)

        def is_removed():
            remove_empty_cgroups(ground)
            return not children(ground.client.pid) and not folder_of(ground).exists()

        await until(is_removed, "the warden has no cgroup left")
        await start(ground, 1, POLITE)
        await end_politely(ground, 1)

    play(story, tmp_path, "cgroup", slots=1)


def test_the_cgroup_of_a_slot_is_removed_during_the_grace(tmp_path):
    async def story(ground):
        # An attempt with limits leaves the cgroup of its slot in the same way.
        other, slot = folder_of(ground) / "other", folder_of(ground) / "slot0"
        other.mkdir()
        script = f"echo 0 > {other}/cgroup.procs; trap 'echo term' TERM; echo up"
        await start(ground, 1, f"{script}; while :; do sleep 600 & wait; done")
        ground.end(1)
        await ground.written(ground.live(0), "term")
        remove_empty_cgroups(ground)
        assert not slot.exists()
        (other / "cgroup.kill").write_text("1")
        end = await ground.ended(1)
        assert (end.cause, end.exit) == ("end", -signal.SIGKILL)
        await start(ground, 2, POLITE)
        assert len((slot / "cgroup.procs").read_text().split()) > 1
        await end_politely(ground, 2)

    play(story, tmp_path, "cgroup", slots=1)


def test_warm_attempts_still_start_and_get_term(tmp_path):
    async def story(house):
        remove_empty_cgroups(house.ground)
        await house.warm_up()
        n, _ = await family(house, "polite")
        remove_empty_cgroups(house.ground)
        await end_politely(house.ground, n)

    tell(tmp_path, FAMILY, story, kind="cgroup")
