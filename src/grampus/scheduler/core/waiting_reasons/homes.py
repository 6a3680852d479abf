"""Explains why a task waits for the home of its Airflow project."""

from __future__ import annotations

from grampus.ledger.runs.reason_codes import Reason
from grampus.scheduler.core.inputs import HomeFound


def waits_for_home(home: HomeFound, group: str) -> Reason:
    if not home.disk:
        text = (
            f"Airflow's home needs a worker of group {group} that isn't ephemeral, or that has"
            " --checkpoint-dir on a shared disk. Start one, or deploy with `home: private`"
        )
    elif home.is_local:
        text = (
            f"Airflow's home is on {home.worker}, which takes no tasks of group {group} now. Start"
            " or undrain it. If it's gone for good, continue with an empty home: grampus worker"
            f" remove {home.worker}"
        )
    else:
        text = (
            f"Airflow's home is in the --checkpoint-dir that {home.worker} had, and no available"
            f" worker of group {group} shares it. If it's gone for good, write {home.disk} into"
            " grampus-*/.id in the new directory, and restart its workers"
        )
    return Reason(code="no-worker", text=text, names=(group,))
