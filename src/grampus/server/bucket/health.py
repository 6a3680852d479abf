"""Reports to the ledger whether this server can use the bucket.

Followers check too, so that a missing key shows before one of them has to lead.
"""

from __future__ import annotations

from grampus.domain.cluster.bucket import BucketUnavailable
from grampus.ledger.bucket.commands import ReportBucket
from grampus.ledger.bucket.queries import Setting, reported_problem
from grampus.server.bucket.transfers import Transfers

#: Time between checks of a healthy bucket, and how long a problem lasts before a leader hands
#: over because of it, in ms.
CHECK_MS, ALERT_MS = 15_000, 60_000


class Health:
    def __init__(self, transfers: Transfers, server: str) -> None:
        self._transfers, self._server = transfers, server
        #: The generation of the setting that has passed a full check; 0 after a failure.
        self._passed = 0
        #: When the last check passed, and when the present problem began, in ms since boot.
        self._checked = 0
        self._since: int | None = None
        self._has_alerted = False
        #: Why this server can't move blobs, or "". Set by the owner.
        self.stuck = ""

    async def check(self, setting: Setting) -> None:
        if not (setting.active or setting.has_objects):
            return
        transfers, ticks = self._transfers, self._transfers.clock.ticks()
        problem = transfers.take_failure() or await self._probe(setting, ticks) or self.stuck
        if not problem:
            self._since, self._has_alerted = None, False
        else:
            self._passed = 0
            self._since = ticks if self._since is None else self._since
        reported, has_alerted = await transfers.query(reported_problem, self._server)
        is_due = self._since is not None and ticks - self._since >= ALERT_MS
        alert = bool(problem) and (has_alerted or (is_due and not self._has_alerted))
        if (problem, alert) != (reported, has_alerted):
            await transfers.commit(
                ReportBucket(transfers.clock.now(), self._server, problem, alert)
            )
        self._has_alerted |= alert

    async def _probe(self, setting: Setting, ticks: int) -> str:
        has_passed = self._passed == setting.generation
        if has_passed and ticks - self._checked < CHECK_MS:
            return ""
        try:
            bucket = await self._transfers.connect(setting.url)
            await bucket.require_marker()
            if setting.active and not has_passed:
                await bucket.check(f"{self._transfers.history}/checks")
        except BucketUnavailable as error:
            return str(error)
        self._passed, self._checked = setting.generation, ticks
        return ""
