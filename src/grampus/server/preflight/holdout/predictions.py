"""Lets replicas predict the rows of a holdout."""

from __future__ import annotations

import asyncio
import tempfile
from collections.abc import Sequence
from typing import Any, NamedTuple, Protocol

from grampus.domain.answer_quality import INPUT_NAMES
from grampus.domain.model import ModelFile, read_manifest
from grampus.ledger.services.queries.preflights import Revision
from grampus.server.preflight.calls import Calls, ReadBlob
from grampus.server.preflight.comparison.outputs import split_rows
from grampus.server.preflight.rules import is_handled
from grampus.tasks.models.holdout_batches import BATCH_ROWS, Batches, Predictions
from grampus.tasks.models.holdout_rows import (
    MAX_BYTES,
    UNKNOWN_INPUTS,
    Holdout,
    TooLarge,
    Unscorable,
    read_holdout,
    write_request,
)


class Question(NamedTuple):
    file: ModelFile
    holdout: Holdout
    new: Revision
    live: Revision | None
    #: True if the holdout belongs to `new`.
    is_own: bool

    @property
    def owners(self) -> list[Revision]:
        """Both versions, beginning with the one that the holdout comes from."""
        both = [self.new] if self.live is None else [self.new, self.live]
        return both if self.is_own else both[::-1]


class Answers(NamedTuple):
    new: Predictions
    live: Predictions
    #: The live version's second answers. Without them, only the scores are compared.
    again: Predictions | None
    #: Why the live version has no answers, if that is known.
    live_error: str = ""


class Predictor(Protocol):
    #: False if it doesn't need `Holdout.x`.
    sends_rows: bool

    @property
    def read_blob(self) -> ReadBlob: ...

    def can_compare(self, new: Revision, live: Revision) -> bool: ...

    async def predict(self, question: Question) -> Answers:
        """Raises Unscorable."""


class Replicas:
    """Implements `Predictor`."""

    sends_rows = True

    def __init__(self, calls: Calls) -> None:
        self._calls, self.read_blob = calls, calls.read_blob

    def can_compare(self, new: Revision, live: Revision) -> bool:
        return live.answers_since is not None and not live.has_own_program

    async def predict(self, question: Question) -> Answers:
        calls, holdout, live = self._calls, question.holdout, question.live
        if question.new.has_own_program:
            raise Unscorable("its program has its own API")
        inputs = await find_inputs(calls, question.owners)
        # The live version goes first and last, so that even a timestamp is seen to vary by itself.
        again = await predict(calls, live, holdout, inputs, 2 * BATCH_ROWS) if live else []
        its = await predict(calls, question.new, holdout, inputs, len(holdout.y))
        usual = await predict(calls, live, holdout, inputs, len(its)) if live and any(again) else []
        return Answers(its, usual, again)


async def find_holdout(read_blob: ReadBlob, revision: Revision) -> ModelFile | None:
    if not revision.manifest:
        return None
    manifest = read_manifest(await read_blob(revision.manifest))
    return next((file for file in manifest.files if file.path == manifest.holdout), None)


async def load_holdout(read_blob: ReadBlob, file: ModelFile) -> Holdout:
    """Raises Unscorable."""
    if file.size > MAX_BYTES:
        raise TooLarge
    with tempfile.TemporaryFile() as copy:
        for part in file.parts:
            await asyncio.to_thread(copy.write, await read_blob(part))
        return await asyncio.to_thread(read_holdout, copy)


async def find_inputs(calls: Calls, revisions: Sequence[Revision]) -> list[dict[str, Any]]:
    """Returns the inputs of the first version that knows them, in the order of its columns."""
    for revision in revisions:
        described = await calls.describe(revision)
        names = described.get("parameters", {}).get(INPUT_NAMES, ())
        if inputs := described.get("inputs") or [{"name": name} for name in names]:
            return inputs
    return UNKNOWN_INPUTS


async def predict(
    calls: Calls, revision: Revision, holdout: Holdout, inputs: list[dict[str, Any]], count: int
) -> Predictions:
    """Predicts the first `count` rows, or as many as the budget allows. Raises Unscorable."""
    now = asyncio.get_running_loop().time
    batches = Batches(holdout, count, now())
    while rows := batches.next_rows(now()):
        body = await asyncio.to_thread(write_request, rows, holdout, inputs)
        reply = await calls.infer(revision, body)
        answers = await asyncio.to_thread(split_rows, reply.body) if is_handled(reply) else []
        batches.add(len(rows), answers, len(reply.body))
    return batches.found
