"""Failures that isolation causes name their fix, and others stay as they are."""

import pytest

from grampus.worker.process.isolation.walls import Walls
from grampus.worker.teams.folders import TeamFolders
from grampus.worker.teams.refusals import with_fix
from grampus.worker.teams.view import TeamView


@pytest.mark.parametrize("has_mounts", [True, False])
@pytest.mark.parametrize(
    ("error", "with_mounts", "with_landlock"),
    [
        ("cat: HOME/.aws/config: No such file", "has its own", "has its own home"),
        ("there is a mistake in HOME/mine.", "", ""),
        ("cat: 'TOP/hr/my data': Permission denied", "my data is closed", "my data is closed"),
        ("cat: TOP/link/m: No such file", "hr/m is closed", "hr/m is closed"),
        ("cat: TOP/loop: Too many levels of symbolic links", "", ""),
        ("can't read TOP/a\0b", "", ""),
        ("sh: 1: tool: not found", "hr/tool is closed", "hr/tool is closed"),
        ("cannot start 'tool': Permission denied", "hr/tool is closed", "hr/tool is closed"),
        ("sh: 1: typo: not found", "", ""),
        ("cannot create TOP/new: Permission denied", "", "subfolders"),
        ("cannot open directory 'TOP': Permission denied", "", "subfolders"),
        ("cannot create TOP/open/new: Permission denied", "", ""),
        ("cannot create TOP/shared/new: Permission denied", "read-only", "read-only"),
        ("cat: TOP/shared/new: No such file", "", ""),
        ("/bin/sh: 1: cannot create out/new: Read-only file system", "team_paths", ""),
        ("sh: 1: cannot create ./new: Read-only file system", "team_paths", ""),
        ("sh: 1: cannot create ./new: Permission denied", "", "team_paths"),
        ("HdfsError: Permission denied: user=bob", "", ""),
        ("failed: HdfsError: Permission denied: user=bob", "", ""),
        ("OSError: [Errno 30] Read-only file system: 'new'", "team_paths", ""),
        ("touch: cannot touch 'new': Permission denied", "", "team_paths"),
        ("PermissionError: [Errno 13] Permission denied: '../m'", "", "team_paths"),
        ("PermissionError: [Errno 13] Permission denied: 'TOP/open/m'", "", ""),
        ("git@example.org: Permission denied (publickey).", "", ""),
        ("ERROR: permission denied for table sales", "", ""),
        ("sh: 1: ./not_executable.sh: Permission denied", "", ""),
        ("Invalid cross-device link: 'HOME/mine' -> 'x'", "shutil.move", ""),
        ("Bad owner or permissions on /etc/ssh/ssh_config.d/a.conf", "-F none", ""),
        ('sudo: The "no new privileges" flag is set', "can't use sudo", "can't use sudo"),
    ],
)
def test_fixes(tmp_path, monkeypatch, has_mounts, error, with_mounts, with_landlock):
    (team := TeamFolders(tmp_path / "worker", "etl_*")).create()
    (team.home / "mine").touch()
    (hr := tmp_path / "hr").mkdir()
    (hr / "tool").touch(0o755)
    (tmp_path / "link").symlink_to("hr")
    (tmp_path / "loop").symlink_to("loop")
    monkeypatch.setenv("PATH", str(hr))
    own, account = str(team.home), f"{tmp_path}/home"
    view = TeamView(team, has_mounts=has_mounts)
    walls = Walls("", (str(hr), account), (f"{tmp_path}/shared",), (own,), ((own, account),))
    view.update(walls, ())
    error = error.replace("HOME", account if has_mounts else own).replace("TOP", str(tmp_path))
    added = with_fix(error, view).removeprefix(error)
    expected = with_mounts if has_mounts else with_landlock
    assert expected in added if expected else not added
