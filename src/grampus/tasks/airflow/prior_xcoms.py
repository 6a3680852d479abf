"""Finds the runs that `xcom_pull(include_prior_dates=True)` reads on Airflow 3."""

from __future__ import annotations

import re
from collections.abc import Iterator
from datetime import datetime
from importlib.metadata import version

from grampus.tasks.airflow.other_runs import DagRun, Runs
from grampus.tasks.failure import TaskFailure

MAX_RUNS = 2000


def prior_runs(runs: Runs, dag: str, run_id: str, *, latest_first: bool) -> Iterator[DagRun]:
    """Yields the runs of a DAG up to the date of `run_id`. Raises TaskFailure after MAX_RUNS.

    A single value comes from the latest logical date, and PostgreSQL puts runs without one first.
    Airflow doesn't sort lists by date, so they usually have the order in which they were pushed."""
    last = runs.with_id(dag, run_id)
    if last is None and run_id == runs.own.dates.run_id and _finds_run_in_any_dag():
        last = runs.own
    if last is None:
        return
    by_id = {run.dates.run_id: run for run in reversed(runs.matching(dag, None, None))}
    if dag == runs.own.dag:
        by_id[runs.own.dates.run_id] = runs.own
    found = [run for run in by_id.values() if _date_of(run) <= _date_of(last)]
    if latest_first:
        found.sort(key=lambda run: (run.dates.logical_date is None, _date_of(run)), reverse=True)
    else:
        found.sort(key=lambda run: run.number)
    yield from found[:MAX_RUNS]
    if len(found) > MAX_RUNS:
        raise TaskFailure(
            f"include_prior_dates would read more than {MAX_RUNS:,} runs of {dag}. To get only the"
            " latest value, pass map_indexes=-1, or keep it in a variable"
        )


def _date_of(run: DagRun) -> datetime:
    return run.dates.logical_date or run.dates.run_after


def _finds_run_in_any_dag() -> bool:
    return tuple(map(int, re.findall(r"\d+", version("apache-airflow-core")))) < (3, 2, 2)
