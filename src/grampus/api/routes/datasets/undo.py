"""The route that takes back what a run has written to datasets."""

from __future__ import annotations

from typing import Annotated

from grampus.api.datasets.undone import describe_undone
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import WRITES, responses, unwrap_answer
from grampus.api.requests.author import TheAuthor
from grampus.api.requests.bodies import json_body
from grampus.api.rights.rights import TheRights
from grampus.api.router import may_be_heavy
from grampus.api.routes.datasets.senders import TheSender
from grampus.api.routes.runs.runs import RunId, find_run
from grampus.api.schemas.datasets import DatasetReversal, DatasetUndo, DatasetUndoRequest
from grampus.datasets.index import write_index
from grampus.domain.datasets.versions import Content
from grampus.errors import Refused
from grampus.ids import content_hash
from grampus.ledger.datasets.commands import UndoWrites
from grampus.ledger.datasets.undo_plan import find_obstacle, plan_undo

router = new_router("/api/v1/runs", wait_until_current, tags=["datasets"])


@router.post(
    "/{id}/undo-writes",
    operation_id="undoWrites",
    summary="Restore every dataset that a run wrote to its version before that run",
    description="Of a partitioned dataset, only the run's partitions go back. This also undoes"
    " later writes to them, so check with `dry_run` first. Either all datasets go back, or none."
    " You need the role author on each of them too.",
    responses=responses(*WRITES, "not-found", "ambiguous-id", "conflict"),
)
@may_be_heavy
async def undo_writes(
    backend: TheBackend,
    rights: TheRights,
    id: RunId,
    sender: TheSender,
    author: TheAuthor,
    asked: Annotated[DatasetUndoRequest, json_body()],
) -> DatasetUndo:
    run = await find_run(backend, rights, id)
    reversals = await backend.reads.query(plan_undo, run)
    for each in reversals:
        rights.require(each.name)
    if why := await backend.reads.query(find_obstacle, reversals):
        raise Refused(f"can't undo run {run}: {why}")
    if reversals and not asked.dry_run:
        root, _ = write_index([], {}, b"", None)
        empty = Content(content_hash(root), root, 0, 0)
        command = UndoWrites(backend.clock.now(), run, tuple(reversals), empty, author, sender)
        unwrap_answer(await backend.propose(command))
    undone = await describe_undone(
        backend, reversals, rights.visible, is_done=not asked.dry_run, run=run
    )
    return DatasetUndo(run=run, datasets=list(map(DatasetReversal.of, reversals)), **dict(undone))
