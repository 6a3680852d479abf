"""Constructs what attempts use on a worker: their folders, variables, environments and GPUs."""

from __future__ import annotations

import asyncio
import os
import sys
import time
from collections.abc import Callable, Coroutine, Sequence, Set
from contextlib import nullcontext, suppress
from pathlib import Path
from typing import Any, NamedTuple

from msgspec.structs import replace

from grampus.clock import Clock
from grampus.domain.copy_status import COPIES_FOLDER, COPIES_VARIABLE, WORKER_VARIABLE
from grampus.http_client.contact import CONTACT_VARIABLE, ContactFile
from grampus.ids import content_hash
from grampus.protocol import Message
from grampus.storage.blob_store import LocalBlobStore
from grampus.system.side_work import contained
from grampus.tasks.installer.variables import installer_environment, pack_settings
from grampus.tasks.launch import LaunchSettings
from grampus.tasks.own_temporary import SHARES_TMPDIR
from grampus.worker.core.inputs import FillsDisk
from grampus.worker.disk.fillers import FillerWatch
from grampus.worker.disk.largest import describe_largest
from grampus.worker.endpoints.ports import Ports
from grampus.worker.endpoints.spark_servers import SparkServers
from grampus.worker.gpus.monitor import GpuMonitor
from grampus.worker.offer import Offer
from grampus.worker.output.logs import AttemptLogs
from grampus.worker.output.masked_results import MaskedResults
from grampus.worker.output.results import Results
from grampus.worker.power_cuts import PowerCuts
from grampus.worker.process.file_tree import remove
from grampus.worker.process.isolation.walls import MOUNTS
from grampus.worker.staging.airflow_homes import AirflowHomes
from grampus.worker.staging.area import Area, Areas
from grampus.worker.staging.blob_transfer import BlobTransfer
from grampus.worker.staging.booked.checkpoints import CheckpointDirectory
from grampus.worker.staging.booked.process import BookedProcesses
from grampus.worker.staging.bundles import Bundles
from grampus.worker.staging.datasets.lending import DatasetLending
from grampus.worker.staging.datasets.room import DiskRoom
from grampus.worker.staging.environment import task_environment
from grampus.worker.staging.environments.dependencies import SharedFolders
from grampus.worker.staging.environments.installer_cache import repair_cache
from grampus.worker.staging.kept_folders import discard_suspects
from grampus.worker.staging.mlflow_port import MlflowPort
from grampus.worker.staging.needs.need import Stores
from grampus.worker.staging.output_reader import OutputReader
from grampus.worker.staging.preparation import Preparation
from grampus.worker.staging.ssh.launchers import with_ssh
from grampus.worker.staging.staged_attempt import StagedAttempt
from grampus.worker.staging.staged_attempts import StagedAttempts, split_stem
from grampus.worker.staging.task_home import with_installer_cache, with_task_home
from grampus.worker.staging.temporary_folders import OF_TEAM, TemporaryFolders
from grampus.worker.staging.unused_copies import NotebookCopies, remove_unused_copies
from grampus.worker.staging.waiting_results import WaitingResults
from grampus.worker.staging.work_folders import WorkFolders
from grampus.worker.staging.write_history import WriteHistory
from grampus.worker.teams.folders import TeamFolders, list_teams
from grampus.worker.teams.gaps import find_docker, find_gap, find_uncovered
from grampus.worker.teams.guard import guard_team_folders
from grampus.worker.teams.paths import account_homes
from grampus.worker.teams.surprises import find_surprises
from grampus.worker.teams.surroundings import Surroundings, Variables

#: The least time between two updates of the walls. With many teams, it grows with their duration.
WALLS_INTERVAL_S, _PAUSE_FACTOR, _MAX_PAUSE_S = 5.0, 200, 60.0

#: How often a nearly full disk is measured, in seconds.
_LARGEST_S = 60.0


