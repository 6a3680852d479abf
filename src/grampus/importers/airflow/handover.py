"""Takes a DAG's last run from a capture, if continuing after it repeats and skips nothing."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from fnmatch import fnmatchcase

from grampus.domain.scalars.duration import UNITS
from grampus.errors import Refused
from grampus.importers.airflow.capture import Capture
from grampus.sdk.checkout.file_rule import listed
from grampus.sdk.client import Client

_MAX_AGE = UNITS["h"]


def captured_last_run(
    client: Client, workflow: str, capture: Capture, now: int, say: Callable[[str], None]
) -> str | None:
    """Returns None if the DAG has had no scheduled run. Raises Refused."""
    step = client.workflow(workflow).definition["tasks"][0].get("airflow")
    if not step:
        raise Refused(f"{workflow} isn't an Airflow DAG: resume it without --capture")
    variables: dict[str, str | None] = {}
    for each in sorted(client.variables.list(), key=lambda each: len(each.workflows)):
        is_visible = each.kind == "variable" and fnmatchcase(workflow, each.workflows)
        if is_visible and each.name in capture.variables:
            variables[each.name] = None
            with suppress(Refused):
                variables[each.name] = client.variables.get(each.name, workflows=each.workflows)
    if hidden := [name for name, value in variables.items() if value is None]:
        text = "secret variables can't be compared with the capture"
        say(f"{text}. If Airflow's tasks set one of these, update it here: {listed(hidden)}")
    catches_up = client.schedule(workflow).schedule.get("missed") == "all"
    return last_run_of(step["dag"], capture, variables, now, catches_up)


def last_run_of(
    id: str, capture: Capture, variables: Mapping[str, str | None], now: int, catches_up: bool
) -> str | None:
    """`variables` are the cluster's, with None for the secret ones."""
    if (dag := capture.dags.get(id)) is None:
        raise Refused(f"the capture has no DAG {id}: if it is new, resume it without --capture")
    if not dag.is_paused:
        raise Refused(f"{id} was still active in Airflow: pause it there, and capture again")
    if now - capture.at > _MAX_AGE:
        raise Refused(f"the capture is over an hour old, so {id} may have run since: take it again")
    anyway = f"use --last-run {dag.last_run} instead" if dag.last_run else "leave out --capture"
    if dag.unfinished:
        raise Refused(
            f"{id} has unfinished runs in Airflow, which Grampus would skip: let them end there,"
            f" and capture again. To skip them, {anyway}"
        )
    if catches_up and dag.last_run is None:
        raise Refused(
            f"{id} has had no scheduled run in Airflow, which would catch up from its start_date:"
            f" {anyway}, and run the earlier dates with `grampus backfill start`"
        )
    # A DAG may keep its position in a variable, which Airflow has advanced since the import.
    if changed := [
        name
        for name, value in capture.variables.items()
        if name not in variables or variables[name] not in (None, value)
    ]:
        raise Refused(
            f"these variables have other values in Airflow: {listed(changed)}. Update those that"
            f" {id} needs with `grampus variable put`. To keep the values here, {anyway}"
        )
    return dag.last_run
