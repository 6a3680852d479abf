"""One row for each field of `Task`. The other lists of task options are derived from this table."""

from __future__ import annotations

from typing import Literal, NamedTuple

from grampus.domain.workflow import Shell, Task


class Option(NamedTuple):
    """What Grampus has to know about a field of `Task`."""

    #: The apply version that introduced it. A definition that sets it needs that version.
    since: int
    #: Workers get it. The others are rules for the start, which only ledger and leader use.
    sent: bool
    #: "yes": a service can set it. "flow": it delays or repeats a task, which a service refuses.
    service: Literal["yes", "no", "flow"]
    #: It has an effect on a `workflow` task, which has no attempt on a worker.
    sub_run: bool
    #: It can be set for all tasks of a file, in `defaults`.
    shared: bool
    #: It is a time in ms, which files write as `5m`.
    duration: bool
    #: What `local()` does. "applies": as on a cluster. "warns": ignores it, and says so. "checks":
    #: applies it as far as a shared process allows, and warns if that made a difference.
    #: "cluster": nothing, because it only decides where and when a task runs, or what is stored.
    local: Literal["applies", "checks", "warns", "cluster"]


# Error messages list options in this order.
TASK_OPTIONS = {
    #                     since sent   service sub_run shared duration local
    "name":         Option(1,   True,  "no",   True,   False, False,  "applies"),
    "action":       Option(1,   True,  "no",   True,   False, False,  "applies"),
    "after":        Option(1,   True,  "no",   True,   False, False,  "applies"),
    "either":       Option(5,   False, "no",   True,   False, False,  "applies"),
    "failed":       Option(5,   False, "no",   True,   False, False,  "applies"),
    "ended":        Option(5,   False, "no",   True,   False, False,  "applies"),
    "retry":        Option(1,   True,  "no",   False,  True,  False,  "applies"),
    "timeout":      Option(1,   True,  "no",   True,   True,  True,   "checks"),
    "poll":         Option(5,   True,  "no",   False,  False, True,   "applies"),
    "lease":        Option(1,   True,  "no",   False,  True,  True,   "cluster"),
    "group":        Option(1,   True,  "yes",  False,  True,  False,  "cluster"),
    "slots":        Option(1,   True,  "no",   False,  True,  False,  "cluster"),
    "priority":     Option(1,   True,  "yes",  False,  True,  False,  "cluster"),
    "env":          Option(1,   True,  "yes",  False,  True,  False,  "checks"),
    "cwd":          Option(1,   True,  "yes",  False,  True,  False,  "checks"),
    "max_lost":     Option(1,   True,  "no",   False,  True,  False,  "cluster"),
    "python":       Option(1,   True,  "no",   False,  True,  False,  "warns"),
    "grace":        Option(1,   True,  "yes",  False,  True,  True,   "cluster"),
    "reuse":        Option(8,   True,  "no",   False,  True,  False,  "cluster"),
    "endpoint":     Option(3,   True,  "no",   False,  False, False,  "warns"),
    "resources":    Option(3,   True,  "yes",  False,  True,  False,  "cluster"),
    "labels":       Option(8,   True,  "yes",  False,  True,  False,  "cluster"),
    "nodes":        Option(8,   True,  "no",   False,  False, False,  "applies"),
    "engine":       Option(13,  True,  "no",   False,  False, False,  "applies"),
    "checkpoints":  Option(8,   True,  "no",   False,  False, False,  "applies"),
    "preemptible":  Option(8,   True,  "no",   False,  True,  False,  "cluster"),
    "stall":        Option(8,   True,  "no",   False,  False, True,   "cluster"),
    "image":        Option(8,   True,  "yes",  False,  True,  False,  "warns"),
    "mounts":       Option(8,   True,  "yes",  False,  True,  False,  "warns"),
    "files":        Option(8,   True,  "no",   False,  False, False,  "applies"),
    "scratch":      Option(15,  True,  "no",   False,  True,  False,  "cluster"),
    "mlflow":       Option(8,   True,  "no",   False,  False, False,  "applies"),
    "cache":        Option(9,   True,  "no",   False,  False, True,   "cluster"),
    "keep":         Option(9,   False, "no",   True,   True,  True,   "cluster"),
    "spark":        Option(3,   True,  "no",   False,  True,  False,  "warns"),
    "requires":     Option(4,   True,  "yes",  False,  False, False,  "checks"),
    "secrets":      Option(4,   True,  "yes",  False,  False, False,  "applies"),
    "connections":  Option(8,   True,  "no",   False,  False, False,  "applies"),
    "when":         Option(5,   False, "flow", True,   False, False,  "applies"),
    "optional":     Option(5,   False, "flow", True,   False, False,  "applies"),
    "cleanup":      Option(5,   False, "no",   True,   False, False,  "applies"),
    "map":          Option(5,   False, "flow", True,   False, False,  "applies"),
    "max_parallel": Option(5,   False, "flow", True,   False, False,  "cluster"),
    "max_failed":   Option(5,   False, "flow", True,   False, False,  "applies"),
    "batch":        Option(13,  True,  "no",   False,  False, False,  "cluster"),
    "pool":         Option(5,   False, "flow", False,  True,  False,  "cluster"),
    "pools":        Option(8,   False, "flow", False,  True,  False,  "cluster"),
    "dynamic":      Option(9,   True,  "no",   True,   False, False,  "applies"),
    "airflow":      Option(9,   True,  "no",   False,  False, False,  "warns"),
    "model":        Option(10,  True,  "no",   False,  False, False,  "warns"),
    "task_group":   Option(10,  False, "no",   True,   False, False,  "cluster"),
    "reads":        Option(11,  True,  "no",   False,  True,  False,  "applies"),
    "writes":       Option(11,  True,  "no",   False,  True,  False,  "checks"),
    "description":  Option(1,   True,  "no",   True,   False, False,  "cluster"),
}  # fmt: skip

#: A task without any option.
PLAIN_TASK = Task("", Shell(""))


def is_set(task: Task, option: str) -> bool:
    """Returns True if `option` of `task` differs from its default."""
    return bool(getattr(task, option) != getattr(PLAIN_TASK, option))
