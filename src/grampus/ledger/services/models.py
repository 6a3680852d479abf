"""Finds the versions of models that services use.

The definition of a service names a model, and often an alias. The ledger adds the version number
that the alias names, so each version of the service has exactly one version of the model.
"""

from __future__ import annotations

from typing import NamedTuple

from msgspec.structs import replace

from grampus.domain.model import ModelReference
from grampus.domain.service import needs_holdout_run
from grampus.domain.workflow import CONTENT_LIMIT, Serve, Workflow
from grampus.ledger.models.followed import (
    explain_unfollowed,
)
from grampus.ledger.models.run_models import find_version
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal
from grampus.storage.sqlite import Database

#: Size of the largest version number in bytes. It is reserved, so that later versions with longer
#: numbers fit into the definition, too.
MAX_NUMBER_BYTES = 20
#: Definitions of services that have replicas, or will get some. The query searches their text for
#: the name of the model, because decoding all of them takes longer.
_IN_USE = """
SELECT u.name, u.version FROM (
    SELECT name, version FROM service UNION SELECT name, live FROM service
    UNION SELECT service, version FROM replica UNION SELECT service, previous FROM service_probation
) u JOIN workflow_version v ON v.name = u.name AND v.version = u.version
WHERE instr(v.content, ?) ORDER BY u.name, u.version
"""
_NEWEST = """
SELECT v.name, v.version FROM service v
JOIN workflow_version w ON w.name = v.name AND w.version = v.version
WHERE instr(w.content, ?) ORDER BY v.name
"""


class ModelUser(NamedTuple):
    """A version of a service that answers requests with a model."""

    service: str
    workflow: Workflow
    action: Serve


def find_users(tx: RunTransaction, model: str, *, newest: bool = False) -> list[ModelUser]:
    """Returns the versions of services that use a model and have replicas, or will get some. With
    `newest`, excludes versions that a newer one replaces."""
    found = []
    text = f'"model":"{model}"'.encode()
    for name, version in tx.db.query(_NEWEST if newest else _IN_USE, (text,)):
        workflow = tx.graph(name, version).workflow
        action = workflow.tasks[0].served
        if action is not None and action.model == model:
            found.append(ModelUser(name, workflow, action))
    return found


def is_scored_in_run(db: Database, live: Workflow, following: Workflow) -> bool:
    """Returns True if a run has to score both models on a holdout."""
    sql = "SELECT 1 FROM model_version WHERE model = ? AND version = ? AND holdout_at IS NOT NULL"
    actions = (each.tasks[0].served for each in (live, following))
    return needs_holdout_run(live, following) and any(
        each and db.one(sql, (each.model, each.version)) for each in actions
    )


def fill_in_version(tx: RunTransaction, workflow: Workflow) -> Workflow | Refusal:
    """Returns the definition with the version number of its model: the one that the alias names
    now, or the newest version if the definition has neither alias nor number."""
    action = workflow.tasks[0].served
    if action is None:
        return workflow
    number = None if action.alias else action.version
    reference = ModelReference(action.model, action.alias, number)
    version = find_version(tx, reference)
    if version is None:
        text = f"there is no model {reference}: grampus model list shows all, model add adds one"
        return Refusal("conflict", text)
    if why := explain_unfollowed(tx.db, reference, workflow.name):
        return Refusal("conflict", why)
    complete = with_version(workflow, version)
    if len(complete.content()) > CONTENT_LIMIT - MAX_NUMBER_BYTES:
        return Refusal("conflict", f"the definition of {workflow.name} is too large")
    return complete


def with_version(workflow: Workflow, version: int) -> Workflow:
    """Returns the definition of a service with the version number of its model replaced."""
    (task,) = workflow.tasks
    return replace(workflow, tasks=(task.with_model_version(version),))