class WorkerCalls(NamedTuple):
    """The methods of `Worker` that the parts of its workspace call."""

    request: Callable[[Message, float], Coroutine[Any, Any, Message]]
    start_task: Callable[[Coroutine[Any, Any, None]], asyncio.Task[None] | None]
    handle_inputs: Callable[..., None]
    send_health: Callable[[], None]
    secret_folder: Callable[[int], str]
    on_log_without_launch: Callable[[int, str, int], None]
    has_mounts: Callable[[], bool]
    isolation: Callable[[], str]


class Workspace:
    def __init__(
        self,
        folder: Path,
        *,
        name: str,
        folder_id: str,
        cluster: str,
        offer: Offer,
        blobs: LocalBlobStore,
        state: Path | None,
        pass_env: Sequence[str],
        warm: bool,
        leased: bool,
        authority: Path | None,
        clock: Clock,
        calls: WorkerCalls,
    ) -> None:
        """The settings are those of `Worker`."""
        for part in ("", "attempts", "bundles", "metrics"):
            (folder / part).mkdir(mode=0o700, parents=True, exist_ok=True)
        self._folder, self._offer, self._authority = folder.absolute(), offer, authority
        self._is_warm, self._clock, self._calls = warm, clock, calls
        self.gpus = GpuMonitor(
            offer.gpus,
            name,
            clock,
            lambda: self.staged.gpu_users(),
            calls.send_health,
            in_use=offer.gpu_in_use,
        )
        environ = with_task_home(os.environ, folder)
        env = task_environment(environ, sys.executable, state, pass_env)
        env |= {WORKER_VARIABLE: name, **self.gpus.hiding_variables()}
        if "TMPDIR" in pass_env:
            env[SHARES_TMPDIR] = "1"
        # Several workers can have the same TMPDIR, even on different machines.
        mark = content_hash(os.fsencode(f"{folder_id} {name} {folder.resolve()}"))[:8]
        self._temporary = os.path.abspath(f"{env.get('TMPDIR') or '/tmp'}/grampus-{mark}")
        for_installers = with_installer_cache(environ, folder)
        installer = installer_environment(env, for_installers)
        self._variables = Variables(env, for_installers, installer)
        #: The worker's own one comes first, and new checkpoints go to the last.
        self._disks = [CheckpointDirectory(folder / "checkpoints", folder_id or name)]
        if offer.checkpoint_dir is not None:
            self._disks.append(CheckpointDirectory.open_shared(Path(offer.checkpoint_dir), cluster))
        self.checkpoint_folder = self._disks[-1].id
        self.transfer = BlobTransfer(blobs, calls.request)
        self._room = DiskRoom(self.transfer)
        self.power_cuts = PowerCuts(folder, clock.now)
        self._ports, self._spark = Ports(), SparkServers(folder)
        self.mlflow = MlflowPort(folder, authority)
        self._booked = BookedProcesses(self.gpus.inventory, self.gpus.check)
        paths = replace(offer.paths, cluster=cluster)
        self.areas = Areas(self._make_area, calls.isolation, paths, folder, offer.trusted_work)
        #: What keeps mounts below `full`, or None until that has been checked.
        self.isolation_gap: str | None = None
        #: What isolation changes without an error, or None until that has been checked.
        self.surprises: list[str] | None = None
        self.logs = AttemptLogs(folder / "attempts", also=self.areas)
        self.logs.teams = self.areas.teams
        self._results = Results(folder / "attempts", self.logs, blobs)
        self._masked = MaskedResults(folder / "attempts", self.logs, self._results)
        self.staged: StagedAttempts = StagedAttempts(
            self.areas,
            leased,
            calls.start_task,
            calls.handle_inputs,
            calls.on_log_without_launch,
            self.gpus,
        )
        self.transfer.disk.count_tasks = self.staged.count_tasks
        #: While its disk is nearly full, its largest folders in words, and when they were measured.
        self.largest, self._largest_at = "", 0.0
        self.image_support = self.areas.common.shared.image_support
        self._waiting_results = WaitingResults(
            self.staged.running,
            self.areas.scratch_folder,
            self.transfer,
            self.areas.common.shared.set_waiting,
        )

    def _make_area(self, name: str) -> Area:
        """`name` is a team, or "" for the work without one. Raises OSError."""
        calls, transfer = self._calls, self.transfer
        team, around, view, variables, disks = None, None, None, self._variables, self._disks
        top = given = own = self._folder
        temporary = TemporaryFolders(self._temporary)
        if name:
            team = TeamFolders(self._folder, name)
            top, given, own = team.top, team.given, team.own
            disks = [each.for_team(team.key) for each in disks]
            for each in disks[1:]:
                each.create("")
            roots = [each.root for each in disks[1:]]
            around = Surroundings(variables, team, calls.isolation(), self._authority, roots)
            around.refresh(self.areas.paths)
            view, variables = around.view, around.variables()
            shown = f"{variables.tasks['TMPDIR']}/{OF_TEAM}"
            temporary = TemporaryFolders(f"{team.tmp}/{OF_TEAM}", shown)
        contact, copies = ContactFile(given / "contact"), own / COPIES_FOLDER
        if not name:
            self.mlflow.contact = str(contact.path)
        breaks_ssh = view is not None and not view.has_mounts
        for_tasks = with_ssh(variables.tasks, given / "ssh", account_homes() if breaks_ssh else ())
        env = {**for_tasks, COPIES_VARIABLE: str(copies), CONTACT_VARIABLE: str(contact.path)}
        settings = LaunchSettings(
            env=env, warm=self._is_warm, installer=pack_settings(variables.kernels)
        )
        discard_suspects(given, self.power_cuts.is_suspect)
        shared = SharedFolders(
            given,
            variables.installers,
            self._clock,
            transfer.path,
            calls.send_health,
            calls.request,
            transfer,
        )
        history, homes = WriteHistory(top / "habits"), AirflowHomes(disks, calls.has_mounts)
        records = team.records / "datasets" if team else None
        datasets = DatasetLending(
            own,
            transfer,
            self._clock.now,
            calls.has_mounts,
            records,
            self._room,
        )
        bundles = Bundles(given / "bundles")
        work_folders = WorkFolders(own / "copies", os.urandom(8).hex(), history)
        transfer.disk.stores += (
            bundles.list_idle,
            work_folders.list_idle,
            NotebookCopies(copies).list_idle,
        )
        stores = Stores(
            folder=self._folder,
            settings=settings,
            transfer=transfer,
            bundles=bundles,
            work_folders=work_folders,
            shared=shared,
            booked=self._booked,
            checkpoints=disks[-1],
            is_suspect=self.power_cuts.is_suspect,
            datasets=datasets,
            homes=homes,
            temporary=temporary,
            spark=self._spark,
            mlflow=self.mlflow,
            team=team,
            view=view,
        )
        authority = self._authority if around is None else around.authority
        preparation = Preparation(stores, history, self._ports, calls.secret_folder, authority)
        output = OutputReader(
            self._results,
            self._masked,
            transfer,
            preparation.tracking,
            shared.set_waiting,
            datasets,
            calls.handle_inputs,
            around,
        )
        return Area(
            team, around, preparation, output, shared, datasets, homes, contact, copies, temporary
        )

    def recover(self, adopted: Set[str]) -> None:
        """Cleans up after earlier processes. `adopted` has the stems of their live attempts."""
        for team in list_teams(self._folder) if self._calls.isolation() else ():
            with contained("opening a team's folder"):
                self.areas.open(team)
        for area in self.areas:
            with contained("cleaning up a team's folder") if area.team else nullcontext():
                area.datasets.recover(set(adopted))
                area.temporary.recover()

    async def wait_until_ready(self) -> None:
        """Waits until the worker knows what it can offer."""
        await self.gpus.first_reading()  # Else the leader would take the worker for one without.
        await self.image_support.first_check()
        with suppress(TimeoutError):  # A network disk may hang.
            await asyncio.wait_for(self._check_isolation(), WALLS_INTERVAL_S)
        if (since := self.power_cuts.unrepaired_since()) is not None:
            with contained("checking uv's cache after a power cut"):
                await asyncio.to_thread(self._repair_caches, since)
                self.power_cuts.on_repaired()

    async def _check_isolation(self) -> None:
        if os.geteuid() and self._calls.isolation() == MOUNTS:
            running = self.staged.running_in_teams()
            with contained("checking the folders for isolation"):
                self.isolation_gap = await asyncio.to_thread(self._find_gap, running)
        if self.surprises is None and (method := self._calls.isolation()):
            with contained("checking what isolation hides"):
                self.surprises = await asyncio.to_thread(
                    find_surprises,
                    self._variables.tasks,
                    self.areas.paths,
                    self._folder,
                    has_mounts=method == MOUNTS,
                )

    def _find_gap(self, running: Sequence[StagedAttempt]) -> str:
        walls = {
            each.team.team: each.around.view.walls
            for each in self.areas
            if each.team and each.around
        }
        for attempt in running:
            if path := find_uncovered(walls[attempt.team], attempt.shim):
                run = split_stem(attempt.stem)[0]
                return f"run {run} began before {path} was closed. Restart it, or wait for its end"
        paths = self.areas.paths
        return find_gap(paths, self._folder) or find_docker(paths, self._folder)

    async def keep_walls(self, on_new_level: Callable[[], None]) -> None:
        """Follows changes on the machine while it has teams, until it is cancelled."""
        await asyncio.sleep(WALLS_INTERVAL_S)
        while True:
            began, before = time.monotonic(), (self.isolation_gap, self.surprises or [])
            if has_teams := any(area.team for area in self.areas):
                await asyncio.to_thread(self.areas.refresh)
            if has_teams or self.isolation_gap != "" or self.surprises is None:
                await self._check_isolation()
            if (self.isolation_gap, self.surprises or []) != before:
                on_new_level()
            took = time.monotonic() - began
            await asyncio.sleep(WALLS_INTERVAL_S + min(_PAUSE_FACTOR * took, _MAX_PAUSE_S))

    def _repair_caches(self, since: int) -> None:
        repair_cache(self._variables.installers, self._folder, since)
        for team in list_teams(self._folder):
            guard_team_folders()
            remove(str(TeamFolders(self._folder, team).build / ".cache"))

    async def watch_disk_use(self) -> None:
        await self.areas.common.preparation.tracking.enforce_caps(self._check_room)

    async def keep_disk_reserve(self) -> None:
        await self.transfer.disk.watch(self._clock.now)

    async def stop_fillers(self) -> None:
        def stop(n: int, reason: str) -> None:
            self._calls.handle_inputs(FillsDisk(n, reason))

        places = (str(self._folder), os.path.dirname(self._temporary))
        await FillerWatch(places, self.staged.writers, self._clean_up, stop, self._clock.now).run()

    async def _clean_up(self) -> None:
        for area in self.areas:
            area.temporary.sweep()
        await self.transfer.disk.keep_reserve(self._clock.now())

    async def _find_largest(self) -> None:
        if not self.transfer.disk.short_of:
            self.largest = ""
        elif not self.largest or time.monotonic() >= self._largest_at + _LARGEST_S:
            self._largest_at, temporary = time.monotonic(), os.path.dirname(self._temporary)
            with suppress(OSError):
                self.largest = await asyncio.to_thread(describe_largest, self._folder, temporary)

    async def _check_room(self) -> None:
        for area in self.areas:
            area.datasets.copies.evict()
            area.temporary.sweep()
            if area.team is not None:
                await asyncio.to_thread(area.preparation.tracking.metrics.enforce_caps)
        await self._waiting_results.check()
        await self._find_largest()

    async def remove_unused_copies(self) -> None:
        await remove_unused_copies(lambda: [area.copies for area in self.areas], self._clock)
