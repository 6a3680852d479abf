"""Keeps the driver's state of each attempt between `Prepare` and `Drop`: a background task, the
process to launch, and the slot in which it runs.

Work that needs no waiting is done, and reported to the core, before the call returns. All other
work runs in one background task per attempt. If the attempt is dropped meanwhile, the result is
discarded. `preparation` and `output_reader` do the work; the core decides what follows from it.
"""

from __future__ import annotations

import asyncio
import os
import sys
import time
from collections.abc import Callable, Collection, Coroutine, Iterable, Mapping
from typing import Any, NamedTuple

from msgspec.structs import replace

from grampus.domain.cluster.lease import KEEP, lease_of
from grampus.domain.process_use import process_use
from grampus.domain.run import AttemptState
from grampus.domain.workflow import Endpoint, Python, Shell
from grampus.protocol import Invocation, MakeEnvironment, ReadLog
from grampus.system.core_dumps import CORE_DUMPS
from grampus.system.side_work import contained, log_failure
from grampus.tasks.launch import TaskFailure, plan
from grampus.worker.core.inputs import (
    CacheHit,
    PreparationDelayed,
    Prepared,
    PrepareFailed,
    ResultRead,
    WorkerInput,
)
from grampus.worker.core.journal_state import BookedRecord, EndpointRecord, Launched
from grampus.worker.disk.fillers import Writer
from grampus.worker.gpus.monitor import GpuMonitor, GpuUser
from grampus.worker.output.masked_results import clean_output
from grampus.worker.output.secret_masking.finished_files import raw_stem
from grampus.worker.process.warden_messages import (
    Ended,
    Launch,
    LaunchSecrets,
)
from grampus.worker.reuse.process_key import shared_process
from grampus.worker.staging.area import Area, Areas
from grampus.worker.staging.booked.checkpoint_sync import keep_synced
from grampus.worker.staging.booked.limits import limits_of, record_of
from grampus.worker.staging.booked.process import CannotStartHere
from grampus.worker.staging.checks.sharing import Arrivals
from grampus.worker.staging.environments.dependencies import NONE
from grampus.worker.staging.launching.steps import spark_access
from grampus.worker.staging.needed_blobs import needed_inputs
from grampus.worker.staging.staged_attempt import StagedAttempt
from grampus.worker.staging.transfer_meter import Meter


class AttemptNeeds(NamedTuple):
    """The demands of an attempt on its worker, as declared by its task."""

    slots: int
    #: Its output file will be written by a shell command, not by the runner.
    shell: bool
    #: Lease in ms; None if the attempt is always kept.
    lease: int | None
    #: None for a task that is not an endpoint.
    endpoint: EndpointRecord | None = None
    booked: BookedRecord | None = None


class RunningAttempt(NamedTuple):
    n: int
    #: Path of its files in the folder `attempts`, without suffix: `<run>/<task>.<attempt>`.
    stem: str
    slot: int


def split_stem(stem: str) -> tuple[str, str, int]:
    """Returns run, task and number of the attempt with these files."""
    run, _, name = stem.partition("/")
    task, _, attempt = name.rpartition(".")
    return run, task, int(attempt)


