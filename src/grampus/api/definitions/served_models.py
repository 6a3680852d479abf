"""Refuses a service whose replicas certainly couldn't open their model."""

from __future__ import annotations

from grampus.api.backend import Backend
from grampus.domain.model import FOLDER_FORMATS, read_manifest
from grampus.domain.model_obstacles import find_obstacle
from grampus.domain.workflow import Serve, Workflow
from grampus.errors import InvalidInput, Problem
from grampus.ledger.models.queries import read_model, read_version


async def check_served_model(backend: Backend, workflow: Workflow) -> None:
    """Raises InvalidInput. The ledger itself refuses a model that doesn't exist."""
    for action in (task.action for task in workflow.tasks if isinstance(task.action, Serve)):
        if which := action.alias or action.version:
            found = await backend.reads.query(read_version, action.model, which)
        else:
            model = await backend.reads.query(read_model, action.model)
            found = None if model is None else model.newest
        if found is None or found.format not in FOLDER_FORMATS:
            continue
        content = b"".join([piece async for piece in backend.blobs.open(found.manifest)])
        if obstacle := find_obstacle(read_manifest(content)):
            text = f"{action.model}@{found.version} can't be served: {obstacle}"
            raise InvalidInput([Problem(text, field="model")])
