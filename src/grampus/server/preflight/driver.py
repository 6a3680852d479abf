"""Runs the preflights of services, and finds out which of them serve embeddings.

Only a preflight's findings and its end are stored. A new leader starts over, unless only the gate's
run is left.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from random import Random

from grampus.api.backend import BlobStore
from grampus.api.datasets.records import StoredRecords
from grampus.auth.endpoints import service_token
from grampus.clock import Clock
from grampus.datasets.records.segments import Record
from grampus.domain.model import read_manifest
from grampus.domain.service import ADMIT_UNTRIED, WARNING_PREFIX, retry_advice
from grampus.errors import GrampusError, Refused
from grampus.ledger.models.events import ModelChanged
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.commands import CancelRun, Refusal, SubmitRun
from grampus.ledger.runs.events import ServiceChanged
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.ledger.services.commands import (
    ControlUpdate,
    EndProbation,
    MarkEmbeddings,
    RecordFindings,
)
from grampus.ledger.services.queries.findings import has_findings
from grampus.ledger.services.queries.preflights import (
    Preflight,
    find_gate_run,
    list_live_models,
    list_needless_gates,
    list_preflights,
)
from grampus.ledger.services.queries.standbys import STANDBY_RULES, list_comparisons
from grampus.scheduler.core.answer_gate import count_valid
from grampus.scheduler.core.traffic import TrafficCounts
from grampus.scheduler.proposing import propose_or_refuse
from grampus.scheduler.wake_signal import WakeSignal
from grampus.server.preflight.calls import Ask, Calls
from grampus.server.preflight.gate import follow_gate
from grampus.server.preflight.holdout.runs import HoldoutRuns
from grampus.server.preflight.holdout.trial import try_holdout
from grampus.server.preflight.live_scores import LiveScores
from grampus.server.preflight.recorded import MAX_REQUESTS, Recorded, choose_recent, choose_requests
from grampus.server.preflight.replay import Replay
from grampus.server.preflight.report import Report, weigh_score
from grampus.server.preflight.rules import Verdict, computes_embeddings, is_due, refuse
from grampus.server.preflight.version_scores import VersionScores
from grampus.server.records.differences import store_differences

log = logging.getLogger("grampus.master")

INTERVAL_S = 0.25
#: A version is rejected if it couldn't be tried for this long, although it answers health checks.
MAX_TROUBLE_MS, LEAST_TRIES = 120_000, 3
#: That time starts over at most so often, because the requests may be what brings a replica down.
MAX_FRESH_STARTS = 3
#: The pause after a manifest couldn't be read, or a gate couldn't start.
RETRY_S = 5.0
#: Requests are replayed from so many of the newest segments of records.
RECENT_SEGMENTS = 8
#: The time in which a request gets from a gateway into the stored records.
RECORDING_MS = 10_000
#: A version is compared with its standby after so many answers. The first may be a large batch.
COMPARED_AFTER = 1, 10, 30, STANDBY_RULES.least


@dataclass
class _Progress:
    """What outlasts one try of a preflight."""

    #: In ticks.
    began: int
    recorded: list[Recorded] = field(default_factory=list)
    #: True once only its gate is left.
    has_passed: bool = False
    #: As in `Replay`.
    is_tried: bool = False


class PreflightDriver:
    """Implements `LeaderService`."""

    def __init__(
        self,
        proposer: Proposer,
        reads: RunReaders,
        clock: Clock,
        blobs: Callable[[], BlobStore],
        key: Callable[[], bytes],
        ask: Ask,
        read_recent: Callable[[Preflight], Awaitable[list[Record]]],
        counts: TrafficCounts,
    ) -> None:
        self._read_recent, self._counts = read_recent, counts
        self._proposer = proposer
        self._reads = reads
        self._clock = clock
        self._blobs = blobs
        self._key = key
        self._ask = ask
        self._changed, self._models_changed = WakeSignal(), WakeSignal()
        self._standbys_changed = WakeSignal()
        self._scores = LiveScores(proposer, reads, clock, self._call)
        self._versions = VersionScores(proposer, reads, clock, self._runs)
        #: The newest state of each preflight, by its key.
        self._preflights: dict[str, Preflight] = {}

    def on_commit(self, index: int, events: Sequence[object]) -> None:
        changes = [each for each in events if isinstance(each, ServiceChanged | ModelChanged)]
        if changes:
            self._versions.changed.set()
        if any(isinstance(event, ServiceChanged) for event in changes):
            self._changed.set()
            self._models_changed.set()
            self._standbys_changed.set()
            self._scores.changed.set()

    def stop(self) -> None:
        self._changed.stop()
        self._models_changed.stop()
        self._standbys_changed.stop()
        self._scores.changed.stop()
        self._versions.changed.stop()

    async def run(self, epoch: int) -> None:
        running: dict[str, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as tasks:
            marking = tasks.create_task(self._mark_embeddings())
            comparing = tasks.create_task(self._follow_standbys())
            scoring = [
                tasks.create_task(each) for each in (self._scores.run(), self._versions.run())
            ]
            has_ended = True  # Perhaps under the previous leader.
            while not self._changed.stopped:
                self._changed.clear()
                found = await self._reads.query_with_retries(list_preflights)
                self._preflights = {each.key: each for each in found}
                for key in running.keys() - self._preflights.keys():
                    running.pop(key).cancel()
                    has_ended = True
                for key in self._preflights.keys() - running.keys():
                    running[key] = tasks.create_task(self._follow(key))
                if has_ended:
                    has_ended = await self._cancel_gates()
                if found or has_ended:
                    await asyncio.sleep(INTERVAL_S)
                else:
                    await self._changed.wait()
            for task in (marking, comparing, *scoring, *running.values()):
                task.cancel()

    async def _cancel_gates(self) -> bool:
        """Returns False if there was nothing to cancel."""
        commands = [
            CancelRun(self._clock.now(), run, f"service {service}, which no longer needs this gate")
            for run, service in await self._reads.query_with_retries(list_needless_gates)
        ]
        if commands:
            await propose_or_refuse(self._proposer, commands, INTERVAL_S)
        return bool(commands)

    async def _follow(self, key: str) -> None:
        """Proposes the verdict until the preflight has ended, which cancels this task."""
        progress = _Progress(self._clock.ticks())
        verdict = await self._find_verdict(key, progress)
        while (preflight := self._preflights.get(key)) is not None:
            needs_standby = preflight.is_replayed and not progress.is_tried
            admit = ADMIT_UNTRIED if needs_standby else "admit"
            reject = verdict.rejection
            command = ControlUpdate(
                self._clock.now(), preflight.service, preflight.following.number, preflight.step,
                preflight.since, admit if verdict.has_passed else reject, verdict.reason, "",
            )  # fmt: skip
            await propose_or_refuse(self._proposer, [command], INTERVAL_S)
            await asyncio.sleep(4 * INTERVAL_S)

    async def _find_verdict(self, key: str, progress: _Progress) -> Verdict:
        verdict: Verdict | None = None
        failed: list[int] = []  # When each of the last tries began.
        fresh_starts = 0
        while verdict is None:
            await asyncio.sleep(INTERVAL_S * min(1 + len(failed), 20))
            preflight, began = self._preflights[key], self._clock.ticks()
            try:
                verdict = await self._look(preflight, progress)
                fresh_starts += bool(failed)
                failed.clear()
            except Exception as error:  # Even a bug of ours must neither admit nor stall it.
                why = str(error)
                if not isinstance(error, GrampusError):
                    log.exception("the preflight of %s has failed", preflight.service)
                    why = f"{type(error).__name__} in the leader's log"
                failed.append(began)
                is_overdue = self._clock.ticks() - failed[0] >= MAX_TROUBLE_MS
                if (is_overdue and len(failed) >= LEAST_TRIES) or fresh_starts >= MAX_FRESH_STARTS:
                    verdict = refuse(preflight.service, f"it couldn't be tried: {why}")
        return verdict

    async def _look(self, preflight: Preflight, progress: _Progress) -> Verdict | None:
        _, state = await self._reads.query_with_retries(find_gate_run, preflight)
        needs_replay = (
            preflight.is_replayed or preflight.is_scored_in_run
        ) and not progress.has_passed
        if state and needs_replay and await self._reads.query_with_retries(has_findings, preflight):
            progress.has_passed, needs_replay = True, False  # Under the previous leader.
        if (needs_replay or not state) and not is_due(preflight, self._clock.now()):
            return None
        if needs_replay:
            report = await self._check(preflight, progress)
            await self._record(preflight, report)
            if not (report.verdict.has_passed and preflight.gate):
                return report.verdict
            progress.has_passed, progress.recorded = True, []
        found = await self._reads.query_with_retries(follow_gate, preflight, self._clock.now())
        if not isinstance(found, SubmitRun):
            return found
        (answer,) = await propose_or_refuse(self._proposer, [found], INTERVAL_S)
        if isinstance(answer, Refusal):
            await asyncio.sleep(RETRY_S)
            raise Refused(answer.reason)
        return None

    async def _check(self, preflight: Preflight, progress: _Progress) -> Report:
        runs = self._runs(preflight.key) if preflight.is_scored_in_run else None
        if runs and not preflight.is_replayed:
            trial = await try_holdout(runs, preflight.following, preflight.live)
            return weigh_score(preflight, trial)
        progress.recorded = progress.recorded or await self._find_requests(preflight, progress)
        replay = Replay(preflight, self._call(preflight.service, preflight.token_number), runs)
        report = await replay.run(progress.recorded)
        progress.is_tried = replay.is_tried
        return report

    async def _find_requests(self, preflight: Preflight, progress: _Progress) -> list[Recorded]:
        """Records come first while they are current, because authors can see examples of them."""
        recorded = await self._await_recorded(preflight, progress)
        if recorded and preflight.is_recorded:
            return recorded
        return await self._find_recent(preflight) or recorded

    async def _find_recent(self, preflight: Preflight) -> list[Recorded]:
        recent = await self._read_recent(preflight)
        Random(0).shuffle(recent)
        return await asyncio.to_thread(choose_recent, preflight.service, recent)

    async def _follow_standbys(self) -> None:
        while not self._standbys_changed.stopped:
            self._standbys_changed.clear()
            found = await self._reads.query_with_retries(list_comparisons)
            for each in found:
                await self._judge_on_probation(each)
            await (asyncio.sleep(4 * INTERVAL_S) if found else self._standbys_changed.wait())

    async def _judge_on_probation(self, preflight: Preflight) -> None:
        key = name, version = preflight.service, preflight.following.number
        if (compared := self._counts.compared.get(key)) is None:
            return
        answered = count_valid(self._counts.in_probation(name, version, version))
        if not any(compared < each <= answered for each in COMPARED_AFTER):
            return
        report, now = await self._compare_with_standby(preflight), self._clock.now()
        if not report.verdict.has_passed:
            why = f"{report.verdict.cause}. {retry_advice(name)}"
            rollback = EndProbation(now, name, version, False, why)
            await propose_or_refuse(self._proposer, [rollback], RETRY_S)
            return
        if report.findings and answered >= STANDBY_RULES.least:
            findings = RecordFindings(now, name, version, None, report.findings, ())
            await propose_or_refuse(self._proposer, [findings], RETRY_S)
        if key in self._counts.compared:  # Its probation may have ended meanwhile.
            self._counts.compared[key] = answered

    async def _compare_with_standby(self, preflight: Preflight) -> Report:
        """The version already serves callers, so a check that keeps failing only gets a warning."""
        name, recent = preflight.service, await self._find_recent(preflight)
        for _ in range(LEAST_TRIES):
            try:
                return await Replay(preflight, self._call(name, preflight.token_number)).run(recent)
            except Exception as error:  # One model must not interrupt the preflights of all others.
                is_bug = not isinstance(error, GrampusError)
                log.info("%s can't be compared with its standby: %s", name, error, exc_info=is_bug)
                await asyncio.sleep(RETRY_S)
        warning = f"{WARNING_PREFIX}it couldn't be compared with its standby"
        return Report(Verdict(True, ""), warning)

    def _runs(self, key: str) -> HoldoutRuns:
        return HoldoutRuns(self._proposer, self._reads, self._clock, self._read_blob, key)

    def _call(self, service: str, token_number: int) -> Calls:
        token = service_token(self._key(), service, token_number)
        return Calls(service, token, self._ask, self._read_blob)

    async def _record(self, preflight: Preflight, report: Report) -> None:
        service, now = preflight.service, self._clock.now()
        try:
            await store_differences(
                self._proposer, self._reads, self._blobs(), now, service, report.examples
            )
        except (GrampusError, OSError) as error:
            log.warning("the examples of the preflight of %s can't be stored: %s", service, error)
        if not report.findings:
            return
        version, since = preflight.following.number, preflight.since
        await self._proposer.propose(
            RecordFindings(
                now, service, version, since, report.findings, report.metrics, report.score
            )
        )

    async def _await_recorded(self, preflight: Preflight, progress: _Progress) -> list[Recorded]:
        """If there are few records, it waits for those from just before the rollout."""
        left_ms = progress.began + RECORDING_MS - self._clock.ticks()
        found = await self._read_recorded(preflight.service)
        if not preflight.is_recorded or len(found) >= MAX_REQUESTS or left_ms <= 0:
            return found
        await asyncio.sleep(left_ms / 1000)
        return await self._read_recorded(preflight.service)

    async def _read_recorded(self, service: str) -> list[Recorded]:
        stored = await StoredRecords.open(self._reads, self._blobs(), service, self._clock.now())
        records = await stored.sample(stored.segments[:RECENT_SEGMENTS], 20 * MAX_REQUESTS)
        Random(0).shuffle(records)
        return await asyncio.to_thread(choose_requests, service, records)

    async def _mark_embeddings(self) -> None:
        known: dict[str, bool | None] = {}
        while not self._models_changed.stopped:
            self._models_changed.clear()
            models = await self._reads.query_with_retries(list_live_models)
            known = {each.manifest: known.get(each.manifest) for each in models}
            for manifest in [each for each in known if known[each] is None]:
                known[manifest] = await self._embeds(manifest)
            commands = [
                MarkEmbeddings(self._clock.now(), each.service, each.version, not each.embeds)
                for each in models
                if known[each.manifest] not in (None, each.embeds)
            ]
            if commands:
                await propose_or_refuse(self._proposer, commands, INTERVAL_S)
                await asyncio.sleep(INTERVAL_S)
            elif None in known.values():
                await asyncio.sleep(RETRY_S)
            else:
                await self._models_changed.wait()

    async def _embeds(self, manifest: str) -> bool | None:
        if not manifest:
            return False
        try:
            async with asyncio.timeout(RETRY_S):
                return computes_embeddings(read_manifest(await self._read_blob(manifest)))
        except (GrampusError, TimeoutError) as error:
            log.debug("the manifest %s can't be read: %s", manifest, error)
            return None

    async def _read_blob(self, hash: str) -> bytes:
        return b"".join([piece async for piece in self._blobs().open(hash)])
