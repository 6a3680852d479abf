"""Writes the reports of workers to the ledger in batches, and acknowledges them after the commit.
The reports are about attempts and about the health of endpoints.

Workers repeat reports that are not acknowledged, so a report may be dropped at any time. It must
never be acknowledged before it is committed.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable

from grampus.clock import Clock
from grampus.domain.cache.entries import CachedResult
from grampus.domain.run import FINAL_ATTEMPT, AttemptState
from grampus.domain.values.hash_lists import unpack_hashes
from grampus.errors import GrampusError
from grampus.ledger.apply_versions import READ_PARAMS_VERSION
from grampus.ledger.bookings.commands import ReportAttempt2
from grampus.ledger.commands import Command
from grampus.ledger.datasets.commands import OfferChange
from grampus.ledger.outputs.commands import KeepListed
from grampus.ledger.proposer import Proposer
from grampus.ledger.run_warnings.commands import AnnotateAttempt, RecordProcess, RecordTransfers
from grampus.ledger.runs.commands import ReportAttempt
from grampus.ledger.services.commands import ReportHealth
from grampus.ledger.windows.commands import NoteTickRead
from grampus.protocol import Ack, HealthAck, Message, Report
from grampus.rpc.connection import Connection

log = logging.getLogger("grampus.master")

#: How many reports are proposed together, and how many can wait. Others are dropped.
MAX_REPORTS_PER_PROPOSAL = 500
MAX_WAITING_REPORTS = 20_000
#: How many of them can wait until their long lists of partitions have been offered.
MAX_LONG_REPORTS = 1_000


def _has_long_list(report: Report) -> bool:
    is_long = any(each.changes.data is None for each in report.partitioned)
    return is_long and report.state == AttemptState.SUCCEEDED


class ReportWriter:
    def __init__(self, proposer: Proposer, clock: Clock) -> None:
        #: Proposes reports, and returns their answers. The owner may set another function, which
        #: also proposes the starts of tasks that become ready with them.
        self.propose: Callable[..., Awaitable[list[object]]] = proposer.propose
        #: Gets the session and the numbers of final reports when they are acknowledged.
        self.on_acknowledged: Callable[[int, list[int]], None] = lambda session, numbers: None
        #: Returns a report that has unlisted files as it is to be recorded.
        self.check_unlisted: Callable[[Report], Report] = lambda report: report
        #: Returns True if the ledger has an apply version.
        self.has_version: Callable[[int], bool] = lambda version: False
        self._proposer = proposer
        self._clock = clock
        #: Reports that are not proposed yet, each with its connection and the time of the reported
        #: event, as wall time of this server in ms.
        self._waiting: list[tuple[Connection[Message], Report | ReportHealth, int]] = []
        self._wake = asyncio.Event()
        #: Those with long lists, by session and number.
        self._long: dict[tuple[int, int], tuple[Connection[Message], Report, int]] = {}
        self._has_long = asyncio.Event()

    def add(
        self, connection: Connection[Message], reports: list[tuple[Report | ReportHealth, int]]
    ) -> None:
        """Queues reports. Each comes with the age of the reported event, in ms."""
        room, now = MAX_WAITING_REPORTS - len(self._waiting), self._clock.now()
        for report, ago in reports[: max(room, 0)]:
            if isinstance(report, Report) and report.unlisted:
                report = self.check_unlisted(report)
            if isinstance(report, ReportHealth) or not _has_long_list(report):
                self._waiting.append((connection, report, now - ago))
                self._wake.set()
            elif len(self._long) < MAX_LONG_REPORTS:
                self._long[report.session, report.n] = connection, report, now - ago
                self._has_long.set()

    async def offer_long_lists(self, open_blob: Callable[[str], AsyncIterator[bytes]]) -> None:
        """Runs beside `run` until it is cancelled, so that other reports don't wait for these."""
        await self._has_long.wait()
        from grampus.scheduler.workers.partition_offers import offer_long_lists

        while await self._has_long.wait():
            key, (_, report, _) = next(iter(self._long.items()))
            try:
                report = await offer_long_lists(self._proposer, self._clock, open_blob, report)
                connection, _, when = self._long[key]
                self._waiting.append((connection, report, when))
                self._wake.set()
            except (GrampusError, TimeoutError) as error:
                log.warning("a report was not written, its worker sends it again: %r", error)
            finally:
                del self._long[key]
                if not self._long:
                    self._has_long.clear()

    async def run(self) -> None:
        """Runs until it is cancelled."""
        while True:
            await self._wake.wait()
            batch, self._waiting = (
                self._waiting[:MAX_REPORTS_PER_PROPOSAL],
                self._waiting[MAX_REPORTS_PER_PROPOSAL:],
            )
            if not self._waiting:
                self._wake.clear()
            annotations = [each for _, report, _ in batch if (each := self._annotation(report))]
            kept = [parts for _, report, _ in batch for parts in self._keep_parts(report)]
            offers = [offer for _, report, _ in batch for offer in self._offers(report)]
            processes = [use for _, report, _ in batch if (use := self._process(report))]
            moved = [one for _, report, _ in batch if (one := self._transfers(report))]
            reads = [read for _, report, _ in batch if (read := self._tick_read(report))]
            before = (*kept, *annotations, *processes, *moved, *reads, *offers)
            try:
                answers = await self.propose(
                    *before, *(self._command(report, when) for _, report, when in batch)
                )
            except GrampusError as error:
                log.warning(
                    "%d reports were not written, their workers send them again: %s",
                    len(batch),
                    error,
                )
                await asyncio.sleep(0.1)
                continue
            self._acknowledge(
                [(peer, report) for peer, report, _ in batch],
                answers[len(before) :],
            )

    def _keep_parts(self, report: Report | ReportHealth) -> list[KeepListed]:
        """Keeps the parts of a split archive or result for as long as any run has it."""
        if isinstance(report, ReportHealth):
            return []
        return [
            KeepListed(self._clock.now(), "", 0, owner.blob or "", unpack_hashes(parts))
            for owner, parts in ((report.files, report.parts), (report.output, report.columns))
            if parts and owner
        ]

    def _offers(self, report: Report | ReportHealth) -> list[Command]:
        if isinstance(report, ReportHealth) or report.state != AttemptState.SUCCEEDED:
            return []
        now = self._clock.now() if report.datasets or report.partitioned else 0
        offers: list[Command] = [
            OfferChange(now, report.session, report.n, each) for each in report.datasets
        ]
        for change in report.partitioned:
            from grampus.scheduler.workers.partition_offers import make_offer

            if change.changes.data is not None:
                offers += make_offer(now, report, change, change.changes.data)
        return offers

    def _process(self, report: Report | ReportHealth) -> RecordProcess | None:
        if isinstance(report, ReportHealth) or report.process is None:
            return None
        return RecordProcess(self._clock.now(), report.session, report.n, report.process)

    def _transfers(self, report: Report | ReportHealth) -> RecordTransfers | None:
        if isinstance(report, ReportHealth) or not report.transfers:
            return None
        return RecordTransfers(self._clock.now(), report.session, report.n, report.transfers)

    def _tick_read(self, report: Report | ReportHealth) -> NoteTickRead | None:
        if isinstance(report, ReportHealth) or not report.read_tick:
            return None
        has_window = report.read_tick == "tick_start"
        return NoteTickRead(self._clock.now(), report.session, report.n, has_window)

    def _annotation(self, report: Report | ReportHealth) -> AnnotateAttempt | None:
        if isinstance(report, ReportHealth):
            return None
        warnings = report.warnings
        is_success = report.state == AttemptState.SUCCEEDED
        read_params = report.read_params and self.has_version(READ_PARAMS_VERSION)
        if not (warnings or report.image or report.cache or report.startup or read_params):
            return None
        use, result = report.cache, None
        if is_success and use is not None and use.record and not use.source:
            result = CachedResult(report.output, report.summary, report.files, warnings)
        return AnnotateAttempt(
            self._clock.now(), report.session, report.n, warnings, report.image, use, result,
            report.startup, report.cold_reason, read_params,
        )  # fmt: skip

    def _command(self, report: Report | ReportHealth, when: int) -> ReportAttempt | ReportHealth:
        if isinstance(report, ReportHealth):
            return report
        output = report.output
        if report.partial is not None and report.state != AttemptState.SUCCEEDED:
            output = report.partial
        fields = (
            self._clock.now(), report.session, report.n, report.state, when, report.exit,
            report.error, report.exception, output, report.stdout, report.stderr,
            report.took,
        )  # fmt: skip
        more = report.cause, report.usage, report.summary, report.files
        if more != ("", None, None, None):
            return ReportAttempt2(*fields, *more)
        return ReportAttempt(*fields)

    def _acknowledge(
        self, batch: list[tuple[Connection[Message], Report | ReportHealth]], answers: list[object]
    ) -> None:
        """Acknowledges all reports about health, and those about attempts that have ended. A report
        that contradicts an earlier one is acknowledged as stale."""
        done: dict[Connection[Message], dict[int, Ack]] = {}
        health: dict[tuple[Connection[Message], int], HealthAck] = {}
        for (connection, report), answer in zip(batch, answers, strict=True):
            if isinstance(report, ReportHealth):
                key = connection, report.session
                known = health.setdefault(key, HealthAck(report.session, []))
                known.done.append((report.n, report.change))
                continue
            if report.state not in FINAL_ATTEMPT:
                continue
            acks = done.setdefault(connection, {})
            ack = acks.setdefault(report.session, Ack(report.session, [], []))
            (ack.stale if answer == "stale" else ack.done).append(report.n)
        for connection, acks in done.items():
            for ack in acks.values():
                connection.send(ack)
                self.on_acknowledged(ack.session, ack.done + ack.stale)
        for (connection, _), health_ack in health.items():
            connection.send(health_ack)
