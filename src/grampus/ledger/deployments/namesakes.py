"""Tells a project from an unrelated one with the same name, which would pause its schedules.

Rule: the first commits decide. If either is unknown, as without git or in a shallow clone, or if
the two are in different folders of one repository, they need a workflow in common.
"""

from __future__ import annotations

from collections.abc import Collection

from msgspec import UNSET

from grampus.domain.definition.origin import Repository
from grampus.ledger.deployments.commands import Deployment
from grampus.ledger.deployments.guards import Deployed, has_common_history
from grampus.ledger.runs.story import listed
from grampus.storage.sqlite import Database

_MAX_NAMES = 5


def why_unrelated(
    db: Database, deployment: Deployment, last: Deployed, before: list[str], kept: Collection[str]
) -> str:
    """Returns how the deployment differs from its source, or "". The source has the workflows
    `before`, and the deployment declares or renames those in `kept`."""
    if (given := deployment.repository) is UNSET or not before:
        return ""
    known, is_related = _read(db, deployment.source), has_common_history(deployment, last)
    if given.first_commits and known.first_commits and not is_related:
        if set(given.first_commits).isdisjoint(known.first_commits):
            own, other = given.first_commits[-1][:8], known.first_commits[-1][:8]
            return f"its first commit is {other}, and yours is {own}"
        is_related = True
    if kept or (is_related and known.folder in (None, given.folder)):
        return ""
    return f"it has {listed(before, _MAX_NAMES)}, and yours has no workflow in common with it"


def refuse_namesake(source: str, why: str) -> str:
    return (
        f"another project is deployed as {source}: {why}. To keep both, change `project` in your"
        " grampus.yaml. To replace it, add --take-over"
    )


def remember_repository(db: Database, deployment: Deployment, *, is_new: bool) -> None:
    """What a shallow clone doesn't know stays as it is, unless the project `is_new`."""
    if (given := deployment.repository) is UNSET or not deployment.source:
        return
    known = Repository() if is_new else _read(db, deployment.source)
    commits = " ".join(given.first_commits or known.first_commits)
    folder = known.folder if given.folder is None else given.folder
    sql = "INSERT OR REPLACE INTO source_repository VALUES (?, ?, ?)"
    db.execute(sql, (deployment.source, commits, folder))


def _read(db: Database, source: str) -> Repository:
    sql = "SELECT first_commits, folder FROM source_repository WHERE source = ?"
    commits, folder = db.one(sql, (source,)) or ("", None)
    return Repository(first_commits=tuple(commits.split()), folder=folder)
