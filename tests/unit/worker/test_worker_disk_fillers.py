"""A worker finds the attempt that fills its disk, and names the largest folders."""

import asyncio
import os
from unittest.mock import AsyncMock

import pytest

from grampus.clock import SystemClock
from grampus.worker.disk import fillers
from grampus.worker.disk.fillers import FillerWatch, Writer, find_filler
from grampus.worker.disk.largest import describe_largest
from grampus.worker.disk.usage import Usage
from grampus.worker.teams.folders import TeamFolders

KIB = 1024


@pytest.mark.parametrize(
    ("now", "before", "found"),
    [
        ({1: Usage(9000, 0), 2: Usage(400, 400)}, {}, 2),
        ({1: Usage(9000, 9000), 2: Usage(400, 400)}, {1: Usage(8999, 0), 2: Usage(300, 0)}, 2),
        ({1: Usage(9000, 10), 2: Usage(319, 319)}, {}, None),
        ({1: Usage(9000, 9000)}, {1: Usage(8990, 0)}, None),
    ],
)
def test_it_is_the_one_that_grows_and_has_enough_to_matter(now, before, found):
    assert find_filler(now, before, reserve=640) == found


@pytest.mark.parametrize(
    ("free", "freed", "stops"), [(100, 0, []), (50, 0, []), (49, 1, []), (49, 0, [2])]
)
def test_an_attempt_is_stopped_once_and_only_if_cleaning_up_is_not_enough(
    tmp_path, monkeypatch, free, freed, stops
):
    writers, stopped, clean_up = [], [], AsyncMock()
    for n, size in ((1, 60), (2, 80)):
        (folder := tmp_path / f"{n}/inner").mkdir(parents=True)
        (folder / "file").write_bytes(os.urandom(size * KIB))
        writers.append(Writer(n, 0, [str(folder.parent)]))
    monkeypatch.setattr(
        fillers,
        "free_and_reserve",
        lambda _: ((free + freed * clean_up.await_count) * KIB, 100 * KIB),
    )
    places = [str(tmp_path)] * 2
    watch = FillerWatch(
        places, lambda: writers, clean_up, lambda n, _: stopped.append(n), SystemClock().now
    )
    for _ in range(2):
        asyncio.run(watch.check())
    assert stopped == stops


def test_slow_growth_adds_up_while_the_disk_is_low(tmp_path, monkeypatch):
    size, stopped = 9000, []
    monkeypatch.setattr(fillers, "measure", lambda *_: Usage(size, size))
    monkeypatch.setattr(fillers, "free_and_reserve", lambda _: (9320 - size, 640))
    writers, now = [Writer(1, 0, [])], SystemClock().now
    watch = FillerWatch(
        [str(tmp_path)], lambda: writers, AsyncMock(), lambda *_: stopped.append(size), now
    )
    while size < 9020:
        asyncio.run(watch.check())
        size += 4
    assert stopped == [9012]


def test_the_largest_folders_are_named_with_their_teams(tmp_path):
    (team := TeamFolders(tmp_path, "etl_*")).create()
    (tmp_path / "checkpoints").mkdir()
    (team.tmp / "left").write_bytes(os.urandom(900 * KIB))
    (tmp_path / "checkpoints/last").write_bytes(os.urandom(500 * KIB))
    text = describe_largest(tmp_path, str(tmp_path))
    assert text.startswith(f"{team.tmp} (team etl_*, 0.9 MiB)")
    assert f", {tmp_path}/checkpoints (0.5 MiB)" in text
