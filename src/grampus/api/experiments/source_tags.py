"""Gives a task's new MLflow run its commit and user, which the client can't find on a worker."""

from __future__ import annotations

import msgspec

from grampus.api.backend import Backend
from grampus.domain.model import ModelOrigin
from grampus.domain.tracking.mlflow_address import TASK_USER
from grampus.ledger.experiments.queries import read_source

_COMMIT, _USER = "mlflow.source.git.commit", "mlflow.user"


class _Tag(msgspec.Struct):
    key: str
    value: str = ""


async def with_source_tags(backend: Backend, sender: ModelOrigin | str, body: bytes) -> bytes:
    """Returns the body of a request that creates a run. Tags that the code has set stay."""
    if isinstance(sender, str):
        return body
    try:
        fields = msgspec.json.decode(body, type=dict[str, msgspec.Raw])
        given = msgspec.json.decode(fields.get("tags", b"[]"), type=list[_Tag])
    except (msgspec.DecodeError, RecursionError):
        return body  # MLflow says what is wrong with it.
    tags = {tag.key: tag.value for tag in given}
    changed: dict[str, object] = {}
    origin, user = await backend.reads.query(read_source, sender.run)
    if origin is not None and origin.commit and _COMMIT not in tags:
        tags[_COMMIT] = origin.commit
        tags.setdefault("mlflow.source.git.dirty", "true" if origin.dirty else "false")
        if origin.branch:
            tags.setdefault("mlflow.source.git.branch", origin.branch)
    if user and tags.get(_USER, TASK_USER) == TASK_USER:
        tags[_USER] = changed["user_id"] = user
    changed["tags"] = [_Tag(*each) for each in tags.items()]
    return msgspec.json.encode({**fields, **changed})
