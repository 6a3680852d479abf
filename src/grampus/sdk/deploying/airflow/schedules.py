"""Turns the timetable of a DAG into a schedule."""

from __future__ import annotations

from msgspec.structs import replace

from grampus.domain.airflow.dates import local_text, schedule_of
from grampus.domain.airflow.facts import DagFacts
from grampus.domain.workflow import Schedule


def dag_schedule(dag: DagFacts) -> Schedule | None:
    """It begins paused, because Airflow is probably still running the DAG."""
    if dag.timetable is None:
        return Schedule(overlap="allow", paused=True, assets=dag.assets) if dag.assets else None
    plain = schedule_of(dag.timetable)
    return replace(
        plain,
        start=plain.start if dag.start is None else local_text(dag.start, plain.tz),
        end=None if dag.end is None else local_text(dag.end, plain.tz),
        missed="all" if dag.catchup else "latest",
        overlap="allow" if dag.catchup else "latest",
        paused=True,
        assets=dag.assets,
    )
