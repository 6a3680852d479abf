"""Explanations why a run or a task waits, as values. `scheduler.core.waiting_reasons.explain`
creates them, and the API returns them.

Codes are stable, so that scripts can rely on them. Texts are for people and can change.
"""

from __future__ import annotations

from typing import Literal

from msgspec import Struct

from grampus.domain.user_action import UserAction

Code = Literal[
    # of a run
    "workflow-paused",  # the workflow is paused: its new runs stay queued
    "queue-limit",  # the maximum number of runs of the workflow is active
    "overlap",  # its schedule starts one run at a time
    "run-paused",  # a person paused the run
    "cancelling",  # it ends when its workers report that all attempts have ended
    "run-timeout",  # when the timeout of the run is reached; this is not a reason to wait
    "late",  # a deadline has passed; this is not a reason to wait
    "event",  # the published event that started it; this is not a reason to wait
    "run-finished",
    "deadlock",  # it waits for runs that wait for each other
    "retry-left",  # a sub-run was retried, and the run that started it needs a retry, too
    # of a task
    "upstream",  # upstream tasks have not succeeded yet
    "deciding",  # the leader decides whether it continues, for example by its condition
    "handler",  # the rule that lets it continue; this is not a reason to wait
    "cleanup",  # it is a cleanup task, and waits for all tasks after the one that it cleans up
    "retry-due",  # the delay before the next try has not passed
    "looking",  # its condition is not met yet: when it checks again, and when it gives up
    "approval",  # it waits for a person to approve or decline it
    "run-waits",  # the run has not started, or is paused: see the reasons of the run
    "no-worker",  # no worker is in its group, or none that can run it
    "worker-old",  # workers of its group have a release that does not know what the task uses
    "worker-troubled",  # workers of its group cannot start processes, e.g. with a full disk
    "worker-silent",  # workers of its group, or the one that runs it, are unreachable
    "worker-draining",  # workers of its group get no new attempts until a user ends the draining
    "other-worker",  # it leaves a worker unused on which it has failed, or tasks keep failing
    "too-big",  # no worker of its group has the slots, resources or labels that it needs
    "no-service",  # no worker that accepts tasks runs the Spark service that it uses
    "secrets-locked",  # no server has the key that decrypts its secrets
    "environment",  # its worker makes its environment, or waits for its input
    "pool-full",  # the places that it needs in a pool are in use
    "quota",  # the quota of its team limits its slots, GPUs or priority
    "no-free-slot",  # all slots of its group are taken, or too few are free
    "drivers-full",  # the workers of its group run as many dynamic workflows as they can
    "suspended",  # the workflow function has no process until a call or timer ends
    "keeps-process",  # why the workflow function can't be suspended; this is not a reason to wait
    "call",  # where the workflow function made the call; this is not a reason to wait
    "no-room",  # others have booked or reserved the memory, processors or GPUs that it needs
    "behind-others",  # other tasks come first in the queue of its group
    "unkillable",  # its processes did not end after KILL
    "storage",  # it has ended, and its result or files can't be stored yet
    "sub-run",  # the run of another workflow that it has started has not ended
    "given-ahead",  # it is assigned to a worker and waits there for a free slot
    "deciding",  # the leader decides whether it continues, or for which elements
    "elements",  # some elements of its list have not ended
    "starting",  # its start is being committed, or its worker is preparing it
    "ending",  # TERM was sent, and the time until KILL has not passed
    "not-answering",  # it runs, but does not answer on its port
    "running",
    "task-finished",
    # of the server
    "no-master",  # this server does not schedule now
    "stopping",  # this server is being stopped
]


class Reason(Struct, frozen=True, kw_only=True):
    """One reason why a run or a task waits."""

    code: Code
    text: str
    #: When the reason ends by itself, and since when it applies, in wall ms; None if that is not
    #: known.
    until: int | None = None
    since: int | None = None
    #: The tasks, workers, groups, runs or `run/task`s that the reason refers to, depending on the
    #: code. Limited in number.
    names: tuple[str, ...] = ()
    #: What a user can do about it. The text names no command for that.
    action: UserAction | None = None


class TaskExplanation(Struct, frozen=True, kw_only=True):
    """Why a task waits."""

    task: str
    state: str
    #: The first reason is the decisive one.
    reasons: tuple[Reason, ...]
    #: Bytes of output of the live attempt so far; None when that is not known.
    written: int | None = None


class Explanation(Struct, frozen=True, kw_only=True):
    """Why a run and its tasks wait."""

    run: str
    workflow: str
    state: str
    reasons: tuple[Reason, ...]
    tasks: tuple[TaskExplanation, ...]
    #: Number of unfinished tasks that are not in `tasks`.
    tasks_left: int
