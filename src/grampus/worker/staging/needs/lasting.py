"""The folders that outlast an attempt: its checkpoints, its datasets and Airflow's home.

They may be on a network disk, which must not hold up the event loop. So none is taken at once.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial

from grampus.domain.datasets.options import write_folders
from grampus.domain.training.engines import ENGINE_SECRET
from grampus.protocol import Invocation
from grampus.tasks.launch import plan
from grampus.worker.core.inputs import ResultRead
from grampus.worker.core.journal_state import Launched
from grampus.worker.datasets.work_paths import folders_of
from grampus.worker.process.warden_messages import Ended
from grampus.worker.staging.airflow_homes import has_home
from grampus.worker.staging.booked.checkpoint_sync import (
    FINAL_SYNC_TIMEOUT_S,
    describe_suspects,
    sync_checkpoints,
)
from grampus.worker.staging.needs.code import read_bundle, unpack
from grampus.worker.staging.needs.need import Deadline, Need

_OPENING = "opening the folder of its checkpoints"


class Checkpoints(Need):
    _warning = ""

    @staticmethod
    def applies(invocation: Invocation) -> bool:
        return bool(invocation.checkpoints)

    async def take(self, deadline: Deadline) -> None:
        disk = self.stores.checkpoints
        own, origin = self.invocation.checkpoints, self.invocation.checkpoint_origin
        self.say(_OPENING)
        if self.invocation.attempt > 1:  # Isolation may have been turned on or off since.
            others = await asyncio.to_thread(disk.elsewhere, own)
            origin = own if others else origin
        if origin:
            self.say("copying the checkpoints of the earlier run")
            deadline.postpone(await asyncio.to_thread(disk.size, origin))
            await asyncio.to_thread(disk.copy, origin, own)
            self.say(_OPENING)
        await asyncio.to_thread(disk.create, own)
        self.staged.checkpoints, self.has_more = own, True
        if self.invocation.attempt > 1:
            self.staged.resumes = bool(await asyncio.to_thread(os.listdir, disk.path(own)))
        self._warning = await asyncio.to_thread(
            describe_suspects, disk.path(own), self.stores.is_suspect
        )
        self.say("")

    def warnings(self) -> Sequence[str]:
        return [self._warning] if self._warning else []

    def adopt(self, record: Launched) -> None:
        if record.booked is not None and record.booked.checkpoints:
            self.staged.checkpoints, self.has_more = record.booked.checkpoints, True

    async def settle(self) -> Sequence[str]:
        if self.staged.checkpoints:
            path = self.stores.checkpoints.path(self.staged.checkpoints)
            await _unless_it_hangs(partial(sync_checkpoints, path, self.stores.is_suspect))
        return ()


class Datasets(Need):
    """It also records beside the checkpoints whether they are ahead of the datasets."""

    @staticmethod
    def applies(invocation: Invocation) -> bool:
        # The members of an engine need one path for their folders, as datasets do.
        has_engine = ENGINE_SECRET in invocation.secrets
        return (bool(invocation.datasets) or has_engine) and not invocation.refusal

    async def take(self, deadline: Deadline) -> None:
        stores, staged = self.stores, self.staged

        def on_progress(what: str) -> None:
            deadline.postpone()
            self.say(what)

        if self._has_deployed_files():
            await read_bundle(self)
        held, fetch = stores.tracking.held_folder(staged.stem), partial(self.fetch, deadline)
        await stores.datasets.lend(staged, staged.source or None, held, fetch, on_progress)
        if staged.checkpoints and (writes := write_folders(plan(self.invocation.spec).task)):
            from grampus.worker.datasets import unsaved_writes

            path, origin = stores.checkpoints.path, self.invocation.checkpoint_origin
            folders = path(staged.checkpoints), path(origin) if origin else None
            if await asyncio.to_thread(unsaved_writes.begin, *folders, staged.stem):
                assert staged.datasets is not None
                staged.datasets.warnings[unsaved_writes.describe_gap(writes.values())] = None

    def _has_deployed_files(self) -> bool:
        """Deployed files in a dataset's folder are copied from the bundle."""
        if self.staged.unpacked is None:
            return False
        deployed = self.staged.unpacked.contents.folders
        folders = folders_of(plan(self.invocation.spec).task).values()
        return any(os.path.normpath(f"/{folder}").rstrip("/") in deployed for folder in folders)

    def warnings(self) -> Sequence[str]:
        return () if self.staged.datasets is None else tuple(self.staged.datasets.warnings)

    def adopt(self, record: Launched) -> None:
        self.stores.datasets.adopt(self.staged)

    async def finish(self, ended: Ended, read: ResultRead) -> ResultRead:
        staged, is_saved = self.staged, bool(read.datasets or read.partitioned)
        if staged.checkpoints and staged.datasets is not None:
            from grampus.worker.datasets import unsaved_writes

            path = self.stores.checkpoints.path(staged.checkpoints)
            await _unless_it_hangs(
                partial(unsaved_writes.end, path, staged.stem, staged.datasets, is_saved=is_saved)
            )
        return read

    def release(self) -> None:
        self.stores.datasets.release(self.staged)


class Home(Need):
    @staticmethod
    def applies(invocation: Invocation) -> bool:
        return bool(invocation.bundle) and has_home(invocation)

    async def take(self, deadline: Deadline) -> None:
        stores, staged, invocation = self.stores, self.staged, self.invocation
        bundle = invocation.dated_bundle
        if invocation.home and invocation.home.bundle != invocation.bundle:
            bundle = invocation.home.bundle
        assert bundle is not None
        assert staged.folder is not None
        deployed = await unpack(self, bundle, staged.since)
        try:
            staged.home = await asyncio.to_thread(
                stores.homes.open, invocation, staged.folder, deployed.path
            )
        finally:
            stores.bundles.release(bundle)


async def _unless_it_hangs(work: Callable[[], object]) -> None:
    """A hanging disk must not hold back the result."""
    with suppress(TimeoutError):
        async with asyncio.timeout(FINAL_SYNC_TIMEOUT_S):
            await asyncio.to_thread(work)
