"""Bodies of the routes for services."""

from __future__ import annotations

from typing import Any, Literal

from pydantic import Field

from grampus.api.schemas.base import Answer, Request, RunIdText, Time
from grampus.api.schemas.workflows.workflows import ProjectFileRequest
from grampus.domain.service import ReplicaState
from grampus.domain.validation.service import MAX_REPLICAS


class ServiceRequest(ProjectFileRequest):
    """Makes a definition the next version of its service, and updates its replicas to it."""

    definition: dict[str, Any] = Field(
        description="The service in the form that `grampus service show -o json` prints: a workflow"
        " with `service` and one task `main`, which has an `endpoint`.",
        examples=[
            {
                "name": "pages",
                "service": {},
                "tasks": [
                    {
                        "name": "main",
                        "action": {
                            "type": "shell",
                            "command": "python3 -m http.server $PORT -b 127.0.0.1",
                        },
                        "endpoint": {},
                        "slots": 0,
                        "lease": -1,
                    }
                ],
            }
        ],
    )
    replicas: int | None = Field(
        default=None,
        ge=0,
        le=MAX_REPLICAS,
        description="Number of replicas. Default: the present one, and 1 for a new service.",
    )


class ScaleRequest(Request):
    replicas: int = Field(ge=0, le=MAX_REPLICAS, description="Number of replicas.")


class UpdateRequest(Request):
    action: Literal["pause", "resume", "finish", "reject", "retry"] = Field(
        description="`pause` keeps the present step, `resume` continues, `finish` gives the new"
        " version all requests or ends its probation, `reject` returns to the live one. `retry`"
        " applies what was rejected or rolled back."
    )
    reason: str = Field(default="", max_length=500, description="For the story of the service.")


class ServiceApplied(Answer):
    name: str = Field(examples=["dashboard"])
    version: int = Field(examples=[1])
    created: bool = Field(
        description="False if the newest version already had this definition. Then no replica"
        " is replaced."
    )
    note: str = Field("", description="Remarks for the user, one on each line; usually empty.")


class ReplicaAnswer(Answer):
    """One process of a service."""

    run: RunIdText = Field(description="The run whose only task is this process. It has the logs.")
    version: int
    state: ReplicaState
    worker: str = Field(description="Name of its worker; empty while it waits for one.")
    attempt: int = Field(description="Number of its newest attempt; 0 before the first one.")
    created: Time
    since: Time = Field(description="Since when it has its state.")
    reason: str = Field(description="Why it is not READY, or what is wrong although it is.")
    down_since: Time | None = Field(
        description="Since when it is missing. A replica that crashes again and again is missing"
        " since its first crash. Null while it is ready or stopping."
    )
    model: str = Field(description="The model that it serves, or empty.", examples=["delay@3"])


class UpdateAnswer(Answer):
    """An update in steps: `version` gets more and more of the requests."""

    step: int = Field(description="Number of the present step, from 1.")
    steps: list[int] = Field(
        description="Percentage of requests in each step.", examples=[[5, 100]]
    )
    share: int = Field(description="Percentage of requests that `version` gets now.")
    since: Time = Field(description="When the step began.")
    paused: bool = Field(description="True while no next step follows by itself.")


class VersionTrafficAnswer(Answer):
    """Requests to the replicas of one version."""

    version: int = Field(description="0 for the requests that have reached no replica.")
    requests: int = Field(description="Requests that got a response or were lost.")
    refused: int = Field(description="Of these, the 4xx responses.")
    failed: int = Field(description="Of these, the 5xx responses and lost requests.")
    repeated: int = Field(description="Requests that were sent again elsewhere.")
    waiting: int = Field(description="Requests that are still waiting for a response.")
    p50_ms: float | None = Field(
        description="Median (p50) time from a request's arrival to its last byte, accurate to 20%."
        " Null if there were no responses."
    )
    p99_ms: float | None = Field(description="The p99 latency, measured in the same way.")
    p95_ms: float | None = Field(description="The p95 latency, measured in the same way.")
    model: str = Field(description="The model of `version`, or empty.", examples=["delay@3"])


class TrafficPointAnswer(Answer):
    """Requests to all versions in one interval."""

    at: Time = Field(description="When the interval began.")
    seconds: float = Field(description="Its length. The first and the last one can be shorter.")
    requests: int
    refused: int = Field(description="Of these, the 4xx responses.")
    failed: int = Field(description="Of these, the 5xx responses and lost requests.")
    p50_ms: float | None
    p95_ms: float | None


class TrafficHistoryAnswer(Answer):
    """Requests over time."""

    interval: int = Field(description="Length of an interval in seconds.")
    since: Time = Field(description="When the leader began to count. It knows nothing earlier.")
    points: list[TrafficPointAnswer] = Field(description="Oldest first, without gaps.")


class ServiceTrafficAnswer(Answer):
    """How requests to a service went, at all gateways together."""

    seconds: int = Field(description="Time that `versions` is about.", examples=[300])
    versions: list[VersionTrafficAnswer]
    total: VersionTrafficAnswer = Field(description="The sum of `versions`; its `version` is 0.")
    step: list[VersionTrafficAnswer] = Field(
        description="The requests since the present step of an update began. The gates of the"
        " update compare them."
    )
    history: TrafficHistoryAnswer | None = Field(description="Null unless you ask for it.")


class RolledBackAnswer(Answer):
    """The rollback that made the newest version of a service."""

    change: str = Field(examples=["churn@2 → churn@1"])
    at: Time
    author: str