class StagedAttempts:
    """The attempts of which the driver keeps a state, by number."""

    def __init__(
        self,
        areas: Areas,
        leased: bool,
        start_task: Callable[[Coroutine[Any, Any, None]], asyncio.Task[None] | None],
        on_input: Callable[[WorkerInput], None],
        on_log: Callable[[int, str, int], None],
        gpus: GpuMonitor,
    ) -> None:
        """If `leased` is not set, attempts have no leases. `start_task` returns None if the worker
        is not running any more. `on_input` passes the results to the core. `on_log` gets number,
        stem and size of stderr of an attempt that has a log although it was never launched."""
        self._on_log = on_log
        self._gpus = gpus
        self._areas = areas
        self._leased = leased
        self._start_task = start_task
        self._on_input = on_input
        self._arrivals = Arrivals()
        self._staged: dict[int, StagedAttempt] = {}
        #: Attempts of earlier processes that are not over, each with `EndpointRecord.folder` or "".
        self._adopted: dict[int, str] = {}

    def count_tasks(self) -> int:
        return sum(not staged.port for staged in self._staged.values())

    def blobs_in_use(self) -> set[str]:
        """Returns the blobs that attempts may still read or upload."""
        hashes = set[str]()
        for staged in self._staged.values():
            hashes |= staged.blobs
            if staged.invocation is not None:
                hashes.update(blob.hash for blob in needed_inputs(staged.invocation))
        return hashes

    def get(self, n: int) -> StagedAttempt | None:
        return self._staged.get(n)

    def _area(self, staged: StagedAttempt) -> Area:
        return self._areas.open(staged.team)

    def needs(self, invocation: Invocation) -> AttemptNeeds:
        """Returns the needs of an attempt."""
        try:
            made = plan(invocation.spec)
        except TaskFailure:
            # The preparation of this attempt will fail with the same error and report it.
            return AttemptNeeds(1, True, self._lease(None))
        lease = self._lease(made.task.lease)
        booked = record_of(made.task, invocation) if made.is_booked else None
        if made.task.endpoint is None or invocation.endpoint is None:
            return AttemptNeeds(made.task.slots, made.is_shell, lease, None, booked)
        record = _endpoint_record(made.task.endpoint, invocation)
        slots = made.task.slots if made.task.engine else 0
        return AttemptNeeds(slots, made.is_shell, lease, record, booked)

    def _lease(self, declared: int | None) -> int | None:
        lease = lease_of(declared)
        return lease if self._leased and lease != KEEP else None

    def adopt(self, record: Launched) -> None:
        """Continues an attempt that an earlier process has launched."""
        staged = self._staged[record.n] = StagedAttempt(record.n, None, record.stem, record.shell)
        staged.mlflow = record.mlflow
        self._areas.add(staged, record.team)
        if record.endpoint is not None:
            staged.port, spark = record.endpoint.port, record.endpoint.spark
            staged.endpoint_secrets = record.endpoint.secret, spark.token if spark else ""
        if record.booked is not None:
            staged.gpus = record.booked.gpus
        self._adopted[record.n] = "" if record.endpoint is None else record.endpoint.folder
        if record.secrets:
            self._area(staged).output.mask(staged, None)
        self._area(staged).preparation.adopt(staged, record)

    def hold_lost(self, records: Iterable[Launched]) -> None:
        """Saves the folders of jobs that have died with an earlier warden."""
        for record in records:
            with contained("saving the folder of a lost job"):
                tracking = self._areas.open(record.team).preparation.tracking
                tracking.hold_lost(record.stem, record.folder, has_secrets=record.secrets)

    def prepare(self, record: Launched, invocation: Invocation) -> None:
        """Prepares an attempt. The core gets `Prepared` or `PrepareFailed`."""
        n = record.n
        staged = self._staged[n] = StagedAttempt(n, invocation, record.stem, record.shell)
        staged.gpus, staged.mlflow = invocation.gpus, record.mlflow
        staged.since = self._arrivals.add(
            invocation.run, invocation.task, invocation.attempt, time.monotonic()
        )
        try:
            self._areas.add(staged, record.team)
        except (CannotStartHere, OSError, TaskFailure) as error:
            self._on_input(PrepareFailed(n, AttemptState.CANCELLED, f"returned: {error}"))
            return
        try:
            if invocation.secrets:
                CORE_DUMPS.forbid()
                self._area(staged).output.mask(staged, invocation.secrets)
            answer = self._area(staged).preparation.prepare_now(staged)
        except Exception as error:
            answer = _not_prepared(staged, error)
        if answer is False:
            staged.task = self._start_task(self._prepare(staged))
        else:
            self._on_input(self._prepared(staged) if answer is True else answer)

    async def _prepare(self, staged: StagedAttempt) -> None:
        meter = self._meter(staged)
        try:
            with meter:
                answer = await self._area(staged).preparation.prepare(staged)
        except Exception as error:
            answer = _not_prepared(staged, error)
        staged.task = None
        if self._staged.get(staged.n) is not staged:
            self._release(staged)
        elif isinstance(answer, CacheHit):
            self._on_input(answer)
        elif isinstance(answer, PrepareFailed):
            if answer.stderr:
                self._on_log(staged.n, staged.stem, answer.stderr)
            self._on_input(answer)
        else:
            self._on_input(replace(self._prepared(staged), transfers=meter.result()))

    def _meter(self, staged: StagedAttempt) -> Meter:
        shared = self._area(staged).shared

        def say(text: str) -> None:
            # For an endpoint, each new text would be a write to the ledger.
            if staged.invocation is None or staged.invocation.endpoint is None:
                shared.set_waiting(staged.n, text)

        return Meter(say, lambda: shared.waiting().get(staged.n, ""))

    def _prepared(self, staged: StagedAttempt) -> Prepared:
        used = staged.dependencies or NONE
        return Prepared(
            staged.n,
            staged.port,
            used.names,
            staged.folder_record,
            endpoint_folder=(staged.folder or "") if staged.port else "",
            image="" if used.image is None else used.image.description,
            warnings=self._area(staged).preparation.warnings(staged),
        )

    def delays(self, waiting: Mapping[int, str]) -> list[PreparationDelayed]:
        """Returns the delays of services. `waiting`: what each attempt waits for, by number.

        Interpreters are left out: the ledger takes one whose health is known for one that has
        started, and would not start it on another worker."""
        return [
            PreparationDelayed(n, what)
            for n, what in waiting.items()
            if (staged := self._staged.get(n)) is not None and _starts_again(staged)
        ]

    def launch(self, n: int) -> Launch | None:
        """Returns the request that launches a prepared attempt."""
        staged = self._staged[n]
        process = staged.process
        if process is None:
            return None
        assert staged.invocation is not None
        made = plan(staged.invocation.spec)
        task = made.task
        has_own_python = process.argv[0] != sys.executable
        secrets = None
        if staged.has_secrets:
            files = staged.secret_files
            folder = os.path.dirname(next(iter(files.values()))) if files else ""
            clean = clean_output(staged.stem, staged.masks)
            # Without mounts, hidden files are links, which can't be followed from within an image.
            is_hidden = staged.invocation.hides_secrets and not task.image
            secrets = LaunchSecrets(staged.invocation.secrets, files, folder, clean, is_hidden)
        shared = None
        if process.is_shared:
            assert staged.folder is not None
            seal = staged.dependencies.environment_seal if staged.dependencies else None
            cleanings = seal.cleanings if seal else 0
            shared = shared_process(staged.invocation, process, staged.folder, cleanings)
        return Launch(
            n=n,
            argv=process.argv,
            env=process.env,
            cwd=process.cwd,
            timeout=task.timeout,
            grace=task.grace,
            stem=staged.stem if secrets is None else raw_stem(staged.stem),
            warm=None if has_own_python else staged.module,
            warm_elsewhere=staged.module if has_own_python else None,
            slots=0 if staged.port and not task.engine else task.slots,
            spec=process.spec,
            lease=self._lease(task.lease),
            secrets=secrets,
            reuse=shared,
            step=staged.step,
            limits=limits_of(task, staged.invocation) if made.is_booked else None,
            fails_on_term=not isinstance(task.action, Shell | Python),
            libraries=staged.libraries,
            cold_reason=staged.cold_reason,
            walls=staged.walls,
            hidden=None if staged.team else self._areas.hidden,
            writes_dataset=bool(task.writes),
            mounts=shown.mounts if (shown := staged.datasets or staged.home) else (),
            read_only=tuple(staged.datasets.read_only.values()) if staged.datasets else (),
        )

    def read(self, n: int, ended: Ended) -> None:
        """Reads the result of an ended attempt. The core gets `ResultRead`."""
        staged = self._staged[n]
        try:
            area = self._area(staged)
            has_more = staged.gpus or area.preparation.has_more(staged)
            read = None if has_more else area.output.read_now(staged, ended)
        except Exception as error:
            read = _not_read(staged, error)
        if read is not None:
            self._on_input(read)
        else:
            staged.task = self._start_task(self._read(staged, ended))

    async def _read(self, staged: StagedAttempt, ended: Ended) -> None:
        try:
            area = self._area(staged)
            changed = await area.preparation.settle(staged)
            with self._meter(staged) as meter:
                read = await area.output.read(staged, ended)
            read = replace(read, warnings=(*changed, *read.warnings), transfers=meter.result())
            if staged.step is not None:
                area.preparation.sharing.on_written(staged.step, staged.n, read.datasets)
            read = await area.preparation.finish(staged, ended, read)
        except Exception as error:
            read = _not_read(staged, error)
        if staged.gpus:
            has_failed = ended.cause in ("timeout", "stall") or (
                ended.cause == "exit" and ended.exit != 0
            )
            with contained("reading the GPUs of an attempt"):
                gpu = await self._gpus.outcome(staged.n, staged.gpus, has_failed)
                read = replace(read, gpu=gpu)
        staged.task = None
        if self._staged.get(staged.n) is staged:
            self._on_input(read)

    def make_environment(self, request: MakeEnvironment) -> None:
        """Makes an environment for attempts that the server will assign when it exists."""
        with contained("making an environment"):
            self._areas.close_bucket(request.bucket)
            self._start_task(self._areas.open(request.team).preparation.make_environment(request))

    def set_secrets(self, n: int, values: Mapping[str, str]) -> None:
        """Takes the secrets of an attempt that an earlier process has launched, which the warden
        has kept."""
        staged = self._staged.get(n)
        if staged is not None and staged.masks is None:
            CORE_DUMPS.forbid()
            self._area(staged).output.mask(staged, values)

    def on_warden_ready(self) -> None:
        """Called when a warden is ready, and all attempts that it has are known here."""
        stems = {staged.stem for staged in self._staged.values()}
        for area in self._areas:
            area.on_warden_ready(stems)

    def collect_metrics(self, staged: StagedAttempt) -> int:
        """See `OutputReader.collect_metrics`."""
        return self._area(staged).output.collect_metrics(staged)

    def explain(self, staged: StagedAttempt, error: str) -> str:
        """See `OutputReader.explain`."""
        return self._area(staged).output.explain(error)

    def with_process_use(self, staged: StagedAttempt, ended: Ended) -> Ended:
        """Adds the record for a step that had its own process, and learns from that of others."""
        if staged.why_own_process is not None:
            return replace(ended, process=process_use(why_new=staged.why_own_process))
        if staged.step is not None and ended.process is not None and ended.exit == 0:
            sharing = self._area(staged).preparation.sharing
            sharing.on_ended(staged.step, staged.function, ended.process)
        return ended

    def has_left_more(self, staged: StagedAttempt, ended: Ended) -> bool:
        """Returns True if an ended attempt has more to report than its result. Call it after
        `collect_metrics`."""
        area = self._area(staged)
        area.preparation.on_ended(staged, ended)
        self._areas.stop_watching_locks(staged)
        return area.preparation.has_more(staged) or area.output.has_left_more(staged, ended)

    async def sync_checkpoints(self) -> None:
        """Syncs the checkpoints of running attempts, until it is cancelled."""

        def find_users() -> dict[str, StagedAttempt]:
            return {each.checkpoints: each for each in self._staged.values() if each.checkpoints}

        async def sync(folder: str) -> float:
            staged = find_users().get(folder)
            area = self._areas.common if staged is None else self._area(staged)
            return await area.preparation.sync_checkpoints(folder)

        await keep_synced(lambda: set(find_users()), sync)

    def set_slot(self, n: int, slot: int | None, shim: int) -> None:
        staged = self._staged.get(n)
        if staged is not None:
            staged.slot, staged.shim = slot, shim
            if staged.invocation and staged.invocation.members[1:] and staged.probing is None:
                staged.probing = self._start_task(_probe_members(staged, staged.invocation))

    def unreached(self) -> dict[int, str]:
        """Returns `Load.unreached`."""
        return {n: each.unreached for n, each in self._staged.items() if each.unreached}

    def running(self) -> list[RunningAttempt]:
        """Returns the attempts that run now."""
        return [
            RunningAttempt(n, staged.stem, staged.slot)
            for n, staged in self._staged.items()
            if staged.slot is not None
        ]

    def writers(self) -> list[Writer]:
        """Returns the running attempts, with the folders that are theirs alone."""
        found = []
        for n, staged in self._staged.items():
            if staged.slot is not None:
                record, image = staged.folder_record, (staged.dependencies or NONE).image
                folders = (
                    self._area(staged).temporary.path(n) if staged.temporary else None,
                    record.path if record else staged.folder,
                    str(image.scratch) if image else None,
                )
                found.append(Writer(n, staged.shim, list(filter(None, folders))))
        return found

    def running_in_teams(self) -> list[StagedAttempt]:
        running = (each for each in self._staged.values() if each.slot is not None)
        return [each for each in running if each.team and each.shim]

    def gpu_users(self) -> list[GpuUser]:
        """Returns the attempts that have GPUs."""
        return [
            GpuUser(n, staged.gpus, staged.slot is not None, self._metrics_path(staged))
            for n, staged in self._staged.items()
            if staged.gpus
        ]

    def _metrics_path(self, staged: StagedAttempt) -> str:
        metrics = self._area(staged).preparation.tracking.metrics
        return "" if staged.port else metrics.live_path(staged.stem, staged.has_secrets)

    def slot_of(self, request: ReadLog) -> int | None:
        """Returns the slot in which the requested attempt runs. None if it does not run: the files
        of its slot then belong to another attempt."""
        staged = self._requested(request)
        return None if staged is None else staged.slot

    def credentials_of(self, request: ReadLog) -> tuple[str, ...]:
        """Returns none once the attempt is over. It may be called in any thread."""
        staged = self._requested(request)
        return () if staged is None else staged.credentials

    def _requested(self, request: ReadLog) -> StagedAttempt | None:
        staged, stem = (
            self._staged.get(request.n),
            f"{request.run}/{request.task}.{request.attempt}",
        )
        return staged if staged is not None and staged.stem == stem else None

    def drop(self, n: int) -> None:
        """Cancels the background task of `n` and releases everything that is staged for it."""
        staged = self._staged.pop(n, None)
        if staged is None:
            return
        self._release(staged)
        if n in self._adopted and staged.slot is None:
            del self._adopted[n]
            self.remove_old_folders()

    def remove_old_folders(self) -> None:
        """Removes the working directories of earlier processes, once their tasks are over.
        Endpoints may never end, so it doesn't wait for them, and leaves what they use."""
        in_use = self._adopted.values()
        if all(in_use):
            for area in self._areas:
                with contained("removing old working directories"):
                    area.preparation.remove_old_folders(in_use)

    def _release(self, staged: StagedAttempt) -> None:
        if staged.probing is not None:
            staged.probing.cancel()
        with contained("cleaning up the output of an attempt"):
            self._area(staged).output.release(staged)
        with contained("cleaning up the folders of an attempt"):
            self._area(staged).preparation.release(staged)
        self._areas.remove(staged)

    def close(self, launched: Collection[int] | None) -> None:
        """Cancels all background tasks. The attempts in `launched`, or all if that is None, keep
        their files, bundles and folders, which the next worker takes over."""
        for n, staged in self._staged.items():
            if staged.probing is not None:
                staged.probing.cancel()
            if launched is not None and n not in launched:
                self._release(staged)
            elif staged.task is not None:
                staged.task.cancel()
        self._staged.clear()


