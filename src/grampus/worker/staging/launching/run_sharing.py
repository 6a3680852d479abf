"""Decides in the worker which steps of a run may share a process, and says why others can't."""

from __future__ import annotations

import hashlib
import os
from dataclasses import dataclass, field
from typing import TypeVar

import msgspec

from grampus.domain.datasets.versions import Change
from grampus.domain.definition.polling import poll_interval
from grampus.domain.definition.workflow_module import first_module
from grampus.domain.flow.elements import PARAM_INPUT
from grampus.domain.process_use import ProcessUse
from grampus.domain.templates.references import ITEM
from grampus.domain.templates.template import is_template, references
from grampus.domain.training.checkpoint_paths import RESUMED_VARIABLE
from grampus.domain.training.member_variables import CHECKPOINTS_VARIABLE
from grampus.domain.workflow import Task
from grampus.protocol import Invocation
from grampus.tasks.launch import Process, plan
from grampus.tasks.startup.libraries import is_read_at_start
from grampus.worker.datasets.work_paths import folders_of
from grampus.worker.process.warden_messages import RunStep, StepDataset
from grampus.worker.reuse.process_key import ATTEMPT_VARIABLES
from grampus.worker.staging.booked.limits import limits_of
from grampus.worker.staging.staged_attempt import StagedAttempt

#: How many runs are remembered, and how many keys of each.
_MAX_REMEMBERED = 1_000
#: After this many processes in a row have served only one step, forks are faster.
_MAX_WASTED = 2
_STEP_VARIABLES = {*ATTEMPT_VARIABLES, CHECKPOINTS_VARIABLE, RESUMED_VARIABLE}
_encode = msgspec.msgpack.Encoder(order="deterministic").encode

K = TypeVar("K")
V = TypeVar("V")


@dataclass
class _Run:
    #: The parts of each key that its steps have had here, the newest last.
    keys: dict[bytes, dict[str, bytes]] = field(default_factory=dict)
    #: By dataset: the hash of the last version that a step has written here, and its number.
    written: dict[str, tuple[str, int]] = field(default_factory=dict)
    #: By function: how many processes in a row have ended with their first step, and why.
    wasted: dict[str, tuple[int, str]] = field(default_factory=dict)


class RunSharing:
    """Remembers the recent runs. Forgetting one only costs a new process."""

    def __init__(self) -> None:
        self._runs: dict[str, _Run] = {}

    def choose(self, staged: StagedAttempt, process: Process) -> RunStep | str:
        """Returns why the attempt starts as it would without `reuse`, if it does."""
        invocation = staged.invocation
        assert invocation is not None
        assert staged.folder is not None
        task = plan(invocation.spec).task
        if reason := _why_own_process(task, invocation, process):
            return reason
        run = self._runs.get(invocation.run) or _Run()
        _remember(self._runs, invocation.run, run)
        count, reason = run.wasted.get(staged.function, (0, ""))
        if count >= _MAX_WASTED:
            return f"earlier calls of its function ended theirs: {reason}"
        path = ""
        if (datasets := staged.datasets) and (datasets.mounts or datasets.work != staged.folder):
            path = datasets.shown
        parts = _key_parts(staged, invocation, process, path)
        # The next process of the worker removes the folders of this one.
        copies = os.path.dirname(staged.folder)
        key, why_new = _digest([invocation.run, invocation.team, copies, parts]), ""
        if key not in run.keys:
            previous = next(reversed(run.keys.values()), parts)
            why_new = next((why for why, part in parts.items() if previous[why] != part), "")
            if invocation.is_last_step:
                return why_new
        _remember(run.keys, key, parts)
        return RunStep(
            key=key,
            run=invocation.run,
            label=invocation.task,
            module=first_module(staged.function, task.env),
            folder=staged.folder,
            path=path,
            datasets=_datasets_of(task, invocation, run),
            is_retry=invocation.attempt > 1,
            is_last=invocation.is_last_step,
            why_new=why_new,
        )

    def on_ended(self, step: RunStep, function: str, use: ProcessUse) -> None:
        """Call it when a step has succeeded."""
        if (run := self._runs.get(step.run)) is not None:
            count, _ = run.wasted.pop(function, (0, ""))
            if use.why_ended and not use.count:
                run.wasted[function] = count + 1, use.why_ended

    def on_written(self, step: RunStep, n: int, changes: tuple[Change, ...]) -> None:
        if (run := self._runs.get(step.run)) is not None:
            run.written |= {x.dataset: (x.content.hash, n) for x in changes if x.content}


def _why_own_process(task: Task, invocation: Invocation, process: Process) -> str:
    options = {
        "cache": invocation.cache,
        "engine": task.engine,
        "image": task.image,
        "python": task.python,
        "mlflow": task.mlflow,
        "poll": poll_interval(task),
    }
    for option, value in options.items():
        if value:
            return f"it sets `{option}`"
    if invocation.gpus or invocation.members:
        return "it uses GPUs or several nodes"
    if not task.slots:
        return "it occupies no slot"
    if task.cwd is not None and is_template(task.cwd):
        return "its `cwd` is computed"
    has_passed_params = any(name.endswith(PARAM_INPUT) for name in invocation.inputs)
    for name, text in plan(invocation.spec).templated_env.items():
        used = references(text)
        if used.tasks or used.states or (task.map is not None and ITEM in text):
            return f"the value of {name} is computed for each step"
        is_passed = has_passed_params and (used.params or used.all_params)
        if name in process.unrendered and (is_passed or is_read_at_start(name)):
            return f"the value of {name} may need a new interpreter"
    return ""


def _key_parts(
    staged: StagedAttempt, invocation: Invocation, process: Process, path: str
) -> dict[str, bytes]:
    """Returns all that a module may have kept from its import, by what to say if it differs."""
    made = plan(invocation.spec)
    limits = limits_of(made.task, invocation)
    seal = staged.dependencies.environment_seal if staged.dependencies else None
    own = _STEP_VARIABLES | set(staged.scratch_variables)
    variables = {name: text for name, text in process.env.items() if name not in own}
    parts = {
        "it has other secrets than the step before it": (invocation.secrets, made.secret_files),
        "it has other `resources` than the step before it": (
            made.is_booked and (limits.memory, limits.cpu)
        ),
        "it has other packages than the step before it": (process.argv, seal and seal.cleanings),
        "datasets give it another path than the step before it": path,
        "it has another `cwd` than the step before it": made.task.cwd,
        "it has another `env` than the step before it": (variables, made.templated_env),
        "its files have changed": (invocation.version, invocation.bundle),
    }
    return {why: _digest(part) for why, part in parts.items()}


def _datasets_of(task: Task, invocation: Invocation, run: _Run) -> tuple[StepDataset, ...]:
    folders, found = folders_of(task), []
    for given in invocation.datasets:
        name, hash = given.dataset, given.view
        written, writer = run.written.get(name, ("", None))
        found.append(
            StepDataset(name, folders[given.key], hash, writer if written == hash else None)
        )
    return tuple(found)


def _digest(value: object) -> bytes:
    return hashlib.blake2b(_encode(value), digest_size=20).digest()


def _remember(recent: dict[K, V], key: K, value: V) -> None:
    recent.pop(key, None)
    recent[key] = value
    if len(recent) > _MAX_REMEMBERED:
        del recent[next(iter(recent))]
