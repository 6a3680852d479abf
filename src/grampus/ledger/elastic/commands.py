"""Commands about workers that come and go."""

from __future__ import annotations

from grampus.ledger.commands import Command


class SetLeaving(Command, frozen=True, tag="set-leaving"):
    """Starts or ends a drain that the worker has asked for. It never ends an admin's drain.
    Answer: True if the state changed."""

    at: int
    session: int
    leaving: bool


class ForgetWorker(Command, frozen=True, tag="forget-worker"):
    """Forgets an ephemeral worker that has vanished, and its key. Answer: "forgotten"."""

    at: int
    name: str
    #: Log index of its last registration; 0 if it has no live session.
    registered: int


class DeleteSessions(Command, frozen=True, tag="delete-sessions"):
    """Deletes those of the sessions that are forgotten and have no attempts. Answer: "deleted"."""

    at: int
    sessions: tuple[int, ...]


class SetWorkerSize(Command, frozen=True, tag="set-worker-size"):
    """Records what a new worker of the group will offer. Answer: "set"."""

    at: int
    group: str
    #: A `WorkerSize` as JSON.
    size: bytes
