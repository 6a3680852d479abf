"""States of the replicas of a service, and the names that belong to services.

A service is a workflow with one task, which is an endpoint. A replica is one of its runs.
"""

from __future__ import annotations

from enum import StrEnum

from grampus.domain.model import ModelReference
from grampus.domain.workflow import Workflow

#: Name of the only task of a service.
ENDPOINT_TASK = "main"
#: Maximum duration of a step of an update, as a multiple of `each`. It applies if there are few
#: requests.
MAX_STEP_TIMES = 10
#: The change of a service whose revision went live with warnings, and how such a finding begins.
WARNED, WARNING_PREFIX = "warned", "warning: "
_REFUSES = "it refused or returned NaN for unusually many requests"
#: Warnings about a model on probation whose refusals get no second opinion.
UNCHECKED_REFUSALS = f"{WARNING_PREFIX}{_REFUSES}, and its predecessor can't be asked about them"
NO_PREDECESSOR = f"{_REFUSES}, and its predecessor didn't start in time to check them"
_RETURNED = " returned status "
#: Stands for the version in the counts of requests that have reached no replica.
NO_VERSION = 0
#: Prefixes of the keys with the addresses of endpoints. Only `apply` writes below them.
SERVICE_KEYS, INTERPRETER_KEYS = b"/grampus/services/", b"/grampus/interpreters/"
#: Name of the service that runs the notebook server.
WORKBENCH = "grampus.workbench"
#: Begins the names under which gateways serve ports of running tasks. No service has such a name.
OPENED_PORT = "_port-"
#: States of a preflight: the version is being tried, or a user has finished its rollout by hand.
PENDING, WAIVED = "pending", "waived"
#: The leader's rejections that `finish` overrides: the version has failed a check, or it works but
#: gives other answers. Each is an action, and then the state of the preflight.
REJECT_FAILED, REJECT_DIFFERENT = OVERRIDABLE = "reject-failed", "reject-different"
#: The action that ends a preflight in which no caller's request was replayed, or one was missed.
ADMIT_UNTRIED = "admit-untried"
#: The change of a service that has a preflight's findings, and what stands between them.
CHECKED, FINDINGS_SEPARATOR = "checked", "; "
#: Begins the name of the metric with a version's score on its holdout.
HOLDOUT_METRIC = "holdout_"


def holdout_workflow(model: str) -> str:
    """Returns the name of the runs that score a model. No user's workflow has a dot in its name."""
    return f"{model}.holdout"


def is_warning(finding: str) -> bool:
    """Findings are stored as text, without their weight."""
    return finding.startswith(WARNING_PREFIX)


def describe_status(request: str, status: int) -> str:
    """Begins the reason with which a worker reports a failed health check."""
    return f"{request}{_RETURNED}{status}"


def is_unavailable(reason: str) -> bool:
    """True if the stored reason of a failed health check has the status 503."""
    return f"{_RETURNED}503" in reason


def finish_command(name: str) -> str:
    """Returns the command that overrides a rejection."""
    return f"`grampus service rollout {name} finish`"


def retry_advice(name: str) -> str:
    """Ends the reason for rolling back a version that had a standby."""
    return f"To serve it anyway, run `grampus service rollout {name} retry`, and then `finish`"


def confirmation_advice(name: str) -> str:
    """Ends the reason for holding back a version that works, but gives different answers."""
    return f"If the change is deliberate, run {finish_command(name)}"


def is_replayed(live: Workflow, following: Workflow) -> bool:
    """Returns True if the next version of a service is tried on requests before it gets traffic."""
    return not why_unchecked(live, following)


def is_compared(workflow: Workflow) -> bool:
    return bool((service := workflow.service) and service.checks_answers and service.compares)


def needs_holdout_run(live: Workflow, following: Workflow) -> bool:
    """Returns True if a rollout can wait for a score, but can't get it from the replicas."""
    both = live, following
    before, after = (each.tasks[0].served for each in both)
    if not (before and after) or (before.model, before.version) == (after.model, after.version):
        return False
    if not is_compared(following) or any(each.service and each.service.exclusive for each in both):
        return False
    return any(each.tasks[0].model for each in both) or not is_replayed(live, following)


def why_unchecked(live: Workflow, following: Workflow) -> str:
    for who, each in (("the service", following), ("the previous revision", live)):
        task, service = each.tasks[0], each.service
        if service is None or task.served is None or task.endpoint is None:
            return f"{who} has no model"
        if service.exclusive:
            return f"{who} is `exclusive`"
        if not task.endpoint.repeat:
            return f"{who} has `repeat: false`"
    is_checked = following.service is not None and following.service.checks_answers
    return "" if is_checked else "the service has `answers: false`"


def service_path(name: str) -> str:
    """Returns the path at which gateways serve the service `name`, without a slash at its end. The
    processes of the service get it in `GRAMPUS_PATH`."""
    return "/workbench" if name == WORKBENCH else f"/services/{name}"


def drain_time(drain: int | None, *, is_exclusive: bool) -> int:
    """Returns how long a replica may finish its open requests, in ms. The default is shorter for an
    exclusive service, because it is down meanwhile."""
    if drain is not None:
        return drain
    return 60_000 if is_exclusive else 300_000


def revision_text(version: int, model: str = "") -> str:
    """Returns the name of a version of a service for users, such as `revision 4 (churn@2)`. For
    them, only models have versions."""
    return f"revision {version} ({model})" if model else f"revision {version}"


def describe_rejection(alias: ModelReference, version: int, why: str) -> str:
    """Returns the error for a batch job that asks for an alias whose version was rejected."""
    return (
        f"{alias} is version {version}, but {why}. To move the alias back, run `grampus model"
        f" rollback {alias}`. To use that version anyway, ask for {alias.model}@{version}"
    )


class ReplicaState(StrEnum):
    #: It waits for a worker, or does not answer yet.
    STARTING = "STARTING"
    #: It answers, and has its key.
    READY = "READY"
    #: It answered earlier, but does not answer now. It has no key.
    UNHEALTHY = "UNHEALTHY"
    #: Its worker is unreachable or draining, so another replica replaces it.
    MOVING = "MOVING"
    #: It is not needed any more, has no key, and is being ended.
    STOPPING = "STOPPING"
