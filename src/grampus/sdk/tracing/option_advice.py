"""Words the error for a call with unknown options."""

from __future__ import annotations

from collections.abc import Sequence

from grampus.sdk.tracing.foreign_names import our_name

#: The options that `TaskFunction.options` has, but `@task` doesn't.
CALL_OPTIONS = ("after", "batch", "cleanup", "max_failed", "max_parallel", "when")


def describe_unknown(function: str, unknown: Sequence[str], known: Sequence[str]) -> str:
    """Names each unknown option with what to write instead, and then the allowed ones."""
    faults = [f"no option `{option}`{_advice(function, option, known)}" for option in unknown]
    text = f"{function}() has {'; '.join(faults)}. Allowed: {', '.join(known)}"
    if function == "task":
        text += f". For one call, TASK.options() also takes {', '.join(CALL_OPTIONS)}"
    return text


def _advice(function: str, option: str, known: Sequence[str]) -> str:
    if function == "workflow":
        if option == "data_rules":
            return ": leave it out"
        if option == "catchup":
            return ": write schedule=cron(..., missed=...)"
        if option in ("tz", "timezone"):
            return ": write schedule=cron(..., tz=...)"
        if option in ("reads", "writes"):
            return ": only tasks have datasets, so move it to @task"
    if function == "task" and option in CALL_OPTIONS:
        return f": write TASK.options({option}=...) where you call it"
    if option in ("connections", "secrets") and "env" in known:
        source = "connections.NAME.url" if option == "connections" else "secrets.NAME"
        return f': write env={{"NAME": "{{{{ {source} }}}}"}}'
    return our_name(option, known)
