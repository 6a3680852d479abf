"""Sends a task to another worker if its data doesn't fit on the disk of the first."""

from __future__ import annotations

from msgspec.structs import replace

from grampus.domain.cluster.small_disks import is_small_disk
from grampus.domain.run import AttemptState
from grampus.ledger.runs.commands import ReportAttempt
from grampus.scheduler.core.scheduler import Scheduler


def excuse_small_disk(scheduler: Scheduler, report: ReportAttempt) -> ReportAttempt:
    """Returns the report to propose. A returned attempt doesn't count as a retry."""
    has_started = report.exit is not None or report.took is not None
    if report.state != AttemptState.FAILED or has_started or not is_small_disk(report.error):
        return report
    worker = scheduler.workers.get(report.session)
    attempt = scheduler.live.get(report.session, {}).get(report.n)
    if worker and attempt and scheduler.avoidance.may_fit_elsewhere(worker, attempt):
        return replace(report, state=AttemptState.CANCELLED)
    return report
