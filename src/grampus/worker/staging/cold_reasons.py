"""Explains why a Python task can't use a fork server that has imported its module."""

from __future__ import annotations

from grampus.domain.workflow import Python
from grampus.tasks.launch import Plan, Process


def explain_cold_launch(plan: Plan, process: Process, has_cache: bool) -> str:
    """Returns `Launch.cold_reason` for a launch without a warm module. `has_cache` is needed
    because a plan's task never has `cache`."""
    task = plan.task
    if not isinstance(task.action, Python) or process.is_shared:
        return ""
    if process.warm is not None and task.airflow is not None:
        return ""
    if process.warm is not None:
        return "first run of this version here, or it writes to its folder"
    reasons = (
        (task.image, "it runs in an image"),
        (task.python, "it sets `python`"),
        (task.mlflow, "it sets `mlflow`"),
        (has_cache, "it sets `cache`"),
        (task.dynamic == "driver", "it drives a dynamic workflow"),
        (plan.is_booked, "it sets `resources`, `stall` or a similar option"),
        (plan.templated_env, "its `env` has a template"),
        (task.connections, "it uses `connections`"),
        (any(name.startswith("GRAMPUS_") for name in plan.plain_env), "its `env` sets GRAMPUS_*"),
    )
    return next(
        (text for applies, text in reasons if applies), "warm starts are not available for it"
    )
