"""Decides whether a deployment is refused as a whole. Each function yields the reasons."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from msgspec import UNSET

from grampus.domain.definition.origin import MAX_ANCESTORS
from grampus.domain.definition.workflow_pattern import best_pattern
from grampus.domain.schedules.schedule_names import schedules_of
from grampus.domain.workflow import StartWorkflow, Wait, Workflow
from grampus.ledger.alerts.commands import RUN_CHANNEL, AddAlertRule
from grampus.ledger.deployments.commands import Deployment
from grampus.ledger.runs.story import listed

_MAX_NAMES = 5


class Deployed(NamedTuple):
    """The row of a source."""

    number: int = 0
    commit: str = ""
    committed_at: int | None = None
    #: Commits that are known to come before `commit`, separated by spaces.
    earlier: str = ""


def _descends(deployment: Deployment, last: Deployed) -> bool:
    return deployment.ancestors is not UNSET and last.commit in deployment.ancestors


def has_common_history(deployment: Deployment, last: Deployed) -> bool:
    """Returns True if its commit is known to be the deployed one, or to come before or after it."""
    commit = deployment.checkout.commit
    is_known = bool(commit) and commit in (last.commit, *last.earlier.split())
    return is_known or deployment.older or _descends(deployment, last)


def _is_older(deployment: Deployment, last: Deployed) -> bool:
    """Ancestry decides first, because the time of a commit comes from its author's clock."""
    if _descends(deployment, last):
        return False
    if deployment.older or deployment.checkout.commit in last.earlier.split():
        return True
    time = deployment.checkout.committed_at
    return time is not None and time < (last.committed_at or 0)


def is_newer(deployment: Deployment, last: Deployed) -> bool:
    """Returns True if the commit of the deployment is known to be newer than the deployed one."""
    if _descends(deployment, last):
        return True
    time = deployment.checkout.committed_at
    if _is_older(deployment, last) or time is None or last.committed_at is None:
        return False
    return time > last.committed_at


def earlier_commits(deployment: Deployment, last: Deployed) -> str:
    """Returns `Deployed.earlier` after this deployment. A shallow checkout knows nothing of later
    commits, so the source has to recognize it."""
    commit = deployment.checkout.commit
    known = [] if deployment.ancestors is UNSET else list(deployment.ancestors)
    if commit == last.commit or is_newer(deployment, last):
        known += [last.commit, *last.earlier.split()]
    distinct = [each for each in dict.fromkeys(known) if each and each != commit]
    return " ".join(distinct[:MAX_ANCESTORS])


def check_rights(deployment: Deployment, members: Sequence[str]) -> Iterator[str]:
    """`members`: what the source has before the deployment. The reason names none of them, because
    the caller may not be allowed to see them."""
    if any(best_pattern(deployment.patterns, name) is None for name in members):
        yield (
            f"the source {deployment.source} has workflows on which you lack the role author: ask"
            " an admin for it, or give your project another name. If you have deleted their files,"
            " an admin can remove them with `grampus deploy --prune`"
        )
    elif any(best_pattern(deployment.barred, name) for name in members):
        yield (
            f"the source {deployment.source} has workflows that only code in their reserved worker"
            " groups can reach: deploy it with a token, or from such a group"
        )


def check_order(deployment: Deployment, last: Deployed) -> Iterator[str]:
    """Of two deployments at once, the second may change something only if its commit is newer."""
    if deployment.after not in (None, last.number) and not is_newer(deployment, last):
        commit = f" (commit {last.commit[:8]})" if last.commit else ""
        yield (
            f"another deployment of {deployment.source}{commit} has finished since this one began:"
            " check that your files are the newest, and deploy again"
        )


def check_age(deployment: Deployment, last: Deployed) -> Iterator[str]:
    """A CI job that is slow, or is run again, must not undo the commits after its own."""
    if deployment.confirmed or is_newer(deployment, last):
        return
    commit = deployment.checkout.commit
    if _is_older(deployment, last):
        yield (
            f"this commit is older than {last.commit[:8]}, which is deployed: deploy the newest"
            " commit, or add --yes to go back to this one"
        )
    elif deployment.ancestors is not UNSET and commit and last.commit not in ("", commit):
        yield (
            f"neither its history nor its time shows that this commit is newer than"
            f" {last.commit[:8]}, which is deployed: fetch the whole history (git fetch"
            " --unshallow), or add --yes to deploy it anyway"
        )


def check_pruning(deployment: Deployment, gone: Sequence[str], total: int) -> Iterator[str]:
    """`total`: the number of workflows and services that the source has before the deployment."""
    if deployment.confirmed or not gone:
        return
    names = listed(list(gone), _MAX_NAMES)
    if 2 * len(gone) > total:
        yield (
            f"pruning would remove more than half of {deployment.source}, {len(gone)} of {total}:"
            f" {names}. If you mean that, add --yes"
        )


def check_rules(deployment: Deployment, gone: Sequence[str]) -> Iterator[str]:
    """Pruning must not take away the workflow to which the project sends its alerts."""
    channels = {(r if isinstance(r, AddAlertRule) else r.rule).channel for r in deployment.rules}
    for name in gone:
        if f"{RUN_CHANNEL}{name}" in channels:
            yield f"pruning would remove {name}, which an alert rule runs: change that rule too"


def check_unused(staying: Sequence[Workflow], gone: Sequence[str]) -> Iterator[str]:
    """Pruning must not take away what a workflow of the same project starts or waits for."""
    names = frozenset(gone)
    for workflow in staying:
        for name in sorted(names.intersection(_needed_by(workflow))):
            yield (
                f"pruning would remove {name}, which {workflow.name} starts or waits for: change"
                f" {workflow.name} too, or add --yes"
            )


def check_followers(staying: Sequence[Workflow], renamed: Mapping[str, str]) -> Iterator[str]:
    """A schedule that follows an old name would never start again, and nothing would fail."""
    for workflow in staying:
        followed = {name for each in schedules_of(workflow).values() for name in each.after}
        for old in sorted(followed.intersection(renamed)):
            yield (
                f"{workflow.name} is scheduled after {old}, which becomes {renamed[old]}, so it"
                " would never start again: change its `after` too"
            )


def _needed_by(workflow: Workflow) -> Iterator[str]:
    for schedule in schedules_of(workflow).values():
        yield from schedule.after
    for task in workflow.tasks:
        match task.action:
            case StartWorkflow(name=started):
                yield started
            case Wait(after=str(awaited)):
                yield awaited.partition("/")[0]
