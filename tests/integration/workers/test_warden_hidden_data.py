"""Cold attempts, warm attempts and endpoints don't see the paths that their node hides."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from grampus.worker.process.isolation.walls import HiddenPaths
from grampus.worker.process.warden_messages import Launch
from tests.integration.warm_house import House, tell
from tests.support.processes.warden_ground import Ground, play


@pytest.fixture
def data(tmp_path: Path) -> Path:
    (tmp_path / "worker").mkdir()
    folder = tmp_path / "node"
    (folder / "blobs").mkdir(parents=True)
    for name in ("token", "ca.pem", "blobs/input", "blobs/key"):
        (folder / name).write_text(f"{name}\n")
    return folder


def hidden(data: Path) -> HiddenPaths:
    return HiddenPaths((str(data), f"{data}/blobs/key"), (f"{data}/blobs", f"{data}/ca.pem"))


@pytest.mark.parametrize("slots", [1, 0], ids=["task", "endpoint"])
def test_an_attempt_sees_only_what_is_kept(tmp_path: Path, data: Path, slots: int) -> None:
    script = f"cd {data}/blobs; cat ../token ../ca.pem key input; touch ../new && echo wrote"

    async def story(ground: Ground) -> None:
        async def look(n: int, paths: HiddenPaths | None = None) -> list[str]:
            argv, env, stem = ["sh", "-c", script], {"PATH": os.defpath}, f"run/task.{n}"
            ground.client.send(Launch(n, argv, env, "/", None, 0, stem, slots=slots, hidden=paths))
            await ground.ended(n)
            return ground.file(n, "out").read_text().split()

        assert await look(1) == ["token", "ca.pem", "blobs/key", "blobs/input", "wrote"]
        assert await look(2, hidden(data)) == ["ca.pem", "blobs/input"]
        (data / "new").write_text("renewed")
        (data / "new").replace(data / "token")
        assert await look(3, hidden(data)) == ["ca.pem", "blobs/input"]
        assert "wrote" in await look(4)

    play(story, tmp_path / "worker", "pid-namespace", slots=1)


def test_a_warm_attempt_and_its_import_see_only_what_is_kept(tmp_path: Path, data: Path) -> None:
    source = f"""
import ctypes, os
AT_IMPORT = os.path.exists("{data}/token")
def look(): return [AT_IMPORT, os.path.exists("{data}/token")]
def unmount(): return ctypes.CDLL(None).umount2(b"{data}", 2)
"""

    async def story(house: House) -> None:
        await house.warm_up()
        assert (await house.run("look"))[1] == [True, True]
        house.fields = {"hidden": hidden(data)}
        assert (await house.run("look"))[1] == [False, False]
        await house.warm_up()
        n = house.start("look")
        assert await house.is_warm(n)
        await house.ground.ended(n)
        assert house.result(n) == [False, False]
        if os.geteuid() != 0:
            assert (await house.run("unmount"))[1] == -1

    tell(tmp_path / "worker", source, story)


def test_a_folder_is_read_only_for_one_attempt(tmp_path: Path, data: Path) -> None:
    (own := tmp_path / "own").joinpath("in").mkdir(parents=True)
    script = "echo more | tee -a in/input new; rm in/key; cat in/* new"
    launch = Launch(
        1, ["sh", "-c", script], {"PATH": os.defpath}, str(own), None, 0, "run/task.1",
        mounts=((str(own), str(own)),), read_only=((f"{data}/blobs", f"{own}/in"),),
    )  # fmt: skip

    async def story(ground: Ground) -> None:
        ground.client.send(launch)
        await ground.ended(1)
        assert ground.file(1, "out").read_text().split() == [
            "more",
            "blobs/input",
            "blobs/key",
            "more",
        ]
        ground.launch(2, "sh", "-c", f"ls {own}/in; touch {data}/blobs/key && cat {data}/blobs/*")
        await ground.ended(2)
        assert ground.file(2, "out").read_text().split() == ["blobs/input", "blobs/key"]

    play(story, tmp_path / "worker", "pid-namespace", slots=1)
