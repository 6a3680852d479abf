"""Notices when the node of `grampus up` lacks a stored file. In a cluster, `blob_repair` does."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from contextlib import suppress

from grampus.domain.health.condition import Condition, Unknown
from grampus.domain.health.files import FILES_LOST, FileCheck, judge_files
from grampus.errors import GrampusError
from grampus.server.maintenance.blob_survey import BlobSurvey

#: Time before the first check and while files are lost, and the time otherwise, in seconds.
SHORT_INTERVAL_S, INTERVAL_S = 30.0, 600.0


class StandaloneFiles:
    def __init__(self, survey: BlobSurvey) -> None:
        self._survey = survey
        #: The number of lost files; None before the first check.
        self.lost: int | None = None

    async def check(self) -> FileCheck:
        found = await self._survey.summarize(await self._survey.take((), _ask_nobody))
        self.lost = found.lost.count
        return found

    def conditions(self) -> Iterable[Condition | Unknown]:
        return [Unknown(FILES_LOST)] if self.lost is None else judge_files(self.lost, 0, ())

    async def run(self) -> None:
        """Runs until it is cancelled."""
        while True:
            await asyncio.sleep(INTERVAL_S if self.lost == 0 else SHORT_INTERVAL_S)
            with suppress(GrampusError):
                await self.check()


async def _ask_nobody(server: int, hashes: list[str]) -> None:
    return None
