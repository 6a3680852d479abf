"""Measures how the processor time grows with ten times the work: loading a project, and
listing an experiment. With a commit, it also compares `grampus submit -- true` with that one.

    python -m benchmarks.growth [COMMIT]

The experiment is in tables with the columns and indexes of MLflow's that the list uses.
"""

from __future__ import annotations

import multiprocessing
import os
import resource
import sqlite3
import statistics
import subprocess
import sys
import tempfile
import time
import uuid
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from contextlib import closing
from functools import partial
from pathlib import Path

from benchmarks.deploy import write_project
from benchmarks.node import COMPILED, running
from benchmarks.node_cost import python_of
from benchmarks.workflows import spread
from grampus.experiments.page_marks import read_marks, start_marking
from grampus.experiments.views.listing import KeptPages, summarize
from grampus.sdk.deploying.reading import load_project, open_project

ROUNDS, SUBMITS = 5, 21
TABLES = """
CREATE TABLE runs (
    run_uuid TEXT PRIMARY KEY, experiment_id, status, lifecycle_stage, user_id, start_time
);
CREATE TABLE latest_metrics (key, value, is_nan, run_uuid TEXT, PRIMARY KEY (key, run_uuid));
CREATE INDEX by_run ON latest_metrics (run_uuid);
"""


def cpu_time(work: Callable[[], object]) -> float:
    began = time.process_time()
    work()
    return time.process_time() - began


def afresh(measure: Callable[[int, Path], float], size: int) -> float:
    """Measures in a fork, because the caches of an earlier round would favor the small size."""
    forking = multiprocessing.get_context("fork")
    with tempfile.TemporaryDirectory() as folder, ProcessPoolExecutor(1, forking) as fork:
        return fork.submit(measure, size, Path(folder)).result()


def load(workflows: int, folder: Path) -> float:
    for n in range(4 * workflows):
        (folder / f"sql/{n // 50}").mkdir(parents=True, exist_ok=True)
        (folder / f"sql/{n // 50}/{n}.sql").write_text(f"SELECT {n}")
    write_project(folder, workflows)
    return cpu_time(lambda: load_project(open_project(folder)))


def list_experiment(runs: int, folder: Path, is_first: bool = True) -> float:
    with closing(sqlite3.connect(folder / "copy.db")) as sql:
        sql.executescript("PRAGMA cache_size = -32768;" + TABLES)
        for n in range(runs):
            id = uuid.uuid4().hex
            sql.execute("INSERT INTO runs VALUES (?, 1, 'FINISHED', 'active', 'ann', ?)", (id, n))
            metrics = [(name, n / 7, id) for name in "abcdefghij"]
            sql.executemany("INSERT INTO latest_metrics VALUES (?, ?, 0, ?)", metrics)
        sql.commit()
        start_marking(sql)
        list((kept := KeptPages()).read(sql, read_marks(sql)))

        def change_and_list() -> None:
            sql.execute("UPDATE runs SET start_time = start_time + 1 WHERE rowid = ?", (runs // 2,))
            summarize((KeptPages() if is_first else kept).read(sql, read_marks(sql)), {1: "sweep"})

        return cpu_time(change_and_list)


def compare_submit(commit: str) -> None:
    with tempfile.TemporaryDirectory() as folder, running() as node:
        pythons = {commit: python_of(commit, Path(folder)), "this": sys.executable}
        (job := Path(folder, "job")).mkdir()
        env = {**os.environ, **COMPILED, "GRAMPUS_SERVER": node.url, "GRAMPUS_TOKEN": node.token}
        times: dict[str, list[float]] = {name: [] for name in pythons}
        for name in [*pythons] * SUBMITS:
            command = [pythons[name], "-m", "grampus.cli.main", "submit", "--", "true"]
            before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
            subprocess.run(command, env=env, cwd=job, capture_output=True, check=True)
            times[name].append(sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before)
    ratios = [new / old for old, new in zip(*times.values(), strict=True)]
    print(f"submit: {spread(times['this'])} s, which is {spread(ratios)} of {commit}")


def main() -> None:
    for unit, size, measure in (
        ("workflows", 80, load),
        ("runs, a server's first list", 5000, list_experiment),
        ("runs, after one has changed", 5000, partial(list_experiment, is_first=False)),
    ):
        with tempfile.TemporaryDirectory() as folder:
            measure(2, Path(folder))  # Imports what it needs.
        pairs = [(afresh(measure, size), afresh(measure, 10 * size)) for _ in range(ROUNDS)]
        took = statistics.median(small for small, _ in pairs)
        ratio = spread([large / small for small, large in pairs], 1)
        print(f"{size} {unit}: {took:.2f} s; ten times as many: {ratio} times as long")
    for commit in sys.argv[1:]:
        compare_submit(commit)


if __name__ == "__main__":
    main()
