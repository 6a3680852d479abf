"""Results of queries about services and endpoints. Times are wall ms."""

from __future__ import annotations

from msgspec import Struct

from grampus.domain.service import ReplicaState
from grampus.domain.workflow import Recording, Scaling, StepwiseUpdate


class ReplicaView(Struct, frozen=True):
    """One replica of a service. Lists contain the newest replica first."""

    run: str
    version: int
    state: ReplicaState
    #: Name of its worker; "" while it waits for one.
    worker: str
    #: Number of its newest attempt; 0 before the first one.
    attempt: int
    created: int
    #: Since when it is in its state.
    since: int
    #: Why it is not READY, or which problem it has although it is READY, or "".
    reason: str = ""
    #: Since when it does not answer: the time of the first of its successive crashes. None while it
    #: answers, and while it is being ended.
    down_since: int | None = None
    #: Its model, such as `delay@3`, or "".
    model: str = ""


class UpdateView(Struct, frozen=True):
    """An update in steps."""

    #: Number of the current step, from 1 on, and the percentage of requests in each step.
    step: int
    steps: tuple[int, ...]
    #: When the step began.
    since: int
    #: True if the next step begins only after a user has resumed the update.
    paused: bool

    @property
    def share(self) -> int:
        """The percentage of requests that the next version gets now."""
        return self.steps[self.step - 1]


class UpdateInStep(Struct, frozen=True):
    """The values from which the leader decides how an update in steps continues."""

    service: str
    version: int
    live: int
    #: As in `UpdateView`.
    step: int
    since: int
    paused: bool
    rules: StepwiseUpdate
    #: Since when the next version has answered in this step; None while it does not answer.
    began: int | None
    #: Whether refused requests and empty outputs count against the next version.
    compares_answers: bool = False
    #: True if the gateway may ask the live version about what the next one refuses.
    has_second_opinions: bool = False
    #: True if the version has come back to this step from its probation, and then whether the live
    #: version has yet to answer again.
    is_repeated: bool = False
    awaits_live: bool = False


class Probation(Struct, frozen=True):
    """A version that hasn't had enough requests yet."""

    service: str
    version: int
    previous: int
    rules: StepwiseUpdate
    #: False while it is still in its steps.
    is_live: bool = True
    #: False also while another version is about to replace it.
    may_roll_back: bool = True
    #: True if the service scales to zero, so that some requests wait for a start.
    sleeps: bool = False
    compares_answers: bool = False
    #: True if it can return to its first step for second opinions, once it is live.
    may_repeat_steps: bool = False
    #: True if its refusals have been neither compared again nor reported.
    may_warn: bool = False
    #: True if it has no steps. Then its probation ends with its standby (`standbys.py`).
    is_untried: bool = False
    has_standby: bool = False
    #: True if it can't pass until it has been compared with its present or future standby.
    is_compared: bool = False


class WatchedService(Struct, frozen=True):
    """A service that should answer requests."""

    name: str
    live: int
    #: What was last reported about the errors that its callers get, or "".
    errors: str = ""
    checks_answers: bool = False
    #: The version that shares the requests with the live one, or 0.
    following: int = 0


class RetiringReplica(Struct, frozen=True):
    """A replica that gets no new requests, and ends after its open ones."""

    service: str
    run: str
    since: int
    deadline: int
    #: True if its service follows its load and has scaled down.
    is_surplus: bool = False
    #: True if it still gets the requests that its successor fails on.
    is_standby: bool = False


class RolledBackView(Struct, frozen=True):
    """The rollback that made the newest version of a service."""

    #: Such as `churn@2 → churn@1`.
    change: str
    at: int
    author: str


class RollbackPlanView(Struct, frozen=True):
    """What a rollback of a service would do."""

    #: Such as `churn@2 → churn@1`; "" if it would be refused.
    change: str = ""
    #: The alias that would go back with it, such as `churn@prod`, or "".
    alias: str = ""
    #: Why it would be refused, or "".
    problem: str = ""


