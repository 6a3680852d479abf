"""Lets replicas predict the rows of a holdout."""

from __future__ import annotations

import asyncio
import tempfile
from collections.abc import Sequence
from typing import Any

from grampus.domain.answer_quality import INPUT_NAMES
from grampus.domain.model import ModelFile
from grampus.ledger.services.queries.preflights import Revision
from grampus.server.preflight.calls import Calls
from grampus.server.preflight.comparison.outputs import split_rows
from grampus.server.preflight.holdout.rows import (
    MAX_BYTES,
    Holdout,
    Unscorable,
    read_holdout,
    write_request,
)
from grampus.server.preflight.rules import is_handled

#: The outputs for each row, or None where the version has failed.
Predictions = list[dict[str, Any] | None]

#: Batches are small, because the live version's callers wait behind them.
BATCH_ROWS, BATCH_CELLS = 32, 100_000
#: A version gets no further rows after this time, or once it has returned this much.
BUDGET_S, BUDGET_BYTES = 120.0, 16 << 20
#: A version that fails on so many rows at the start can't take this holdout.
MAX_FAILED = 3


async def find_holdout(calls: Calls, revision: Revision) -> ModelFile | None:
    if not revision.manifest:
        return None
    manifest = await calls.read_manifest(revision)
    return next((file for file in manifest.files if file.path == manifest.holdout), None)


async def load_holdout(calls: Calls, file: ModelFile) -> Holdout:
    """Raises Unscorable."""
    if file.size > MAX_BYTES:
        raise Unscorable("it is too large")
    with tempfile.TemporaryFile() as copy:
        for part in file.parts:
            await asyncio.to_thread(copy.write, await calls.read_blob(part))
        return await asyncio.to_thread(read_holdout, copy)


async def find_inputs(calls: Calls, revisions: Sequence[Revision]) -> list[dict[str, Any]]:
    """Returns the inputs of the first version that knows them, in the order of its columns."""
    for revision in revisions:
        described = await calls.describe(revision)
        names = described.get("parameters", {}).get(INPUT_NAMES, ())
        if inputs := described.get("inputs") or [{"name": name} for name in names]:
            return inputs
    return [{"name": "X"}]


async def predict(
    calls: Calls, revision: Revision, holdout: Holdout, inputs: list[dict[str, Any]], count: int
) -> Predictions:
    """Predicts the first `count` rows, or as many as the budget allows. Raises Unscorable."""
    now = asyncio.get_running_loop().time
    until, room = now() + BUDGET_S, BUDGET_BYTES
    size = max(1, min(BATCH_ROWS, BATCH_CELLS // len(holdout.x[0])))
    found: Predictions = []
    while len(found) < count and now() < until and room > 0:
        rows = holdout.x[len(found) : min(len(found) + size, count)]
        body = await asyncio.to_thread(write_request, rows, holdout.shape, inputs)
        reply = await calls.infer(revision, body)
        room -= len(reply.body)
        answers = await asyncio.to_thread(split_rows, reply.body) if is_handled(reply) else []
        if len(answers) == len(rows) and type(answers[0]) is dict:
            found += answers
        elif len(rows) > 1:
            size = 1  # One row may be at fault, or the model takes no batches.
        else:
            found.append(None)
            if len(found) == MAX_FAILED and not any(found):
                break
    return found
