"""Keeps up the alerts about workers while older servers keep the ledger from storing conditions."""

from __future__ import annotations

from collections.abc import Iterator

from grampus.clock import Clock
from grampus.domain.cluster.worker_trouble import STOPPING
from grampus.domain.health.tracker import MEMORY_MS
from grampus.ledger.alerts.commands import ReportBrokenGpus, ReportWorker, ReportWorkerTrouble
from grampus.ledger.alerts.queries import list_silent_workers
from grampus.ledger.apply_versions import ALERT_VERSION, GPU_ALERT_VERSION, TROUBLE_ALERT_VERSION
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.scheduler.health.survey import Survey
from grampus.scheduler.proposing import propose_as_leader

Report = ReportWorker | ReportWorkerTrouble | ReportBrokenGpus
#: The apply version that each command needs, and its delay in ms.
_TERMS: dict[type[Report], tuple[int, int]] = {
    ReportWorker: (ALERT_VERSION, 300_000),
    ReportWorkerTrouble: (TROUBLE_ALERT_VERSION, 45_000),
    ReportBrokenGpus: (GPU_ALERT_VERSION, 0),
}


class EarlierAlerts:
    def __init__(self, proposer: Proposer, reads: RunReaders, clock: Clock, survey: Survey) -> None:
        self._proposer, self._query = proposer, reads.query_with_retries
        self._clock, self._survey = clock, survey
        #: When each problem began, and when each reported one was last seen, in ms since boot.
        self._since: dict[str, int] = {}
        self._reported: dict[str, int] = {}

    async def send(self, epoch: int) -> None:
        unreported = await self._query(list_silent_workers) if self._survey.silent else []
        ticks, reports = self._clock.ticks(), dict(self._reports(epoch, set(unreported)))
        self._since = {key: self._since.get(key, ticks) for key in reports}
        self._reported = {key: at for key, at in self._reported.items() if ticks - at < MEMORY_MS}
        for key, report in reports.items():
            if key in self._reported or await self._send(report, ticks - self._since[key]):
                self._reported[key] = ticks

    async def _send(self, report: Report, lasted: int) -> bool:
        version, delay = _TERMS[type(report)]
        if lasted < delay or not await self._query(RunQueries.has_version, version):
            return False
        return not await propose_as_leader(self._proposer, [report], 0)

    def _reports(self, epoch: int, silent: set[tuple[int, int]]) -> Iterator[tuple[str, Report]]:
        now = self._clock.now()
        for worker in self._survey.silent.values():
            if (period := (worker.session, worker.registered)) in silent:
                yield f"silent {period}", ReportWorker(now, epoch, *period)
        for name, each in self._survey.reports.items():
            if each.trouble not in ("", STOPPING):
                yield f"trouble {name}", ReportWorkerTrouble(now, epoch, each.session, each.trouble)
            if numbers := [number for number, _ in each.gpus]:
                report = ReportBrokenGpus(now, epoch, each.session, each.gpus)
                yield f"gpus {name} {numbers}", report
