"""What a team's walls open and close, and what the worker concludes from them."""

import os
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from grampus.tasks.cache.stamps import ABSENT
from grampus.tasks.failure import TaskFailure
from grampus.worker.cache.file_contents import NotCacheable
from grampus.worker.cache.records import Observed
from grampus.worker.cache.team_paths import on_disk
from grampus.worker.process.isolation.walls import LANDLOCK, MOUNTS
from grampus.worker.process.shared_memory import free_shared_memory
from grampus.worker.teams import gaps, paths, reach, surroundings
from grampus.worker.teams.folders import TeamFolders, list_teams
from grampus.worker.teams.levels import find_level


@pytest.fixture
def team(tmp_path):
    return TeamFolders(tmp_path / "data", "etl_*")


@pytest.fixture
def open_view(tmp_path, monkeypatch, team):
    for name in ("home/.cache/a/b", "home/.aws", "hr", "etl", "data"):
        (tmp_path / name).mkdir(parents=True)
    monkeypatch.setenv("HOME", f"{tmp_path}/home")
    guards = []
    monkeypatch.setattr(surroundings, "guard_team_folders", lambda: guards.append(True))
    granted = (f"hr_*={tmp_path}/hr", f"etl_*={tmp_path}/etl", "*=~/.aws:ro", "*=~/.cache/a/b")

    def open_view(method=MOUNTS):
        made = surroundings.Surroundings(surroundings.Variables({}, {}, {}), team, method, None, [])
        assert guards
        made.refresh(paths.NodePaths((f"{tmp_path}/data",), (*granted, "*=~/missing")))
        return made.view

    yield open_view
    free_shared_memory(f"{tmp_path}/data")


def test_a_teams_folder_is_private_and_is_repaired(tmp_path, team):
    team.create()
    team.own.chmod(0o500)
    team.repair()
    assert {each.stat().st_mode & 0o777 for each in (team.top, team.own)} == {0o700}
    assert list_teams(tmp_path / "data") == ["etl_*"]


def test_installers_get_the_teams_paths_but_not_its_tasks_files(tmp_path, team, open_view):
    writable = paths.walls_for_installers(open_view().walls, team, []).writable
    assert f"{tmp_path}/etl" in writable
    assert not {str(team.own), str(team.home), f"{tmp_path}/home/.aws"} & set(writable)


def test_without_mounts_links_put_granted_paths_into_the_home(team, open_view):
    open_view(LANDLOCK)
    assert sorted(os.listdir(team.home)) == [".aws", ".cache"]
    assert (team.home / ".cache/a/b").is_symlink()


def test_the_root_folder_is_no_home(monkeypatch):
    monkeypatch.setenv("HOME", "/")
    assert "/" not in paths.account_homes()


@pytest.mark.parametrize("is_safe", [True, False])
def test_the_folder_in_which_the_worker_started_is_no_installation(tmp_path, monkeypatch, is_safe):
    python = vars(sys) | {"path": [str(tmp_path)], "flags": SimpleNamespace(safe_path=is_safe)}
    monkeypatch.setattr(paths, "sys", SimpleNamespace(**python))
    assert (str(tmp_path) in paths._installation([])) == is_safe


def test_an_option_can_name_only_open_paths(tmp_path, open_view):
    view = open_view()
    view.require_open(f"{tmp_path}/etl/new", "mounts")
    for name in ("hr", "home/.ssh"):
        with pytest.raises(TaskFailure, match="team_paths"):
            view.require_open(f"{tmp_path}/{name}", "mounts")


def test_the_cache_records_the_teams_files_and_nothing_closed(tmp_path, team, open_view):
    view, closed, found = open_view(), f"{tmp_path}/hr/m", ("file", "1")
    observed = Observed(paths={f"{tmp_path}/home/m": found, closed: (ABSENT, "")})
    assert on_disk(observed, view).paths == {f"{team.home}/m": found}
    for observed in (Observed(paths={closed: found}), Observed(listings={closed: []})):
        with pytest.raises(NotCacheable, match="closed to its team"):
            on_disk(observed, view)


def test_a_real_path_stays_the_teams_on_another_disk(tmp_path, team, open_view):
    (tmp_path / "disk").mkdir()
    team.top.parent.symlink_to(tmp_path / "disk")
    open_view()
    assert reach.real_path(f"{team.own}/m") == f"{team.own}/m"


def test_a_granted_folder_with_programs_is_a_gap(monkeypatch):
    monkeypatch.setenv("PATH", "/x/tools")
    monkeypatch.setattr(gaps, "_can_change", lambda folder: str(folder) == "/x/tools")
    node = paths.NodePaths(("/x",), ("hr_*=/x/tools",))
    assert "tasks can change /x/tools" in gaps.find_gap(node, Path("/x/worker"))


def test_the_level_none_names_its_fix():
    assert "user namespaces" in find_level("", "no", is_root=False, abi=0, gap=None).gap
