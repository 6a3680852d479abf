"""Walls around a real process: with each version of Landlock, and when the machine changes."""

import json
import os
import subprocess
import sys

import msgspec
import pytest

from grampus.system.landlock import abi_version
from grampus.system.mount_table import MountPoint
from grampus.worker.process.isolation import landlock
from grampus.worker.process.isolation.walls import Walls
from grampus.worker.process.warden_messages import Launch, Started
from grampus.worker.teams import gaps, paths
from grampus.worker.teams.folders import TeamFolders
from grampus.worker.teams.levels import find_level
from tests.support.processes.node import until
from tests.support.processes.warden_ground import play

PROBE = """
import contextlib, json, os, socket, sys
from grampus.worker.process.isolation.landlock import Walls, restrict

top = os.getcwd()
(server := socket.socket(socket.AF_UNIX)).bind("other/socket")
server.listen()
restrict(Walls("", (top,), (f"{top}/given",), (f"{top}/own",)), int(sys.argv[1]))
actions = {
    "own": lambda: os.renames("own/m", "own/new/m"),
    "given": lambda: open("given/m"),
    "change given": lambda: open("given/m", "a"),
    "read": lambda: open("other/m"),
    "list": lambda: os.listdir("other"),
    "overwrite": lambda: open("other/m", "w"),
    "link": lambda: os.link("other/m", "own/linked"),
    "delete": lambda: os.unlink("other/m"),
    "truncate": lambda: os.truncate("other/m", 0),
    "signal": lambda: os.kill(os.getppid(), 0),
    "sockets": lambda: socket.socket(socket.AF_UNIX).connect("other/socket"),
}
done = []
for name, action in actions.items():
    with contextlib.suppress(OSError):
        action()
        done.append(name)
print(json.dumps(done))
"""


@pytest.mark.parametrize("abi", [2, 4, 6, 9])
def test_each_landlock_allows_exactly_what_its_level_admits(tmp_path, abi):
    if abi_version() < abi:
        pytest.skip("this kernel's Landlock is older")
    for name in ("own", "given", "other"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "m").touch()
    printed = subprocess.check_output([sys.executable, "-c", PROBE, str(abi)], cwd=tmp_path)
    gap = find_level("landlock", "", is_root=False, abi=abi, gap="").gap
    admitted = [each for each in ("truncate", "signal", "sockets") if each in gap]
    assert json.loads(printed) == ["own", "given", *admitted]


def test_the_first_landlock_is_refused():
    with pytest.raises(OSError, match="older than Linux"):
        landlock.restrict(Walls("", (), (), ()), 1)


