"""Commands that change services and record the health of endpoints. The rules of
`ledger.runs.commands` apply.
"""

from __future__ import annotations

from grampus.ledger.commands import Command


class ApplyService(Command, frozen=True, tag="apply-service"):
    """Makes the definition the next version of the service, and starts an update to it. If the
    content is equal, no replica changes.

    Answer: the version, and True if it was created."""

    at: int
    name: str
    #: As in `ApplyWorkflow2`.
    needs: int
    packed: bytes
    #: Requested number of replicas; None keeps the current number, which is 1 for a new service.
    replicas: int | None
    by: str


class RestoreService(ApplyService, frozen=True, kw_only=True):
    """Applies a definition that has served before, without steps or a preflight. It is never in the
    log: the rollback of a deployment passes it to the handler of `ApplyService`."""

    #: The text for the history.
    change: str


class ScaleService(Command, frozen=True, tag="scale-service"):
    """Sets the requested number of replicas. Answer: the previous number."""

    at: int
    name: str
    replicas: int
    by: str


class FollowLoad(Command, frozen=True, tag="follow-load"):
    """Sets the number of replicas of a service that follows its load. Answer: that number."""

    at: int
    name: str
    replicas: int
    reason: str
    #: Leaving replicas that no gateway uses, as (run, since when it is leaving). They end.
    #: Only old logs have any: `RetireReplica` does that.
    unused: tuple[tuple[str, int], ...] = ()


class RetireReplica(Command, frozen=True, tag="retire-replica"):
    """Ends a replica that has finished its open requests, or has run out of time. Answer: "done",
    or "stale" if it has ended or is needed again."""

    at: int
    name: str
    run: str
    #: Since when it gets no new requests.
    since: int


class ReportErrors(Command, frozen=True, tag="report-errors"):
    """Records that the callers of a service get errors, or no longer do. Answer: "done"."""

    at: int
    name: str
    #: The live version that the leader has watched.
    live: int
    #: Such as `12 of 60 requests failed`, or "".
    errors: str


class RepeatSteps(Command, frozen=True, tag="repeat-steps"):
    """Returns a version on probation to its first step, beside its predecessor. Answer: "done"."""

    at: int
    name: str
    version: int
    reason: str


class EndProbation(Command, frozen=True, tag="end-probation"):
    """Accepts a version that has had enough requests, or rolls it back. Answer: "done"."""

    at: int
    name: str
    version: int
    has_passed: bool
    #: The outcomes of its requests.
    reason: str


class RestartService(Command, frozen=True, tag="restart-service"):
    """Replaces all replicas as an update does, or starts them again if the service was stopped.
    Answer: "restarted"."""

    at: int
    name: str
    by: str


class RollBackService(Command, frozen=True, tag="roll-back-service"):
    """Applies the content of an earlier version. During an unfinished update this is the live
    version, otherwise the version before the newest. See `rollback.py`.
    Answers like ApplyService."""

    at: int
    name: str
    by: str


class StopService(Command, frozen=True, tag="stop-service"):
    """Ends all replicas until the service is restarted or applied again. Answer: "stopped"."""

    at: int
    name: str
    by: str


class DeleteService(Command, frozen=True, tag="delete-service"):
    """Ends all replicas and deletes the service. Answer: "deleted"."""

    at: int
    name: str
    by: str


class RenewServiceToken(Command, frozen=True, tag="renew-service-token"):
    """Replaces the token that programs need to use the service. Answer: the number of the new
    token."""

    at: int
    name: str
    by: str


class ControlUpdate(Command, frozen=True, tag="control-update"):
    """Continues, pauses, resumes or ends an update in steps. Answer: the number of its step, or 0
    if it was rejected."""

    at: int
    name: str
    #: Identifies the update: version, number of the step and its beginning, as in `UpdateView`. The
    #: leader sets these fields, so that a late command changes no other update. (0, 0, 0) stands
    #: for the current one.
    version: int
    step: int
    since: int
    #: `continue` with the next step, `pause`, `resume`, `finish` with the last step, or `reject`.
    #: Also `retry`, for what was rejected or rolled back, and
    #: `admit` or `ADMIT_UNTRIED`, with which the leader ends a preflight, and the OVERRIDABLE ones.
    action: str
    #: The reason, such as the outcomes of the requests in this step. For `reject`, users read it.
    reason: str
    by: str


class MarkEmbeddings(Command, frozen=True, tag="mark-embeddings"):
    """Records whether a service's model computes embeddings, which only its manifest can tell.
    Answer: "done", or "stale" if another version is live."""

    at: int
    name: str
    version: int
    embeds: bool


class RecordFindings(Command, frozen=True, tag="record-findings"):
    """Adds what the leader has found out about a revision to its history, and its model's score to
    that version's metrics. Answer: "done", or "stale" if the service has moved on."""

    at: int
    name: str
    version: int
    #: When the preflight began; None for the live revision.
    since: int | None
    text: str
    metrics: tuple[tuple[str, float], ...]
    #: The score in words. Unlike `text`, it is for everybody who can see the model.
    score: str = ""


class SpreadReplicas(Command, frozen=True, tag="spread-replicas"):
    """Replaces a replica of each service that has several replicas on one worker, while another
    worker is available again and has none. Answer: the number of these services."""

    at: int


class ReportHealth(Command, frozen=True, tag="health"):
    """Records whether the attempt `n` of a worker session answers. Answer: "done" or "stale"."""

    at: int
    session: int
    n: int
    #: As in `protocol.EndpointHealth`.
    change: int
    ready: bool
    port: int
    #: As in `protocol.Health`.
    relay: str
    reason: str
