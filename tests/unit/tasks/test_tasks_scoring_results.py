"""The folder of the results of `score` tasks, when several tasks use it or a run goes on later."""

from __future__ import annotations

import os
from pathlib import Path

from grampus.clock import SystemClock
from grampus.tasks.scoring.results import FOLDER, OLD_S, Results

RUN = "aaaaaaaaaaaa"


def opened(folder: Path, task: str = "score-1") -> Results:
    return Results(str(folder), RUN, task, SystemClock().now())


def test_a_run_that_goes_on_after_days_can_write_results(tmp_path: Path) -> None:
    opened(tmp_path)
    own = tmp_path / FOLDER / "runs" / RUN
    before = own.stat().st_mtime - 2 * OLD_S
    os.utime(own, (before, before))
    results = opened(tmp_path)
    with results.writing("a.csv", "k" * 64, "/data/a.csv") as writing:
        Path(writing.path).write_text("x\n1\n")
    assert results.find("a.csv", "k" * 64, str) is not None


def test_a_task_may_end_while_another_one_still_divides_a_file(tmp_path: Path) -> None:
    """All pieces were done before, so the first task has nothing to do and deletes the claims."""
    first, second = opened(tmp_path), opened(tmp_path, "score-2")

    def divide() -> list[int]:
        first.finish()
        return [1, 2]

    assert second.remember("extents", divide, list[int]) == [1, 2]
