"""Bodies of the routes for workers and for the health of the server."""

from __future__ import annotations

from typing import Literal

from pydantic import Field

from grampus.api.schemas.base import Answer, RunIdText, Time
from grampus.api.schemas.room import QueuedAnswer, ResourcesAnswer
from grampus.domain.run import AttemptState


class WorkerAnswer(Answer):
    session: int
    name: str
    group: str
    slots: int
    busy: int = Field(description="Number of slots that are in use.")
    state: Literal["LIVE", "ENDED"]
    since: Time
    connected: bool = Field(description="True if the worker is connected to the leader.")
    silent_since: Time | None = Field(
        description="When the worker stopped responding; null if it is reachable. Its attempts are"
        " UNREACHABLE, and their tasks start elsewhere when their leases end."
    )
    draining: bool = Field(
        description="True if the worker gets no new attempts until it is undrained."
    )
    endpoints: int = Field(
        description="Number of replicas of services and of interpreters that it runs. They use no"
        " slots."
    )
    cpu: int | None = Field(description="CPU use of the machine in percent; null if unknown.")
    memory: int | None = Field(description="Free memory in bytes; null if unknown.")
    containment: str | None = Field(
        description="How the worker keeps the processes of an attempt together: `pid-namespace`,"
        " `cgroup` or `subreaper`; null if it is not connected."
    )
    isolation: str | None = Field(
        description="How well it can isolate teams: `full`, `files` or `none`; null if unknown."
    )
    isolation_gap: str = Field(description="What that level lacks, and the remedy.")
    isolation_on: bool | None = Field(
        description="Whether the cluster uses that level. Only in the list of workers."
    )
    connection: str | None = Field(
        default=None,
        description="How it reaches the leader: `direct`, or a text such as `through server b`;"
        " null if unknown.",
    )
    trouble: str = Field(description="Why the worker cannot start attempts now; empty if it can.")
    stuck: int = Field(
        description="Number of attempts that cannot be killed and therefore keep their slots."
    )
    resources: ResourcesAnswer | None = Field(
        description="Its GPUs, labels and reservations. Only in the list of workers; null if the"
        " worker has ended, or if the leader does not respond."
    )


class WorkerList(Answer):
    items: list[WorkerAnswer]
    queue: list[QueuedAnswer] = Field(
        description="The first tasks and endpoints that wait for resources, in their order."
    )
    waiting: int = Field(description="Number of all that wait for resources.")


class LiveAttemptAnswer(Answer):
    run: RunIdText
    workflow: str
    task: str
    attempt: int
    state: AttemptState
    started: Time


class WorkerAttemptsAnswer(Answer):
    """What one worker runs."""

    worker: str
    session: int
    count: int = Field(description="Number of its attempts that have not ended.")
    attempts: list[LiveAttemptAnswer] = Field(description="The oldest 20 of them.")


class LiveAttemptList(Answer):
    """Workers without attempts are absent."""

    items: list[WorkerAttemptsAnswer]


class Health(Answer):
    status: Literal["ok"]


class Readiness(Answer):
    status: Literal["ok"]
    alarms: list[str] = Field(
        description="Problems that a person has to solve, while the server continues to work.",
        examples=[[]],
    )


class DemandAnswer(Answer):
    group: str
    workers: int = Field(description="Workers that the running and waiting work needs.")
    slots: int = Field(description="Busy slots, plus those of the waiting tasks that fit.")
    unfit: int = Field(
        description="Waiting tasks and replicas that another such worker could not run."
    )
