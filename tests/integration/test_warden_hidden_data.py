"""Cold attempts, warm attempts and endpoints don't see the paths that their node hides."""

from __future__ import annotations

import json
import os
from pathlib import Path

import pytest
from warden_ground import Ground, play
from warm_house import House, tell

from grampus.worker.process.hidden_data import PATHS_FILE


@pytest.fixture
def data(tmp_path: Path) -> Path:
    (tmp_path / "worker").mkdir()
    folder = tmp_path / "node"
    (folder / "blobs").mkdir(parents=True)
    for name in ("token", "ca.pem", "blobs/input", "blobs/key"):
        (folder / name).write_text(f"{name}\n")
    return folder


def hide(ground: Ground, data: Path) -> None:
    paths = {"hidden": [data, data / "blobs/key"], "kept": [data / "blobs", data / "ca.pem"]}
    (ground.folder.parent / PATHS_FILE).write_text(json.dumps(paths, default=str))


@pytest.mark.parametrize("slots", [1, 0], ids=["task", "endpoint"])
def test_an_attempt_sees_only_what_is_kept(tmp_path: Path, data: Path, slots: int) -> None:
    script = f"cd {data}/blobs; cat ../token ../ca.pem key input; touch ../new && echo wrote"

    async def story(ground: Ground) -> None:
        async def look(n: int) -> list[str]:
            ground.launch(n, "sh", "-c", script, slots=slots)
            await ground.ended(n)
            return ground.file(n, "out").read_text().split()

        assert await look(1) == ["token", "ca.pem", "blobs/key", "blobs/input", "wrote"]
        hide(ground, data)
        assert await look(2) == ["ca.pem", "blobs/input"]
        (data / "new").write_text("renewed")
        (data / "new").replace(data / "token")
        assert await look(3) == ["ca.pem", "blobs/input"]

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
        hide(house.ground, data)
        assert (await house.run("look"))[1] == [False, False]
        await house.warm_up()
        n = house.start("look")
        assert await house.is_warm(n)
        await house.ground.ended(n)
        assert house.result(n) == [False, False]
        if os.geteuid() != 0:
            assert (await house.run("unmount"))[1] == -1

    tell(tmp_path / "worker", source, story)
