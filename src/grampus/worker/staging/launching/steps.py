"""Builds the process of an attempt in one ordered list of steps.

A step adds variables, wraps the command, or rules out forking with a reason. Nothing else changes
the process before it is launched.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from itertools import islice
from pathlib import Path
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from grampus.domain.airflow.homes import UNUSED_HOME
from grampus.domain.client_variables import CLIENT_VARIABLES
from grampus.domain.named_variables import chooses_mlflow
from grampus.domain.previous_release import is_for_previous_warden
from grampus.domain.spark import bare_submit_warning
from grampus.domain.tracking.metric_lines import RESUMED_FIELD
from grampus.domain.tracking.mlflow_address import (
    OFFER_VARIABLE,
    URI_VARIABLE,
    client_variables,
)
from grampus.domain.training.checkpoint_paths import RESUMED_VARIABLE
from grampus.domain.training.engines import ENGINE_SECRET
from grampus.domain.training.images import read_mount
from grampus.domain.training.job_files import EARLIER_VARIABLE, JOB_TASK, max_kept
from grampus.domain.training.member_variables import CHECKPOINTS_VARIABLE
from grampus.domain.training.outcome import FIRST_RUN
from grampus.domain.workflow import Http, Notebook, Python, Score, Shell, Task
from grampus.protocol import Invocation
from grampus.system import kept_release
from grampus.system.http_proxy import proxy_exceptions
from grampus.system.team_files import PLACES_VARIABLE
from grampus.tasks.launch import (
    LaunchSettings,
    Plan,
    Process,
    TaskFailure,
    plan,
    prepare,
)
from grampus.tasks.own_temporary import TEMPORARY, temporary_variables
from grampus.tasks.reports.run_warnings import append_line, append_warning
from grampus.tasks.startup.import_variables import IMPORT_REPORT
from grampus.tasks.startup.own_layer import LAYER, layer_variables, place_of
from grampus.tasks.tracking import mlflow_launch
from grampus.tasks.tracking.mlflow_launch import SECRETS_VARIABLE
from grampus.worker.cache.task_cache import TaskCache
from grampus.worker.core.journal_state import FolderRecord, SparkAccess
from grampus.worker.endpoints.ports import Ports
from grampus.worker.endpoints.spark_servers import SparkServers
from grampus.worker.process.warden_messages import WarmLibraries, WarmModule
from grampus.worker.staging.attempt_tracking import AttemptTracking
from grampus.worker.staging.blob_transfer import BlobTransfer
from grampus.worker.staging.booked.checkpoints import CheckpointDirectory
from grampus.worker.staging.booked.process import BookedProcesses
from grampus.worker.staging.environment import api_environment, endpoint_environment
from grampus.worker.staging.environments.dependencies import NONE, Dependencies
from grampus.worker.staging.environments.images.image_launch import prepare_in_image
from grampus.worker.staging.environments.layers import base_variables
from grampus.worker.staging.environments.project_python import python_warning
from grampus.worker.staging.launching.http_forks import http_libraries
from grampus.worker.staging.launching.import_reports import ImportReports, imports_of
from grampus.worker.staging.launching.run_forks import run_libraries
from grampus.worker.staging.launching.run_sharing import RunSharing
from grampus.worker.staging.launching.start_method import choose_start
from grampus.worker.staging.mlflow_port import MlflowPort
from grampus.worker.staging.needed_blobs import (
    needed_inputs,
)
from grampus.worker.staging.staged_attempt import StagedAttempt
from grampus.worker.staging.write_history import WriteHistory
from grampus.worker.teams.folders import TeamFolders
from grampus.worker.teams.view import TeamView
from grampus.worker.warm_pool.pool_messages import AIRFLOW, NO_BUNDLE


class _Attempt(NamedTuple):
    staged: StagedAttempt
    invocation: Invocation
    plan: Plan
    task: Task
    #: Its own folder, and the bundle that this is a copy of.
    folder: str
    bundle: str | None

    @property
    def shown(self) -> str:
        """The path at which it sees its folder."""
        return self.folder if self.staged.datasets is None else self.staged.datasets.shown


_Step = Callable[[_Attempt, Process], Process]


@dataclass(kw_only=True)
class LaunchSteps:
    """Has the parts of the worker that the steps need. `Preparation` describes them."""

    folder: Path
    settings: LaunchSettings
    transfer: BlobTransfer
    secret_folder: Callable[[int], str]
    authority: Path | None
    checkpoints: CheckpointDirectory
    spark: SparkServers
    ports: Ports
    booked: BookedProcesses
    tracking: AttemptTracking
    cache: TaskCache
    history: WriteHistory
    reports: ImportReports
    team: TeamFolders | None = None
    view: TeamView | None = None
    mlflow: MlflowPort | None = None
    sharing: RunSharing = field(default_factory=RunSharing)

    def build(self, staged: StagedAttempt, folder: str, bundle: str | None) -> Process:
        """Raises CannotStartHere, OSError, and what `tasks.launch.prepare` raises."""
        invocation = staged.invocation
        assert invocation is not None
        made = plan(invocation.spec)
        task, used = made.task, staged.dependencies or NONE
        if staged.datasets is not None:
            folder = staged.datasets.work
        elif (task.reads or task.writes) and not invocation.refusal:
            raise TaskFailure("the server has sent no versions of its datasets")
        attempt = _Attempt(staged, invocation, made, task, folder, bundle)
        # Each step with its condition. A later wrapper runs outside an earlier one.
        steps: tuple[tuple[object, _Step], ...] = (
            (True, self._add_release),
            (staged.layer, self._add_layer),
            (staged.temporary, self._add_temporary),
            (invocation.checkpoints, self._add_checkpoints),
            (invocation.api, self._add_api),
            (True, self._add_spark),
            (used.variables, self._add_model),
            (self.view and isinstance(task.action, Score), self._add_places),
            (invocation.endpoint, self._add_endpoint),
            (made.is_booked, self._add_resources),
            (task.endpoint is None, self._add_metrics),
            (staged.datasets, self._add_datasets),
            (task.engine, self._add_engine),
            (staged.home, self._add_home),
            (task.files or task.mlflow or max_kept(task.env), self._keep_files),
            (max_kept(task.env) and invocation.attempt > 1, self._name_earlier_files),
            (task.mlflow, self._add_mlflow),
            (staged.miss, self._add_cache_watcher),
            (invocation.has_mlflow and not task.mlflow, self._offer_mlflow),
        )
        process = self._make_command(attempt, used)
        for applies, step in steps:
            if applies:
                process = step(attempt, process)
        if task.airflow is not None:
            staged.has_files_folder = True  # Airflow 2 keeps its database in `Spec.scratch`.
        if is_for_previous_warden(invocation.spec):
            return process
        if made.shares_run:
            choice = self.sharing.choose(staged, process)
            if not isinstance(choice, str):
                staged.step, staged.cold_reason = choice, "it was the first step in its process"
                if bundle is not None and self.settings.warm:
                    libraries = run_libraries(made, process, bundle)
                    staged.libraries = libraries and _with_own_variables(libraries, staged)
                return process
            staged.why_own_process = choice
        if isinstance(task.action, Python):
            self._choose_fork_servers(attempt, process)
        elif isinstance(task.action, Http) and self.settings.warm:
            staged.libraries = http_libraries(made, process, invocation.inputs.values())
        return process

    def _make_command(self, attempt: _Attempt, used: Dependencies) -> Process:
        """Returns the task's own process, with its packages and in its image."""
        staged = attempt.staged
        if staged.has_secrets and (names := attempt.plan.secret_files):
            folder = self.secret_folder(staged.n)
            if self.team and self.view and not self.view.has_mounts:  # It holds only links then.
                folder = f"{self.team.own}/{os.path.basename(folder)}"
            staged.secret_files = {name: f"{folder}/{name.partition('.')[2]}" for name in names}
        build = partial(
            prepare,
            attempt.invocation,
            bundle=attempt.bundle,
            blob_path=partial(self.team.input_path, staged.stem)
            if self.team
            else self.transfer.path,
            folder=attempt.folder,
            environment=used.environment,
            secret_files=staged.secret_files,
            scratch=self.tracking.scratch_folder(staged.stem),
            as_shown=shown.as_shown if (shown := staged.datasets or staged.home) else None,
            columns=staged.columns if attempt.invocation.splits_columns else None,
        )
        if used.image is None:
            return build(self.settings)
        if self.view is not None:
            if not self.view.has_mounts:
                raise TaskFailure(
                    "with isolation, `image` needs a worker whose containment is pid-namespace"
                )
            for text in attempt.task.mounts:
                self.view.require_open(read_mount(text).path, "mounts")
        # The shim has mounted them already, with the read-only folders inside.
        moved = tuple((path, path) for _, path in staged.datasets.mounts) if staged.datasets else ()
        paths = self._used_paths(staged)
        process = prepare_in_image(
            build, self.settings, attempt.task, used.image, attempt.shown, paths, moved
        )
        return replace(process, why_no_fork="it runs in an image")

    def _used_paths(self, staged: StagedAttempt) -> set[Path]:
        """Returns the paths of this worker that an attempt needs in an image."""
        assert staged.invocation is not None
        hashes = [
            *islice(staged.blobs, 1),
            *(blob.hash for blob in needed_inputs(staged.invocation)),
        ]
        inputs = map(self.transfer.path, hashes)
        paths = {self.folder, *(Path(path).parent.parent for path in inputs)}
        if self.team is not None:
            paths = {self.team.given, self.team.own}
        if staged.invocation.checkpoints:
            paths.add(self.checkpoints.path(staged.invocation.checkpoints))
        if model := (staged.dependencies or NONE).variables.get("GRAMPUS_MODEL"):
            paths.add(Path(model))
        return paths if self.authority is None else paths | {self.authority}

    def _add_release(self, attempt: _Attempt, process: Process) -> Process:
        process.env.update(kept_release.variables())
        return process

    def _add_layer(self, attempt: _Attempt, process: Process) -> Process:
        env = base_variables((attempt.staged.dependencies or NONE).python) | process.env
        env[LAYER] = attempt.staged.layer
        if isinstance(attempt.task.action, Shell):  # Python tasks with any layer share forks.
            env |= layer_variables(env, attempt.task.env)
        return replace(process, env=env)

    def _add_temporary(self, attempt: _Attempt, process: Process) -> Process:
        process.env[TEMPORARY] = attempt.staged.temporary
        if isinstance(attempt.task.action, Shell):  # All others may be forks, and have a runner.
            process.env.update(temporary_variables(process.env, attempt.task.env))
        return process

    def _add_checkpoints(self, attempt: _Attempt, process: Process) -> Process:
        path = self.checkpoints.path(attempt.invocation.checkpoints)
        process.env[CHECKPOINTS_VARIABLE] = str(path)
        if attempt.invocation.checkpoint_origin:
            process.env[RESUMED_VARIABLE] = "1"
        return process

    def _add_api(self, attempt: _Attempt, process: Process) -> Process:
        assert attempt.invocation.api is not None
        for name, text in api_environment(attempt.invocation.api, self.authority).items():
            process.env.setdefault(name, text)  # The task may name its own authority.
        process.env.update(proxy_exceptions(process.env, attempt.invocation.api.servers))
        return process

    def _add_spark(self, attempt: _Attempt, process: Process) -> Process:
        if not (variables := self.spark.environment(attempt.invocation, time.monotonic())):
            return process
        # The user's own address takes precedence.
        return replace(process, env=variables | process.env, why_no_module="it uses Spark")

    def _add_model(self, attempt: _Attempt, process: Process) -> Process:
        process.env.update((attempt.staged.dependencies or NONE).variables)
        return process

    def _add_places(self, attempt: _Attempt, process: Process) -> Process:
        assert self.view is not None
        process.env[PLACES_VARIABLE] = msgspec.json.encode(self.view.places).decode()
        return process

    def _add_endpoint(self, attempt: _Attempt, process: Process) -> Process:
        staged, invocation = attempt.staged, attempt.invocation
        assert invocation.endpoint is not None
        access = spark_access(invocation)
        staged.port = self.ports.choose("" if access is None else access.service)
        added = endpoint_environment(invocation.endpoint, staged.port, self.authority)
        for name, text in added.items():
            if name not in attempt.task.env or name not in CLIENT_VARIABLES:
                process.env[name] = text
        if access is not None:
            self.spark.add(staged.n, access, staged.port)
        return replace(process, why_no_fork="it is a service")  # A fork would occupy a slot.

    def _add_resources(self, attempt: _Attempt, process: Process) -> Process:
        process = self.booked.complete(process, attempt.task, attempt.invocation)
        if attempt.invocation.gpus or attempt.invocation.members:
            return replace(process, why_no_fork="it uses GPUs or several nodes")
        # Limits must cover what the module does on import.
        why = "it sets `resources`, `labels`, `stall` or a similar option"
        return replace(process, why_no_module=why)

    def _add_metrics(self, attempt: _Attempt, process: Process) -> Process:
        """Adds the file for metrics and warnings, with the warnings that are known already."""
        staged, invocation = attempt.staged, attempt.invocation
        path = self.tracking.metrics.live_path(staged.stem, staged.has_secrets)
        process.env["GRAMPUS_METRICS"] = path
        staged.folder_record = FolderRecord(
            attempt.folder,
            result_is_read=invocation.result_is_read,
            files_are_read=invocation.files_are_read,
            holds_leftovers=invocation.holds_leftovers,
            worker_paths=invocation.worker_paths,
            scratch=attempt.task.scratch,
            is_job=invocation.holds_leftovers and attempt.task.name == JOB_TASK,
        )
        if text := bare_submit_warning(attempt.task):
            append_warning(path, text)
        if invocation.home is not None and not invocation.home.disk:
            append_warning(path, UNUSED_HOME)
        if staged.resumes:
            append_line(path, {RESUMED_FIELD: True})
        for lost in invocation.lost_attempts:
            append_warning(path, f"resumes without the files of attempt {lost}, which was lost")
        if attempt.bundle and (text := python_warning(attempt.task, attempt.bundle)):
            append_warning(path, text)
        return process

    def _add_datasets(self, attempt: _Attempt, process: Process) -> Process:
        staged, datasets = attempt.staged, attempt.staged.datasets
        assert datasets is not None
        record = staged.folder_record or FolderRecord(attempt.folder)
        staged.folder_record = replace(record, shown=datasets.shown, datasets=datasets.folders)
        if attempt.task.writes and "DLT_DATA_DIR" not in process.env:
            # A cursor that dlt keeps in the home folder would outlast a failure, and skip the rows
            # that were undone. Without one, dlt reads the cursor from its destination.
            process.env["DLT_DATA_DIR"] = f"{self.tracking.scratch_folder(staged.stem)}/dlt"
            staged.scratch_variables = ("DLT_DATA_DIR",)
            staged.has_files_folder = True
        if attempt.task.airflow is not None or not isinstance(attempt.task.action, Python):
            return replace(process, why_no_fork="it uses a dataset")
        # A fork server would import the module from another path, and without the dataset's files.
        return replace(process, why_no_module="it uses a dataset")

    def _add_engine(self, attempt: _Attempt, process: Process) -> Process:
        from grampus.tasks.engines.keys import make_certificate
        from grampus.tasks.engines.member import PLACE_VARIABLE, Place

        invocation, resources = attempt.invocation, attempt.task.resources
        place = Place(
            folder=os.path.realpath(attempt.shown),
            scratch=f"{self.tracking.scratch_folder(attempt.staged.stem)}/engine",
            cpus=max(1, resources.cpu // 1000),
            memory=invocation.memory or resources.memory,
            gpus=len(invocation.gpus),
            certificate=make_certificate(invocation.secrets[ENGINE_SECRET]),
            members=invocation.members if attempt.task.nodes > 1 else (),
            rank=invocation.rank,
            is_isolated=invocation.hides_secrets,
        )
        attempt.staged.has_files_folder = True
        process.env[PLACE_VARIABLE] = msgspec.json.encode(place).decode()
        return replace(process, why_no_fork="it sets `engine`")

    def _add_home(self, attempt: _Attempt, process: Process) -> Process:
        assert attempt.staged.home is not None
        process.env.update(attempt.staged.home.variables)
        for text in attempt.staged.home.warnings:
            append_warning(process.env["GRAMPUS_METRICS"], text)
        return process

    def _keep_files(self, attempt: _Attempt, process: Process) -> Process:
        staged = attempt.staged
        staged.keeps_files = staged.has_files_folder = True
        rank = attempt.invocation.rank
        cwd = process.cwd if staged.datasets is None else staged.datasets.on_disk(process.cwd)
        self.tracking.prepare(
            staged.stem, attempt.task, replace(process, cwd=cwd), attempt.folder, rank
        )
        if attempt.invocation.splits_files:
            self.tracking.allow_split(staged.stem)
        return process

    def _name_earlier_files(self, attempt: _Attempt, process: Process) -> Process:
        run, task = attempt.invocation.run, attempt.invocation.task
        process.env[EARLIER_VARIABLE] = (
            "This job has restarted with the files that you submitted. To get your earlier edits,"
            f" run: grampus run files {run} {task} --to DIR. If they aren't there, look on its last"
            f" worker, in {self.tracking.held_folder(f'{run}/{task}.*')}"
        )
        return process

    def _add_mlflow(self, attempt: _Attempt, process: Process) -> Process:
        if attempt.staged.has_secrets and process.spec is None:
            process.env[SECRETS_VARIABLE] = msgspec.json.encode(attempt.invocation.secrets).decode()
        argv = mlflow_launch.argv(attempt.shown, process.argv)
        return replace(process, argv=argv, why_no_fork="it sets `mlflow`")

    def _offer_mlflow(self, attempt: _Attempt, process: Process) -> Process:
        """Leads MLflow's client to the cluster, unless the task or its worker names a server."""
        task = attempt.task
        names_server = URI_VARIABLE in process.env or chooses_mlflow(task)
        if self.mlflow is None or attempt.staged.mlflow is None or names_server:
            return process
        if task.airflow is None and isinstance(task.action, Shell | Python | Notebook):
            uri = self.mlflow.address_for(attempt.staged)
            process.env.update({OFFER_VARIABLE: uri} if process.spec else client_variables(uri))
        return process

    def _add_cache_watcher(self, attempt: _Attempt, process: Process) -> Process:
        staged = attempt.staged
        assert staged.miss is not None
        given = list(map(os.path.dirname, staged.secret_files.values()))
        if staged.layer:
            given.append(place_of(staged.layer))
        if staged.temporary:
            given.append(os.path.dirname(staged.temporary))
        if self.team is not None:
            given.append(str(self.team.inputs))
        process = self.cache.watch(
            staged.stem, staged.miss, process, attempt.shown, attempt.bundle, given
        )
        if attempt.task.airflow is not None:
            return replace(process, why_no_fork="it sets `cache`")
        return replace(process, why_no_module="it sets `cache`")

    def _choose_fork_servers(self, attempt: _Attempt, process: Process) -> None:
        staged, bundle = attempt.staged, attempt.bundle
        if not self.settings.warm:
            process = replace(process, why_no_fork="its worker sets `warm = false`")
        if bundle is None:
            process = replace(process, why_no_fork="its workflow has no files")
        never_writes = bundle is not None and self.history.never_writes(bundle, staged.function)
        method, staged.cold_reason = choose_start(attempt.task, process, never_writes=never_writes)
        if bundle is None or method in ("cold", "reuse"):
            return
        if method == "airflow":
            staged.libraries = WarmLibraries(
                (AIRFLOW,), NO_BUNDLE, is_shared=True, changed=process.unrendered
            )
            return
        if (
            method == "module"
            and (found := imports_of(attempt.task, bundle))
            and found.names_python
        ):
            # The module could keep the fork server's Python, or install into it.
            staged.cold_reason = "its module names `sys.executable`"
        elif method == "module" and (not staged.unpacked or staged.unpacked.was_read(staged.since)):
            staged.module = WarmModule(staged.function.partition(":")[0], bundle)
        libraries, obstacle = self.reports.choose_libraries(attempt.plan, process, bundle)
        # A check may restart a fork, which only slow libraries are worth in a first run.
        may_restart = staged.cold_reason == FIRST_RUN and IMPORT_REPORT in process.env
        if libraries is not None and (libraries.is_slow or not may_restart):
            staged.libraries = _with_own_variables(libraries, staged)
        staged.cold_reason = obstacle or staged.cold_reason


def _with_own_variables(libraries: WarmLibraries, staged: StagedAttempt) -> WarmLibraries:
    """Paths in an attempt's scratch folder would give each attempt a fork server of its own."""
    own = staged.scratch_variables
    return replace(
        libraries, own_variables=libraries.own_variables + own, changed=libraries.changed + own
    )


def spark_access(invocation: Invocation) -> SparkAccess | None:
    """Returns the name and token of the Spark service of which this endpoint is a replica, or None
    if it is none."""
    token = "" if invocation.endpoint is None else invocation.endpoint.spark_token
    return SparkAccess(invocation.workflow, token) if token else None
