"""Finds out whether Airflow's settings change the dates of a DAG that is already deployed."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Any

from grampus.domain.airflow.dates import TIMETABLE
from grampus.domain.airflow.facts import DagFacts, Finding
from grampus.sdk.deploying.airflow.config import CATCHUP, CRON_INTERVALS, DELTA_INTERVALS, TIME_ZONE

CHANGED_DATES = "changed_dates"


def changed_dates(
    dag: DagFacts, env: Mapping[str, str], explicit: Collection[str], deployed: Mapping[str, Any]
) -> Finding | None:
    """`env` has the new settings, of which airflow.yaml sets those in `explicit`. `deployed` is the
    definition of the DAG's workflow on the cluster."""
    before = next((task.get("env", {}) for task in deployed["tasks"] if task.get("airflow")), None)
    if before is None:
        return None
    changes = [
        f"{name.rpartition('__')[2].lower()} {text}"
        for name, text in _differences(dag, deployed)
        if name not in explicit and env.get(name) != before.get(name)
    ]
    if not changes:
        return None
    text = f"Airflow's settings change the dates of its future runs: {'; '.join(changes)}"
    return Finding(text, dag.line, difference=CHANGED_DATES)


def _differences(dag: DagFacts, deployed: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Yields what changes, each with the setting that can have caused it."""
    schedule, new = deployed.get("schedule"), dag.timetable
    if not isinstance(schedule, dict) or new is None:
        return
    if (zone := schedule.get("tz", "UTC")) != new.tz:
        yield TIME_ZONE, f"moves its schedule from {zone} to {new.tz}"
    params = {each["name"]: each.get("default") for each in deployed.get("params", ())}
    had_intervals = params.get(TIMETABLE, {}).get("interval", 0) != 0
    if had_intervals != (new.interval != 0):
        date = "the time of the run" if had_intervals else "the start of the previous interval"
        yield CRON_INTERVALS if new.cron else DELTA_INTERVALS, f"makes its logical date {date}"
    if (schedule.get("missed") == "all") != dag.catchup:
        yield CATCHUP, f"makes it {'run' if dag.catchup else 'skip'} the dates that it misses"
