"""Keeps an imported workflow from taking the place of another one."""

from __future__ import annotations

import msgspec

from grampus.domain.definition.imported_from import (
    PLACEHOLDER,
    find_origin_conflict,
    is_placeholder,
)
from grampus.domain.definition.labels import Labels
from grampus.domain.workflow import Workflow
from grampus.ledger.labels.rows import only_labeled
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal

#: Finds a published workflow, or a pruned one whose dates this deployment is about to bring back.
_WITH_DATES = """
SELECT version, deleted FROM workflow w WHERE name = ?1 AND (deleted = 0 OR (
    NOT EXISTS (SELECT 1 FROM pruned_workflow WHERE workflow = ?1)
    AND NOT EXISTS (SELECT 1 FROM workflow_deletion WHERE workflow = ?1 AND version = w.version)
    AND EXISTS (SELECT 1 FROM workflow_version v WHERE v.name = ?1 AND v.version = w.version)
))
"""


def check_origin(tx: RunTransaction, workflow: Workflow) -> Refusal | None:
    if not workflow.imported_from:
        return None
    for name in filter(None, (workflow.name, workflow.renamed_from)):
        if (row := tx.db.one(_WITH_DATES, (name,))) is None:
            continue
        version, is_deleted = row
        other = tx.definition(name, version)
        if not is_deleted:
            conflict = find_origin_conflict(other, workflow)
            return Refusal("conflict", conflict) if conflict else None
        if other.imported_from not in ("", workflow.imported_from):
            return Refusal(
                "conflict",
                f"it would get the dates of the pruned {name}, which was imported from"
                f" {other.imported_from}: rename it, or run grampus workflow delete {name}",
            )
    return _check_placeholders(tx, workflow)


def _check_placeholders(tx: RunTransaction, new: Workflow) -> Refusal | None:
    """If a workflow and its placeholder had different names, waits would never see its runs."""
    others = Labels() if is_placeholder(new) else Labels((PLACEHOLDER,))
    rows = tx.db.query(
        "SELECT name, version FROM workflow JOIN workflow_version USING (name, version)"
        f" WHERE deleted = 0{only_labeled(others, 'name')} AND instr(content, ?) ORDER BY name",
        (msgspec.json.encode(new.imported_from),),
    )
    for name, version in rows:
        if tx.definition(name, version).imported_from == new.imported_from:
            code = new.imported_from.rpartition("/")[2]
            return Refusal(
                "conflict",
                f"{new.imported_from} is published as {name}, and a workflow and its placeholder"
                f" need the same name: import into the folder that has {name}, or with --rename"
                f" {code}={name}",
            )
    return None