async def _probe_members(staged: StagedAttempt, invocation: Invocation) -> None:
    def tell(problem: str) -> None:
        staged.unreached = problem

    with contained("probing the members of a gang"):
        from grampus.worker.staging.booked.member_routes import report_unreached

        await report_unreached(invocation.members, invocation.rank, tell)


def _not_prepared(staged: StagedAttempt, error: Exception) -> PrepareFailed:
    cause = _cause(staged, "preparing an attempt", error)
    return PrepareFailed(staged.n, AttemptState.FAILED, f"the worker could not prepare it: {cause}")


def _not_read(staged: StagedAttempt, error: Exception) -> ResultRead:
    cause = _cause(staged, "reading a result", error)
    return ResultRead(staged.n, error=f"the worker could not read its result: {cause}", broken=True)


def _cause(staged: StagedAttempt, what: str, error: Exception) -> str:
    """Logs an unexpected exception, and returns the reason of the attempt that it fails."""
    if staged.has_secrets:
        # The text of the exception may contain a secret, so only its type and place are kept.
        error = RuntimeError(type(error).__name__).with_traceback(error.__traceback__)
    return f"{log_failure(what, error)} (see the log of the worker)"


def _starts_again(staged: StagedAttempt) -> bool:
    """Returns True for an endpoint that is started again whenever it ends."""
    if staged.invocation is None or staged.invocation.endpoint is None:
        return False
    endpoint = plan(staged.invocation.spec).task.endpoint
    return endpoint is not None and endpoint.restart == "always"


def _endpoint_record(endpoint: Endpoint, invocation: Invocation) -> EndpointRecord:
    """Returns the record of an endpoint, without its port, which is not chosen yet."""
    context = invocation.endpoint
    assert context is not None
    http = endpoint.health.http
    if http is not None and not endpoint.strip_path:
        http = context.path + http
    return EndpointRecord(
        http,
        endpoint.health.every,
        endpoint.ready_within,
        endpoint.unhealthy_for,
        context.secret,
        spark=spark_access(invocation),
        listens=endpoint.port,
    )