class RollbackPlanAnswer(Answer):
    """What a rollback would do now."""

    change: str = Field(description="Empty if it would be refused.", examples=["churn@2 → churn@1"])
    alias: str = Field(
        description="The alias that would go back too, or empty.", examples=["churn@prod"]
    )
    problem: str = Field(description="Why it would be refused, or empty.")


class ServiceAnswer(Answer):
    name: str = Field(examples=["dashboard"])
    version: int = Field(
        description="The newest version. Texts call it the revision.", examples=[4]
    )
    live: int = Field(
        description="The version that is serving: `version`, or the previous one during an update;"
        " 0 if none has been ready yet."
    )
    replicas: int = Field(description="Number of replicas that are wanted, also while stopped.")
    ready: int = Field(
        description="Number of ready replicas, including those on workers that are being drained."
    )
    stopped: bool
    updating: bool = Field(description="True until enough replicas of `version` are ready.")
    failing: bool = Field(
        description="True while replicas of `version` crash and none of them is ready. The update"
        " then stalls, and the previous version keeps serving."
    )
    restarts: int = Field(
        description="How many times the processes of the present replicas have ended and were"
        " started again."
    )
    note: str = Field(
        description="What a user should know; empty if all is well.",
        examples=["revision 4: 1 of 2 ready"],
    )
    model: str = Field(
        description="Version of the model that `version` serves; empty without a model.",
        examples=["delay@3"],
    )
    live_model: str = Field(description="The same for `live`.", examples=["delay@2"])
    applied_at: Time
    workers: list[str] = Field(description="Names of the workers with its replicas.")
    url: str | None = Field(
        description="The service's URL on the responding server; null if it does not.",
        examples=["http://127.0.0.1:8472/services/dashboard/"],
    )
    url_problem: str = Field(description="Why it cannot be reached at `url`; empty if it can.")
    url_pending: bool = Field(
        description="True if replicas are ready, but the gateway at `url` is still starting."
    )
    members: list[ReplicaAnswer] = Field(description="Its replicas, newest first.")
    update: UpdateAnswer | None = Field(description="Null without an update in steps.")
    rejected: str = Field(
        description="Why `version` was rejected, so that `live` stays; else empty."
    )
    actions: list[Literal["retry", "finish"]] = Field(
        default=[],
        description="The actions of `updateService` that lead out of a rejection or rollback now.",
    )
    alias: str = Field(description="The alias that it follows, or empty.", examples=["delay@prod"])
    scaling: str = Field(
        description="If the service follows its load: its bounds, and why it has this many"
        " replicas. Otherwise empty."
    )
    errors: str = Field(
        description="Empty unless its callers get errors.", examples=["12 of 60 requests failed"]
    )
    probation: int = Field(
        description="While `live` is on probation, the version that it would be rolled back to."
        " Otherwise 0."
    )
    alias_rejected: str = Field(
        description="Not empty while `alias` names a version that this service has rejected or"
        " rolled back. Then batch jobs cannot use the alias."
    )
    rolled_back: RolledBackAnswer | None = Field(
        description="Null unless a rollback made `version`."
    )


class ServiceDetailAnswer(ServiceAnswer):
    definition: dict[str, Any] = Field(description="The definition of the newest version.")
    rollback: RollbackPlanAnswer = Field(description="What a rollback would do.")
    preflight: list[str] = Field(
        description="What the checks of `version` have found, or why there were none.",
        examples=[["it disagrees with churn@1 on 3 of 100 recorded requests"]],
    )


class ServiceList(Answer):
    """Services by name."""

    items: list[ServiceAnswer]


class ServiceStoryLineAnswer(Answer):
    revision: int
    at: Time
    run: RunIdText | None = Field(
        description="The replica; null for what concerns the whole service."
    )
    text: str = Field(examples=["revision 4 applied by user: 2 replicas wanted"])


class ServiceStory(Answer):
    """What happened to a service and its newest replicas, oldest first."""

    items: list[ServiceStoryLineAnswer]


class ServiceTokenAnswer(Answer):
    token: str = Field(
        description="Programs send it as `Authorization: Bearer TOKEN` to `url`. It opens this"
        " service only."
    )
    url: str | None = Field(description="As in the service.")


class ServiceExampleAnswer(Answer):
    """A request for `POST /v2/models/NAME/infer`, with one row of placeholder values."""

    inputs: list[dict[str, Any]] = Field(
        description="Empty if no replica describes its inputs. Large inputs have no `data`."
    )


class ServiceTryRequest(Request):
    endpoint: Literal["infer", "invocations", "chat"] = Field(
        description="`/v2/models/NAME/infer`, `/invocations` or `/v1/chat/completions`."
    )
    body: str = Field(description="The JSON text that the service gets.")


class ServiceTryAnswer(Answer):
    status: int = Field(description="The HTTP status of the service's response.")
    body: str
    is_cut: bool = Field(description="True if `body` is only the first MiB of the response.")
    version: str = Field(description="The version that responded, such as `delay@3`, or empty.")
    duration_ms: int


class ServiceAddressAnswer(Answer):
    url: str = Field(examples=["http://127.0.0.1:8472/services/dashboard/"])
    repeat: bool = Field(description="True if any request to it may be sent again.")


class ServiceLinkRequest(Request):
    page: str = Field(
        "", max_length=8000, description="Path and query to show. Default: the service's own."
    )
    expires_in: int = Field(60, ge=1, le=600, description="Seconds for which the code is valid.")


class ServiceLinkAnswer(Answer):
    url: str
    has_own_host: bool = Field(description="True if the setting `service_domain` applies to it.")
