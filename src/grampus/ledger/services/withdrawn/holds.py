"""Decides whether applying a definition would undo a rollback or a rejection. Then it changes
nothing: the service is *held*.

A hold ends when a changed file is applied, or with the action `retry`. A hold of a model version
also ends when its alias moves.
"""

from __future__ import annotations

import hashlib

from msgspec.structs import replace

from grampus.domain.workflow import Workflow
from grampus.ledger.models.rejections import Definitions, model_text, serve_of
from grampus.ledger.services.withdrawn.targets import keep_recording


def fingerprint(workflow: Workflow) -> str:
    """Returns a hash of the file from which a definition was made. The version that an alias names
    is not part of the file. It leaves out `record`, so changing that retries no model."""
    if workflow.service is not None:
        workflow = replace(workflow, service=replace(workflow.service, record=None))
    action = serve_of(workflow)
    if action is not None and action.alias:
        workflow = replace(workflow, tasks=(workflow.tasks[0].with_model_version(None),))
    return hashlib.sha256(workflow.content()).hexdigest()


def find_hold(ledger: Definitions, workflow: Workflow) -> str:
    """Returns why applying this definition changes nothing, or "". It has the number of its model
    version filled in."""
    name = workflow.name
    row = ledger.db.one("SELECT version, live, rejected FROM service WHERE name = ?", (name,))
    if not row:
        return ""
    version, live, rejected = row
    newest, file = ledger.workflow(name, version), fingerprint(workflow)
    assert newest is not None
    retry = f"grampus service rollout {name} retry"
    if file != fingerprint(newest):
        if keep_recording(newest, workflow) is not newest:
            return ""  # The file has changed.
        found = ledger.db.one(
            "SELECT author, change FROM service_withdrawn WHERE service = ? AND file = ?"
            " ORDER BY version DESC",
            (name, file),
        )
        if found is None:
            return ""
        return (
            f"{found[0]} rolled {name} back from this definition ({found[1]}), so it is not applied"
            f" again. To apply it anyway, change the file or run: {retry}"
        )
    wanted, has = model_text(serve_of(workflow)), model_text(serve_of(newest))
    if wanted == has:
        serving = model_text(ledger.serve(name, live))
        if rejected is None or has == serving:
            return ""
        return (
            f"{name} rejected {has} ({rejected}), so it is not tried again and"
            f" {serving or f'revision {live}'} keeps serving. To try it again: {retry}"
        )
    found = ledger.db.one(
        "SELECT author, change FROM service_withdrawn WHERE service = ? AND restored = ?",
        (name, version),
    )
    if found is None:
        return ""
    return (
        f"{found[0]} rolled {name} back ({found[1]}), so it stays on {has} until its alias moves."
        f" To update it to {wanted} anyway: {retry}"
    )
