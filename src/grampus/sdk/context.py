"""Tells a running task which attempt of which run it is."""

from __future__ import annotations

import datetime
import functools
import json
import os
import sys
from collections.abc import Mapping
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

from grampus.domain.flow.elements import PARAM_INPUT
from grampus.errors import UsageError
from grampus.tasks.cache.hints import watch_fields
from grampus.tasks.masking.cell_secrets import (
    CellConnection,
    CellConnections,
    CellSecrets,
    is_in_cell,
    read_offered,
)
from grampus.tasks.secret_values import held

_NO_START = datetime.datetime.min
#: The name under which a read of each field is reported.
_REPORTED = {"tick": "tick", "tick_end": "tick", "tick_start": "tick_start", "params": "params"}


@dataclass(frozen=True)
class Context:
    """The current task attempt, as returned by `context()`.

    `run`: the run's ID.
    `workflow`, `version`: the workflow's name and version.
    `task`: the task's name.
    `attempt`: the attempt number, starting at 1.
    `fencing_token`: a number that increases with every attempt in the cluster. Pass it to systems
        that need to reject writes from an older attempt.
    `tick`: the time that the run was scheduled for, or when you started it by hand, in the
        schedule's time zone.
    `tick_start`: the previous tick, like `tick.start` in templates, or `tick` if there is none.
    `tick_end`: like `tick.end`. It is `tick`, except with `per`, where the window is the period.
    `params`: the run's params, as JSON values.
    `secrets`: the values of the task's declared secrets, by name.
    `connections`: in a notebook, its connections by name, each with `url`, `header`, `user`,
        `password`, `host`, `port` and `database`.
    `gpus`: the UUIDs of the GPUs reserved for the task. Frameworks number them from 0.
    `rank`, `nodes`: in a task with `nodes`, this member's index from 0, and the number of members.
    """

    run: str
    workflow: str
    version: int
    task: str
    attempt: int
    fencing_token: int
    tick: datetime.datetime
    params: dict[str, Any]
    #: Left out of the `repr`, because a program may print its context.
    secrets: Mapping[str, str] = field(default_factory=dict, repr=False)
    tick_start: datetime.datetime = _NO_START
    connections: Mapping[str, CellConnection] = field(
        default_factory=lambda: CellConnections({}), repr=False
    )
    gpus: tuple[str, ...] = ()
    rank: int = 0
    nodes: int = 1
    tick_end: datetime.datetime = _NO_START

    @property
    def checkpoints(self) -> Path:
        """The folder that all attempts and members of a task with `checkpoints` share."""
        if folder := os.environ.get("GRAMPUS_CHECKPOINTS"):
            return Path(folder)
        raise UsageError(
            "this task has no folder for checkpoints: declare it with @task(checkpoints=True), or"
            " in YAML with `checkpoints: true`"
        )

    def __post_init__(self) -> None:
        fields = vars(self)
        for name in ("tick_start", "tick_end"):
            if fields[name] is _NO_START:
                fields[name] = fields["tick"]

    if not TYPE_CHECKING:  # Type checkers would accept any attribute.

        def __getattribute__(self, name: str) -> Any:
            """Tells the cluster that the task uses its tick or its params, which no definition
            shows. Printing the context isn't a use."""
            if name in _REPORTED and sys._getframe(1).f_code.co_name != "__repr__":
                if LOCAL.get() is None:
                    _report_read(os.environ.get("GRAMPUS_METRICS", ""), _REPORTED[name])
            return object.__getattribute__(self, name)


@functools.lru_cache(maxsize=3)
def _report_read(stream: str, name: str) -> None:
    """Each attempt has its own stream, so the cache leaves it one line for each name."""
    from grampus.domain.tracking.metric_lines import PARAMS_FIELD, TICK_FIELD
    from grampus.tasks.reports.run_warnings import append_warning

    with suppress(OSError):
        append_warning(stream, name, PARAMS_FIELD if name == "params" else TICK_FIELD)


watch_fields(Context)


class Secrets(dict[str, str]):
    """The secrets of a task by name. An error says how to declare one that is missing."""

    def __missing__(self, name: str) -> str:
        raise UsageError(
            f'this task has no secret {name!r}: declare it with @task(secrets=["{name}"]), or in '
            f"YAML with `secrets: [{name}]`; shell tasks and child processes get secrets by `env`"
        )

    def __repr__(self) -> str:
        return f"Secrets({', '.join(self)})"


#: The attempt that `WorkflowFunction.local` runs in this process.
LOCAL: ContextVar[Context | None] = ContextVar("grampus_local", default=None)


def context() -> Context:
    """Returns information about the current task attempt and its run.

        now = context()
        print(f"attempt {now.attempt} of {now.task}, planned for {now.tick:%Y-%m-%d}")

    Raises UsageError outside a task.
    """
    local = LOCAL.get()
    if local is not None:
        return local
    env = os.environ
    if "GRAMPUS_RUN" not in env:
        raise UsageError("grampus.context() works only within a running task")
    offered = read_offered()
    try:
        spec: dict[str, Any] = {}
        if path := env.get("GRAMPUS_SPEC"):
            spec = json.loads(Path(path).read_bytes())
        # Programs that a shell task starts have no spec.
        tz = env.get("GRAMPUS_TICK_TZ") or str(spec.get("tz", "UTC"))
        start = env.get("GRAMPUS_TICK_START") or env["GRAMPUS_TICK"]
        return Context(
            run=env["GRAMPUS_RUN"],
            workflow=env["GRAMPUS_WORKFLOW"],
            version=int(spec.get("version", 0)),
            task=env["GRAMPUS_TASK"],
            attempt=int(env["GRAMPUS_ATTEMPT"]),
            fencing_token=int(env["GRAMPUS_FENCING_TOKEN"]),
            tick=at_tick(int(env["GRAMPUS_TICK"]), tz),
            tick_start=at_tick(int(start), tz),
            tick_end=at_tick(int(env.get("GRAMPUS_TICK_END") or env["GRAMPUS_TICK"]), tz),
            params=_read_params(spec),
            secrets=CellSecrets(offered) if is_in_cell() else Secrets(held().secrets()),
            connections=CellConnections(offered),
            gpus=tuple(filter(None, env.get("GRAMPUS_GPUS", "").split(","))),
            rank=int(env.get("GRAMPUS_RANK", 0)),
            nodes=int(env.get("GRAMPUS_NODES", 1)),
        )
    except (KeyError, ValueError, OSError) as error:
        raise UsageError(f"the environment of this task is damaged: {error!r}") from error


def _read_params(spec: Mapping[str, Any]) -> dict[str, Any]:
    """The large params of an event are among the attempt's inputs."""
    params = dict(spec.get("params", {}))
    for name, given in spec.get("inputs", {}).items():
        param = name.removesuffix(PARAM_INPUT)
        if param != name and given["encoding"] == "json" and given.get("path"):
            from grampus.domain.large_params import read_placeholder

            if read_placeholder(params.get(param)):
                params[param] = json.loads(Path(given["path"]).read_bytes())
    return params


def at_tick(ms: int, tz: str) -> datetime.datetime:
    """Returns `ms`, milliseconds since 1970-01-01 UTC, as a time in the zone `tz`."""
    import zoneinfo

    return datetime.datetime.fromtimestamp(ms / 1000, zoneinfo.ZoneInfo(tz))