def test_granted_paths_appear_in_the_teams_home(tmp_path):
    (folders := TeamFolders(tmp_path / "worker", "etl_*")).create()
    for name in ("home/file", "home/folder/m", "disk/m", "home/private"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(f"{name} ")
    (tmp_path / "home/linked").symlink_to(tmp_path / "disk")
    (folders.home / "folder").write_text("in the way")
    home = f"{tmp_path}/home"
    granted = tuple(f"{home}/{name}" for name in ("file", "folder", "linked"))
    own = (str(folders.own), str(folders.home))
    walls = Walls(str(folders.slots), (home,), granted, own, ((str(folders.home), home),))
    argv = ["sh", "-c", "cat file folder/m linked/m private folder.moved-* > seen"]
    launch = Launch(1, argv, {"PATH": os.defpath}, home, None, 0, "r/t.1", walls=walls)

    async def story(ground):
        ground.client.send(launch)
        await ground.ended(1)

    play(story, tmp_path / "worker", "pid-namespace", slots=1)
    assert (folders.home / "seen").read_text() == "home/file home/folder/m disk/m in the way"


def test_what_a_running_attempt_still_sees(tmp_path):
    (folders := TeamFolders(tmp_path / "worker", "etl_*")).create()
    for name in ("closed/granted", "replaced", "moved"):
        (tmp_path / name).mkdir(parents=True)
    closed = tuple(f"{tmp_path}/{name}" for name in ("closed", "replaced", "moved", "late"))
    walls = Walls(str(folders.slots), closed, (f"{tmp_path}/closed/granted",), (str(folders.own),))
    argv = ["sh", "-c", "touch up; sleep 600"]
    launch = Launch(1, argv, {"PATH": os.defpath}, str(folders.own), None, 0, "r/t.1", walls=walls)

    async def story(ground):
        ground.client.send(launch)
        shim = (await ground.wait(Started, 1)).shim
        until((folders.own / "up").exists)
        assert gaps.find_uncovered(walls, shim) == ""
        (tmp_path / "replaced").rmdir()
        (tmp_path / "moved").rename(tmp_path / "aside")
        for name in ("replaced", "moved", "late", "closed/granted", "closed/new"):
            (folder := tmp_path / name).mkdir(exist_ok=True)
            newer = msgspec.structs.replace(walls, closed=(closed[0], str(folder)), read_only=())
            is_seen = os.access(f"/proc/{shim}/root{folder}", os.F_OK)
            assert is_seen == (name != "closed/new")
            assert gaps.find_uncovered(newer, shim) == str(folder) * is_seen
        ground.end(1)
        await ground.ended(1)

    play(story, tmp_path / "worker", "pid-namespace", slots=1)


@pytest.mark.parametrize(
    ("closed", "team_paths", "bucket", "said"),
    [
        (["keys"], [], "", ""),
        (["missing"], [], "", ""),
        (["keys/key"], [], "", "key once it is replaced"),
        (["keys/key"], ["nobody=keys"], "", "key once it is replaced"),
        (["keys", "keys/key"], [], "", ""),
        (["keys", "keys/key"], ["hr_*=keys/hr"], "", ""),
        ([], ["hr_*=keys/key"], "", "key once it is replaced"),
        ([], ["*=keys/key", "*=missing"], "", ""),
        ([], ["hr_*=missing"], "", "missing once it exists"),
        ([], ["hr_*=keys", "hr_pay_*=keys/pay"], "", "pay once it exists"),
        ([], [], "missing", "missing once it exists"),
    ],
)
def test_paths_that_no_mount_keeps_closed(tmp_path, monkeypatch, closed, team_paths, bucket, said):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(gaps, "_can_change", lambda _: False)
    monkeypatch.setattr(paths, "_TEMPORARY", ())
    monkeypatch.setattr(paths, "SHARED_MEMORY", "/missing")
    monkeypatch.setattr(paths, "account_homes", list)
    (tmp_path / "keys").mkdir()
    (tmp_path / "keys/key").touch()
    node = paths.NodePaths(
        tuple(map(os.path.abspath, closed)),
        tuple(team_paths),
        bucket=bucket and os.path.abspath(bucket),
    )
    gap = gaps.find_gap(node, tmp_path / "worker")
    assert said in gap if said else gap == ""


def test_a_new_warden_deletes_old_temporary_files(tmp_path):
    (folders := TeamFolders(tmp_path / "worker", "etl_*")).create()
    (folders.tmp / "old").touch()
    # No file can be given an old time of change, so this warden has no patience.
    (python := tmp_path / "python").write_text(
        f"#!{sys.executable}\n"
        "import sys\n"
        "from grampus.worker.warden import main, old_temporary_files\n"
        "old_temporary_files.MAX_AGE_S = 0\n"
        "del sys.argv[: sys.argv.index('grampus.worker.warden')]\n"
        "sys.exit(main.main())\n"
    )
    python.chmod(0o755)

    async def story(ground):
        assert os.listdir(folders.tmp) == []

    play(story, tmp_path, "subreaper", slots=1, python=str(python))


@pytest.mark.parametrize(
    ("entry", "is_gap"),
    [("/x:ro", True), ("/x/auto", False), ("/x/auto/disk:ro", False), ("/direct:ro", False)],
)
def test_an_automounter_below_a_read_only_path_is_a_gap(tmp_path, monkeypatch, entry, is_gap):
    kinds = (("/x/auto", "autofs"), ("/direct", "autofs"), ("/direct", "nfs"))
    mounts = [MountPoint("", "/", point, "", kind) for point, kind in kinds]
    monkeypatch.setattr(gaps, "list_mounts", lambda: mounts)
    monkeypatch.setattr(gaps, "_can_change", lambda _: False)
    gap = gaps.find_gap(paths.NodePaths((), (f"*={entry}",)), tmp_path)
    assert ("automounted at /x/auto" in gap) == is_gap
