"""Finds the versions that wait for a score, what to compare them with, and where."""

from __future__ import annotations

from typing import NamedTuple

from grampus.domain.access.reservations import refuse_group
from grampus.domain.access.visible import ALL_NAMES, Visible
from grampus.domain.service import PENDING, holdout_workflow, is_compared
from grampus.domain.workflow import DEFAULT_GROUP, Workflow
from grampus.ledger.models.queries import version_files
from grampus.ledger.models.rejections import Definitions
from grampus.ledger.reservations.queries import read_reservations
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.services.queries.preflights import Revision, describe_scoring, read_pending_keys

#: An incremental update scores the version that it makes.
_WAITS = "holdout_at IS NOT NULL AND holdout_note = '' AND NOT learned"
_SERVICES = """
SELECT s.name, s.version, s.live, s.preflight = ? AND NOT s.stopped AND s.replicas FROM service s
JOIN workflow_version v ON v.name = s.name AND v.version = s.version
WHERE instr(v.content, ?) ORDER BY s.stopped, s.name
"""


class Waiting(NamedTuple):
    model: str
    version: int
    since: int
    new: Revision
    #: The version that a service or an alias uses instead, or has used until now.
    live: Revision | None
    #: False if all services of the model have turned the comparison off.
    is_wanted: bool

    @property
    def key(self) -> str:
        return _version_key(self.model, self.version, self.since)


class _User(NamedTuple):
    """A service. `live` and `tried` are versions of its model."""

    workflow: Workflow
    live: int | None
    tried: int | None


def list_waiting(queries: RunQueries, limit: int) -> list[Waiting]:
    """Returns the newest such version of each model, unless a preflight is about to score it."""
    found = []
    for model, version, since, manifest in queries.database.query(
        "SELECT model, max(version), holdout_at, manifest FROM model_version"
        f" INDEXED BY model_version_unscored WHERE {_WAITS} GROUP BY model ORDER BY 3 LIMIT ?",
        (limit,),
    ):
        users = _list_users(queries, model)
        if all(each.tried != version for each in users):
            new = Revision(0, f"{model}@{version}", manifest)
            live = _find_live(queries, model, version, users)
            is_wanted = not users or any(is_compared(each.workflow) for each in users)
            found.append(Waiting(model, version, since, new, live, is_wanted))
    return found


def list_needless_runs(queries: RunQueries) -> list[str]:
    """Returns the unfinished runs for which neither a version nor a rollout is waiting."""
    db = queries.database
    runs = db.query(
        "SELECT id, request FROM run WHERE state IN ('QUEUED', 'RUNNING', 'PAUSED')"
        " AND workflow GLOB ? AND request GLOB ?",
        (holdout_workflow("*"), run_key("*", "*")),
    )
    if not runs:
        return []
    # These are read second, so they have the reason for a run that has just begun.
    keys = read_pending_keys(queries)
    sql = f"SELECT model, version, holdout_at FROM model_version WHERE {_WAITS}"
    keys |= {_version_key(*row) for row in db.query(sql)}
    needed = tuple(map(run_key, keys))
    return [run for run, request in runs if not request.startswith(needed)]


def run_key(key: str, *versions: str) -> str:
    """Returns the request of a run. `key` comes from a `Waiting` or a `Preflight`."""
    return f"holdout {key} {' '.join(versions)}"


def _version_key(model: str, version: int, since: int) -> str:
    return f"{model}@{version} {since}"


def _list_users(queries: RunQueries, model: str) -> list[_User]:
    ledger, found = Definitions.of(queries), []
    for name, newest, live, is_tried in ledger.db.query(
        _SERVICES, (PENDING, f'"model":"{model}"'.encode())
    ):
        following, served = (
            action.version if action and action.model == model else None
            for action in (ledger.serve(name, newest), ledger.serve(name, live))
        )
        if following and (workflow := ledger.workflow(name, newest)):
            found.append(_User(workflow, served, following if is_tried else None))
    return found


def _find_live(
    queries: RunQueries, model: str, version: int, users: list[_User]
) -> Revision | None:
    aliased = queries.database.query(
        "SELECT iif(version = ?1, before, version) FROM model_alias WHERE model = ?2"
        " ORDER BY version = ?1, changed, alias",
        (version, model),
    )
    for other in [each.live for each in users] + [number for (number,) in aliased]:
        if other and other != version and (files := version_files(queries, model, other)):
            return Revision(0, f"{model}@{other}", files[2])
    return None


def choose_group(queries: RunQueries, model: str) -> str:
    """Prefers the workers that serve the model, because they have what it needs."""
    reserved = read_reservations(queries.database)
    serving = [each.workflow.tasks[0].group for each in _list_users(queries, model)]
    groups = (*serving, DEFAULT_GROUP, *(each.group for each in reserved))
    return next((each for each in groups if not refuse_group(reserved, model, each)), DEFAULT_GROUP)


def read_holdout_note(
    queries: RunQueries, model: str, version: int, visible: Visible = ALL_NAMES
) -> str:
    note: str | None = queries.database.value(
        f"SELECT iif({_WAITS}, ?, holdout_note) FROM model_version WHERE model = ? AND version = ?",
        (f"it {describe_scoring(queries, model, visible)}", model, version),
    )
    return note or ""