class ServiceView(Struct, frozen=True):
    name: str
    #: `version` is the target of the newest update. `live` is the version whose replicas answer; 0
    #: if none has answered yet.
    version: int
    live: int
    #: Requested number of replicas. It stays the same while the service is stopped.
    replicas: int
    stopped: bool
    #: Number of replicas that answer: those that are READY, and those on draining workers.
    ready: int
    #: How many attempts of its current replicas have ended and were followed by another one.
    restarts: int
    #: `updating` is true until enough replicas of `version` answer. `failing` is true while they
    #: crash and none answers.
    updating: bool
    failing: bool
    #: A note for users: `version 4: 1 of 2 ready`, `stopped`, or why an update does not continue.
    note: str
    applied_at: int
    #: See `auth.endpoints.service_token`.
    token_number: int
    #: Names of workers with its replicas, in the order of `members`.
    workers: tuple[str, ...]
    members: tuple[ReplicaView, ...] = ()
    #: None without an update in steps.
    update: UpdateView | None = None
    #: Why `version` was rejected, so that `live` continues to answer; or "".
    rejected: str = ""
    #: The models of `version` and `live`, such as `delay@3`; "" without a model.
    model: str = ""
    live_model: str = ""
    #: The alias that `version` follows, such as `delay@prod`, or "".
    alias: str = ""
    #: Why batch jobs do not get the version of that alias, if this service is the cause, or "".
    alias_rejected: str = ""
    #: The actions of `ControlUpdate` that lead out of a rejection or rollback now.
    actions: tuple[str, ...] = ()
    rolled_back: RolledBackView | None = None
    #: If it follows its load: its bounds, and why it has this many replicas. Otherwise "".
    scaling: str = ""
    #: If its callers get errors: how many of their recent requests have failed. Otherwise "".
    errors: str = ""
    #: If `live` is on probation: the version to which the service would return. Otherwise 0.
    probation: int = 0
    has_port: bool = True


class ScaledService(Struct, frozen=True):
    """A service that follows its load and isn't stopped."""

    name: str
    rules: Scaling
    replicas: int
    reason: str = ""
    #: True while it is updated or crashes. It keeps a replica then.
    stays_awake: bool = False
    token_number: int = 0
    #: How long a request waits for a replica, in ms.
    ready_within: int = 0
    #: True if all of its replicas crash repeatedly.
    cannot_start: bool = False
    #: What it serves, such as `delay@3`, or "".
    model_text: str = ""


#: The replicas that a service wants: a fixed number, or None if it is stopped.
Wanted = int | ScaledService | None


class ServiceLine(Struct, frozen=True):
    """One line of the story of a service."""

    revision: int
    at: int
    #: Id of the replica; "" for a line about the whole service.
    run: str
    text: str


class EndpointView(Struct, frozen=True):
    """The address of an attempt that answers requests, and everything else that a gateway needs.
    Attempts that do not answer or are being ended have no EndpointView."""

    run: str
    #: Name of the workflow: that of the service, or a workflow of Grampus itself.
    workflow: str
    #: For a replica, the newest version with the content of its run.
    version: int
    #: The name in requests: for a replica the id of its run, for an interpreter the id of its
    #: kernel.
    name: str
    worker: str
    session: int
    n: int
    port: int
    relay: str
    #: Fencing token.
    token: int
    #: See `auth.endpoints.service_token`.
    token_number: int = 0
    strip_path: bool = False
    repeat: bool = False
    #: True if the leader does not reach its worker, so that gateways try other replicas first. The
    #: endpoint may still answer.
    unreachable: bool = False
    #: During an update in steps, for replicas of the next version: the percentage of requests that
    #: all of them get together. 100 in the last step, while old replicas still answer; 0 for a
    #: rejected version that replaces missing live replicas. None for replicas that share the
    #: remaining requests.
    share: int | None = None
    #: Version of the model that it serves; 0 if it serves none.
    model: int = 0
    #: The user to whom an interpreter or an opened port belongs.
    owner: str = ""
    #: For an opened port: the pattern on which its owner must be an author; "" for an admin.
    scope: str = ""
    #: How many requests it may get at once, as the user has set it; 0 if they haven't.
    concurrency: int = 0
    #: True if a program of the user serves the model.
    has_own_program: bool = False
    #: True if it gets only the requests that name its revision, or its version of the model.
    is_held: bool = False
    #: True if the live version gets the requests that this next one doesn't handle.
    compares_answers: bool = False
    #: The setting of its service, and its model for the records, such as `delay@3`.
    record: Recording | None = None
    model_text: str = ""
    #: True if a preflight may replay its requests.
    is_replayed: bool = False
    #: True if it gets only the requests that the replicas with a `share` fail on.
    is_standby: bool = False

    @property
    def is_model_server(self) -> bool:
        """True if Grampus's own model server answers. It announces its concurrency, and answers
        liveness requests while it computes."""
        return self.model > 0 and not self.has_own_program


class ModelUserView(Struct, frozen=True):
    """A service that answers requests with a model."""

    model: str
    service: str
    #: Version of the model in the newest version of the service.
    version: int
    #: The alias that it follows, or None.
    alias: str | None
    #: Version of the model that its live version serves; None if that has none, or it is stopped.
    serving: int | None = None
