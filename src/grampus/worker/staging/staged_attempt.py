"""The state that the driver keeps of one attempt."""

from __future__ import annotations

import asyncio

from msgspec import Struct

from grampus.domain.definition.polling import poll_interval
from grampus.domain.workflow import Python
from grampus.protocol import Invocation
from grampus.tasks.launch import Process, plan
from grampus.tasks.masking.credentials import MIN_PART_BYTES
from grampus.tasks.masking.masks import Masks
from grampus.worker.cache.task_cache import Miss
from grampus.worker.core.journal_state import FolderRecord, MlflowRecord
from grampus.worker.datasets.attempt_datasets import AttemptDatasets
from grampus.worker.homes.shown_home import ShownHome
from grampus.worker.output.logs import MAX_REPEATED_ATTEMPTS
from grampus.worker.process.isolation.walls import Walls
from grampus.worker.process.warden_messages import RunStep, WarmLibraries, WarmModule
from grampus.worker.staging.checks.checked_tree import CheckedTree
from grampus.worker.staging.checks.sharing import EVER, Since
from grampus.worker.staging.environments.dependencies import Dependencies


class StagedAttempt(Struct):
    """The state that the driver keeps of one attempt, from `Prepare` to `Drop`."""

    n: int
    #: None if an earlier process has launched it.
    invocation: Invocation | None
    #: `<run>/<task>.<attempt>`
    stem: str
    #: Its output file is written by a shell command, not by the runner.
    shell: bool
    #: How recent the checks of its copies have to be.
    since: Since = EVER

    # What its needs provide (`needs/`).
    #: `Code`: the folder of its bundle, or "", and the tree unless an earlier process has taken it.
    source: str = ""
    unpacked: CheckedTree | None = None
    #: `Inputs`: the columns of its inputs that its result may name.
    columns: tuple[str, ...] = ()
    #: `Code`: its working directory.
    folder: str | None = None
    #: `Environment`
    dependencies: Dependencies | None = None
    #: `OwnPackages`: the folder of packages in its layer, or "".
    layer: str = ""
    #: `Temporary`: its temporary folder as it sees it, or "".
    temporary: str = ""
    #: `CachedResult`: why it has to run.
    miss: Miss | None = None
    #: `Checkpoints`: their folder, or "".
    checkpoints: str = ""
    datasets: AttemptDatasets | None = None
    home: ShownHome | None = None

    # Its launch and its end.
    process: Process | None = None
    #: Its team and the walls around it, if it is isolated.
    team: str = ""
    walls: Walls | None = None
    #: What isolation may have changed for it without an error.
    team_warnings: set[str] = set()
    #: UUIDs of its GPUs.
    gpus: tuple[str, ...] = ()
    #: Port of an endpoint, 0 for other attempts.
    port: int = 0
    #: Slot of the warden in which it runs.
    slot: int | None = None
    #: The process above all of its processes; 0 if unknown.
    shim: int = 0
    #: The background task for it.
    task: asyncio.Task[None] | None = None
    #: For a member of a gang: the task that probes the others, and whom it can't connect to.
    probing: asyncio.Task[None] | None = None
    unreached: str = ""
    #: Whether it has secrets, and their masks. These are None until the warden has sent the values,
    #: if an earlier process has launched the attempt.
    has_secrets: bool = False
    masks: Masks | None = None
    #: The secrets of an endpoint that an earlier process has launched.
    endpoint_secrets: tuple[str, ...] = ()
    #: True if it has ended and left no file that has to be masked.
    is_clean: bool = False
    #: Files with secrets, by the names of these in templates.
    secret_files: dict[str, str] = {}
    #: How many bytes of metrics it has written; None until they are collected at its end.
    metrics: int | None = None
    #: None unless it may use the worker's port for MLflow.
    mlflow: MlflowRecord | None = None
    #: True if an earlier attempt has left it checkpoints.
    resumes: bool = False
    #: What the worker knows it has lost. That fails it.
    losses: tuple[str, ...] = ()
    #: Whether it keeps files, and whether it has a folder for them or for those of other tasks.
    keeps_files: bool = False
    has_files_folder: bool = False
    #: Unlike `folder`, it is also known if an earlier process has launched the attempt. None for
    #: endpoints.
    folder_record: FolderRecord | None = None
    #: Whether it has written into its working directory; None until that is checked at its end.
    has_written: bool | None = None
    #: The paths at which it may have written; None if they aren't known.
    touched: frozenset[str] | None = None
    #: The fork servers that it may start from, and why it may not share its module.
    module: WarmModule | None = None
    libraries: WarmLibraries | None = None
    cold_reason: str = ""
    #: For a task with `reuse: run`: how it shares a process, or else why it doesn't.
    step: RunStep | None = None
    why_own_process: str | None = None
    #: The variables that name its scratch folder.
    scratch_variables: tuple[str, ...] = ()
    #: Blobs that must not be evicted before its end, and the one made from its output file.
    blobs: set[str] = set()
    output_blob: str | None = None
    #: True if that is an index (`domain.values.columns`).
    is_split: bool = False
    #: The files with its new columns that have become blobs, with their hashes.
    linked_columns: dict[str, str] = {}
    #: The blobs that it has uploaded, each with `BlobTransfer.moves` at the time.
    uploaded: dict[str, int] = {}

    @property
    def function(self) -> str:
        """The function that a Python task calls; "" for other tasks."""
        assert self.invocation is not None
        action = plan(self.invocation.spec).task.action
        return action.call if isinstance(action, Python) else ""

    @property
    def credentials(self) -> tuple[str, ...]:
        """The random parts of the credentials that it has got from the servers."""
        found, invocation = {*self.endpoint_secrets}, self.invocation
        if api := self.mlflow or (invocation and invocation.api):
            found.add(api.credential.rpartition(".")[2])
        if invocation and invocation.endpoint:
            found |= {invocation.endpoint.secret, invocation.endpoint.spark_token}
        return tuple(sorted(each for each in found if len(each) >= MIN_PART_BYTES))

    @property
    def repeats(self) -> bool:
        """True if its task may have thousands of attempts: an endpoint, or a task with `poll` or
        `wait` that was started many times."""
        if self.port or self.invocation is None:
            return self.port != 0
        if self.invocation.attempt <= MAX_REPEATED_ATTEMPTS:
            return False
        task = plan(self.invocation.spec).task
        return poll_interval(task) is not None or (not task.slots and task.airflow is not None)
