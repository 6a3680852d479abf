"""A team's attempt learns of an outside lock at a path where the team has its own file."""

import asyncio
import fcntl
from unittest.mock import Mock

import pytest

from grampus.worker.staging import area
from grampus.worker.staging.staged_attempt import StagedAttempt
from grampus.worker.teams import outside_locks
from tests.waiting_async import until


@pytest.mark.parametrize("name", ["load.lock", "etl/locks/load"])
def test_a_lock_that_is_only_held_in_the_middle_of_the_attempt(tmp_path, monkeypatch, name):
    own, machine = tmp_path / "own", tmp_path / "tmp"
    for top in (own, machine):
        (top / name).parent.mkdir(parents=True)
        (top / name).touch()
    monkeypatch.setattr(outside_locks, "_TEMPORARY", (str(machine),))
    monkeypatch.setattr(area, "LOCK_INTERVAL_S", 0.001)
    team = Mock()
    team.around.view.walls.replacing = [(str(own), str(machine))]
    areas = area.Areas(lambda _: team, lambda: "mounts", Mock(), tmp_path)

    async def run():
        ended, running = (StagedAttempt(n, None, f"r/t.{n}", True) for n in (1, 2))
        for staged in (ended, running):
            areas.add(staged, "etl_*")
        areas.remove(ended)
        await asyncio.sleep(0.01)
        assert not running.team_warnings
        with (machine / name).open() as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            await until(lambda: running.team_warnings)
        assert f"lock on {machine / name}." in running.team_warnings.pop()
        assert not ended.team_warnings

    asyncio.run(run())


def test_all_names_within_the_limit_count_except_those_that_are_shared(tmp_path, monkeypatch):
    own, machine = tmp_path / "own", tmp_path / "tmp"
    for top in (own, machine):
        (top / "etl").mkdir(parents=True)
        for name in ("etl/load", "shared", outside_locks.CLAIM_FILE):
            (top / name).touch()
    monkeypatch.setattr(outside_locks, "_TEMPORARY", (str(machine),))
    monkeypatch.setattr(outside_locks, "_MAX_NAMES", 4)
    view = Mock(on_disk=lambda path: path if path.endswith("/shared") else None)
    view.walls.replacing = [(str(own), str(machine))]
    assert set(outside_locks._find_namesakes(view)) == {f"{machine}/etl", f"{machine}/etl/load"}
