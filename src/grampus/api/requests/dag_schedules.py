"""Resumes the schedule of an Airflow DAG, and says what it will run."""

from __future__ import annotations

import asyncio

from grampus.api.backend import Backend
from grampus.api.problems import unwrap_answer
from grampus.api.requests.author import author_name
from grampus.domain.airflow.continuity import Ticks
from grampus.domain.airflow.resuming import (
    Outlook,
    describe_handover,
    latest_run,
    next_run_after,
    outlook,
    read_last_run,
)
from grampus.domain.schedules.schedule import is_planned
from grampus.ledger.airflow.commands import TakeOverSchedule
from grampus.ledger.runs.commands import PauseSchedule
from grampus.ledger.runs.dag_rows import NEVER_RESUMED
from grampus.ledger.runs.views import ScheduleView


async def resume_dag(backend: Backend, view: ScheduleView, last_run: str | None) -> Outlook:
    """`last_run` is the logical date of Airflow's last run. Without it, the first resume assumes
    that Airflow has left nothing undone. Raises InvalidInput and Refused."""
    assert view.dag is not None
    name, now = view.workflow, backend.clock.now()
    if not is_planned(view.schedule):
        unwrap_answer(await backend.propose(PauseSchedule(now, name, False, author_name())))
        return Outlook(0, "" if last_run is None else "it has no ticks, so it needs no last run")
    ticks = Ticks.of(view.schedule, view.params, view.dag.airflow)
    command: PauseSchedule | TakeOverSchedule
    if last_run is None and view.paused_by != NEVER_RESUMED:
        last = view.dag.last
        first = view.next_tick if view.since is None else ticks.first_after(view.since, last)
        command = PauseSchedule(now, name, paused=False, by=author_name())
    else:
        last = latest_run(ticks, now) if last_run is None else read_last_run(ticks, last_run, now)
        first = next_run_after(ticks, last, now)
        tick, params = last or (None, b"")
        is_given = last_run is not None
        command = TakeOverSchedule(now, name, view.version, tick, params, first, is_given)
    due, text = await asyncio.to_thread(outlook, ticks, first, last, now)
    answer = unwrap_answer(await backend.propose(command))
    if answer == "known":
        return Outlook(0, "")
    if isinstance(command, TakeOverSchedule) and last is not None and last_run is None:
        advice = f"grampus schedule resume {name} --last-run LOGICAL_DATE"
        text += f". {describe_handover(last)}. If it stopped earlier, say so now: {advice}"
    if view.workflow_paused:
        text += f". But first resume the workflow too: grampus workflow resume {name}"
    return Outlook(due, text)
