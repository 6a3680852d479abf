"""Lets a run predict the rows of a holdout, for versions that have no replica to ask."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass

import msgspec

from grampus.clock import Clock
from grampus.domain.definition.requirements import merged
from grampus.domain.huggingface import with_audio_library
from grampus.domain.model import Manifest, ModelFile, ModelFormat, read_manifest
from grampus.domain.run import FINAL_RUN, TaskState
from grampus.domain.service import holdout_workflow
from grampus.domain.workflow import HOLDOUT_CALL, Python, Retry, Task, Workflow
from grampus.errors import Refused
from grampus.ledger.holdouts.commands import SubmitHoldoutRun
from grampus.ledger.holdouts.queries import choose_group, run_key
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.commands import CancelRun, Refusal, pack_definition
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.ledger.services.queries.preflights import Revision, find_keyed_run
from grampus.ledger.versions import OLDEST_APPLIED
from grampus.scheduler.core.inputs import RETRYABLE_CODES
from grampus.scheduler.proposing import propose_or_refuse
from grampus.server.preflight.calls import ReadBlob
from grampus.server.preflight.holdout.predictions import Answers, Question
from grampus.tasks.models.holdout_batches import BUDGET_BYTES, Predicted
from grampus.tasks.models.holdout_rows import Unscorable

INTERVAL_S = 0.5
#: The deadlines of an attempt, and of the run, which may also wait for a slot and for packages.
ATTEMPT_MS, RUN_MS = 900_000, 3_600_000
_MAX_ERROR = 300


class RunFailed(Refused):
    """The run has crashed twice, or hasn't ended in time."""


@dataclass
class HoldoutRuns:
    """Implements `Predictor`."""

    proposer: Proposer
    reads: RunReaders
    clock: Clock
    read_blob: ReadBlob
    #: It differs for each try, and lets a new leader find the same runs.
    key: str
    sends_rows = False

    def can_compare(self, new: Revision, live: Revision) -> bool:
        """A run belongs to the team of one model."""
        return live.model != new.model and _name_of(live) == _name_of(new)

    async def predict(self, question: Question) -> Answers:
        run = await self._finish(question)
        try:
            usual = Predicted() if question.live is None else await self._read(run, question.live)
        except RunFailed as error:
            if not question.is_own:  # The other task has waited for it in vain.
                raise Unscorable(str(error)) from None
            usual = Predicted(error=str(error))
        its = await self._read(run, question.new)
        if any(each.rows and each.sample != question.holdout.checksum for each in (its, usual)):
            raise Unscorable("its worker has drawn other rows: give it the servers' release")
        if not (any(its.rows) or (its.rows and any(usual.rows))):
            why = its.error[:_MAX_ERROR] or "it doesn't return one answer for each row"
            raise Unscorable(f"{why} (run {run})")
        rows = its.rows[: len(question.holdout.y)]
        why = "" if any(usual.rows) else usual.error[:_MAX_ERROR]
        return Answers(rows, usual.rows[: len(rows)], None, why)

    async def _finish(self, question: Question) -> str:
        """Starts the run unless it exists, and returns its ID once it has ended."""
        key = run_key(self.key, *(each.model for each in question.owners))
        while True:
            run, state = await self.reads.query_with_retries(find_keyed_run, key)
            view = await self.reads.query_with_retries(RunQueries.run, run)
            if view is None:
                await self._submit(question, run, key)
            elif (view.ended or self.clock.now()) - view.created > RUN_MS:
                cancel = CancelRun(self.clock.now(), run, "Grampus, after an hour without a score")
                await propose_or_refuse(self.proposer, [cancel], INTERVAL_S)
                group = await self.reads.query_with_retries(choose_group, _name_of(question.new))
                raise RunFailed(f"no worker of the group {group} finished run {run} within an hour")
            elif state in FINAL_RUN:
                return run
            await asyncio.sleep(INTERVAL_S)

    async def _submit(self, question: Question, run: str, key: str) -> None:
        model, now = _name_of(question.new), self.clock.now()
        group = await self.reads.query_with_retries(choose_group, model)
        tasks: list[Task] = []
        for each in question.owners:
            manifest = read_manifest(await self.read_blob(each.manifest))
            if each is question.new and manifest.format is ModelFormat.FILES:
                raise Unscorable("only your own program can open its files")
            owner = tasks[0].name if tasks else ""
            tasks.append(_make_task(each, manifest, question.file, group, owner))
        workflow = Workflow(
            holdout_workflow(model),
            tuple(tasks),
            timeout=2 * RUN_MS,  # For a run that nobody waits for any more.
            description=f"Scores {question.new.model} on a holdout",
        )
        packed = pack_definition(workflow.content())
        command = SubmitHoldoutRun(
            now, run, workflow.name, OLDEST_APPLIED, packed, b"{}", key, 0, now, model
        )
        (answer,) = await propose_or_refuse(self.proposer, [command], INTERVAL_S)
        if isinstance(answer, Refusal) and answer.code not in RETRYABLE_CODES:
            raise Unscorable(answer.reason)

    async def _read(self, run: str, version: Revision) -> Predicted:
        output = await self.reads.query_with_retries(RunQueries.output, run, _task_of(version))
        if output is None or (value := output.value) is None:
            tasks = await self.reads.query_with_retries(RunQueries.tasks, run)
            why = next((each.reason for each in tasks if each.state is TaskState.FAILED), "")
            raise RunFailed(f"run {run} " + (f"failed: {why[:_MAX_ERROR]}" if why else "was ended"))
        if value.size > 2 * BUDGET_BYTES:
            return Predicted(error="its answers are too large")
        data = value.data or await self.read_blob(value.blob or "")
        try:
            return await asyncio.to_thread(msgspec.json.decode, data, type=Predicted)
        except msgspec.DecodeError:
            return Predicted(error="its answers aren't plain JSON")


def _make_task(
    version: Revision, manifest: Manifest, holdout: ModelFile, group: str, owner: str
) -> Task:
    """`owner` is the task of the version that the holdout comes from, unless it is this one."""
    inputs = f"{{{{ tasks.{owner}.output.inputs }}}}" if owner else ()
    args = {"holdout": holdout.parts, "inputs": inputs, "model": version.model}
    return Task(
        _task_of(version),
        Python(HOLDOUT_CALL, args),
        after=(owner,) if owner else (),
        retry=Retry(max=1),
        timeout=ATTEMPT_MS,
        group=group,
        requires=merged((), with_audio_library(manifest)),
        keep=RUN_MS,
    )


def _name_of(version: Revision) -> str:
    return version.model.partition("@")[0]


def _task_of(version: Revision) -> str:
    return f"version_{version.model.partition('@')[2]}"
