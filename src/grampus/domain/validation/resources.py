"""Checks what a task asks of its machine: resources, labels, members, an image and files."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import PurePosixPath

from grampus.domain.resources.booking import (
    MAX_NODES,
    MAX_NOTICE_MS,
    MIN_GPU_SHARE,
    WHOLE_GPU,
    is_booked,
)
from grampus.domain.resources.offer import (
    LABEL_FORMAT,
    is_label_text,
    words_of,
)
from grampus.domain.scalars.duration import MAX_DURATION_MS, format_duration
from grampus.domain.scalars.size import MAX_SIZE, format_size
from grampus.domain.task_options import is_set
from grampus.domain.templates.template import is_template
from grampus.domain.training.booking import MAX_WORKER_GPUS, MAX_WORKER_LABELS
from grampus.domain.training.engines import LEAST_MEMORY
from grampus.domain.training.images import read_mount
from grampus.domain.validation.requests import Fault, check_range
from grampus.domain.workflow import (
    Approve,
    Http,
    Notebook,
    Python,
    Resources,
    Score,
    Serve,
    Shell,
    Sleep,
    Sql,
    StartWorkflow,
    Task,
)

#: Minimum of a size in `resources` in bytes, and maximum of `resources.cpu` in thousandths of a
#: processor.
MIN_MEMORY, MAX_CPU = 1_000_000, 4_096_000
#: Maximum number of entries in `gpu_type`, `mounts`, `files` and the values of a label.
MAX_ENTRIES = 100

_CODE = (Shell, Python, Notebook)
#: The kinds of tasks that can have an option.
KINDS_WITH: dict[str, tuple[type, ...]] = {
    "resources": (*_CODE, Score, Serve, Sql),
    "labels": (*_CODE, Score, Serve, Sql, Http, Sleep),
    "nodes": _CODE,
    "engine": _CODE,
    "checkpoints": _CODE,
    "preemptible": (*_CODE, Score),
    "stall": (*_CODE, Score),
    "image": (Shell, Python),
    "mounts": (Shell, Python),
    "files": _CODE,
    "mlflow": _CODE,
    "cache": (Shell, Python),
}
_NOT_FOR_SERVICES = (
    "nodes",
    "engine",
    "checkpoints",
    "preemptible",
    "stall",
    "files",
    "mlflow",
    "cache",
)
#: The options that contradict `cache`, and why.
_NOT_WITH_CACHE = {
    "poll": "waits for something to change",
    "nodes": "runs on several machines",
    "engine": "starts a cluster",
    "checkpoints": "continues the work of earlier attempts",
    "mlflow": "logs to a server",
}
_GPU_VARIABLES = ("CUDA_VISIBLE_DEVICES", "ROCR_VISIBLE_DEVICES", "HIP_VISIBLE_DEVICES")
_IMAGE = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.:/@+-]{0,499}\Z")


def check_resources(task: Task) -> Iterator[Fault]:
    """Yields the faults of `scratch`, and of the options in KINDS_WITH."""
    yield from _check_scratch(task)
    given = [option for option in KINDS_WITH if is_set(task, option)]
    if not given or isinstance(task.action, StartWorkflow | Approve):
        return  # These two refuse all options of attempts.
    if misplaced := list(_check_kind(task, given)):
        yield from misplaced
        return
    yield from _check_sizes(task)
    yield from _check_gpus(task)
    yield from _check_labels(task)
    yield from _check_gang(task)
    yield from _check_engine(task)
    yield from _check_times(task)
    yield from _check_image(task)
    yield from _check_files(task)
    yield from _check_cache(task)
    if task.reuse is True and (own := [option for option in given if option != "mounts"]):
        text = f"a task with `{own[0]}` needs a process of its own: remove `reuse`"
        yield "reuse", text, None, None


def needs_own_process(task: Task) -> bool:
    """Returns True if attempts of `task` cannot share a process."""
    uses_files = any((task.files, task.mlflow, task.cache, task.reads, task.writes))
    return is_booked(task) or task.stall is not None or uses_files


def _check_cache(task: Task) -> Iterator[Fault]:
    if not task.cache:
        return
    if task.cache is not True and not 1_000 <= task.cache <= MAX_DURATION_MS:
        yield "cache", "out of range", format_duration(max(task.cache, 0)), "1s to ten years"
    for option, why in _NOT_WITH_CACHE.items():
        if is_set(task, option):
            text = f"a task with `{option}` {why}, so it can't be cached: remove one of the two"
            yield "cache", text, None, None


def _check_kind(task: Task, given: list[str]) -> Iterator[Fault]:
    for option in given:
        if task.endpoint is not None and option in _NOT_FOR_SERVICES:
            yield option, "is for the tasks of workflows: remove it from this service", None, None
        elif not isinstance(task.action, KINDS_WITH[option]):
            kinds = [kind.__name__.lower() for kind in KINDS_WITH[option] if kind is not Serve]
            listed = f"{', '.join(kinds[:-1])} and {kinds[-1]}"
            this = f"{task.action.__struct_config__.tag} task"
            this = "model service" if isinstance(task.action, Serve) else this
            yield option, f"is for {listed} tasks: remove it from this {this}", None, None


def _check_sizes(task: Task) -> Iterator[Fault]:
    resources = task.resources
    for name in ("memory", "max_memory", "gpu_memory"):
        size = getattr(resources, name)
        if size != 0 and size < MIN_MEMORY:
            allowed = "1M or more, with a unit such as 16G"
            yield f"resources.{name}", "too small", f"{format_size(size)} bytes", allowed
        elif size > MAX_SIZE:
            yield f"resources.{name}", "too large", format_size(size), "at most 1024T"
    if not 0 <= resources.cpu <= MAX_CPU:
        found, allowed = str(resources.cpu / 1000), f"0 to {MAX_CPU // 1000} CPUs"
        yield "resources.cpu", "out of range", found, allowed
    if resources.enforce and not resources.memory and not resources.cpu:
        text = "there is no limit to enforce: add `memory` or `cpu`, or remove `enforce`"
        yield "resources.enforce", text, None, None
    if resources.max_memory and (text := _max_memory_fault(task, resources)):
        yield "resources.max_memory", text, format_size(resources.max_memory), None


def _max_memory_fault(task: Task, resources: Resources) -> str:
    if task.endpoint is not None:
        return "is for the tasks of workflows: give this service the `memory` that it needs"
    if not resources.memory:
        return "needs `memory`, which is what the first attempt gets: add it"
    if resources.max_memory < resources.memory:
        return f"is less than `memory` ({format_size(resources.memory)}): raise it, or remove it"
    if resources.enforce is False:
        return "has no effect with `enforce: false`: remove one of the two"
    return ""


def _check_gpus(task: Task) -> Iterator[Fault]:
    resources, gpu = task.resources, task.resources.gpu
    field, found = "resources.gpu", f"{gpu / WHOLE_GPU:g}"
    if not 0 <= gpu <= MAX_WORKER_GPUS * WHOLE_GPU:
        allowed = f"up to {MAX_WORKER_GPUS} on one worker; for several workers, set `nodes`"
        yield field, "out of range", found, allowed
    elif gpu > WHOLE_GPU and gpu % WHOLE_GPU:
        whole = gpu // WHOLE_GPU
        text = f"a task gets whole GPUs, or a share of one: write {whole} or {whole + 1}"
        yield field, text, found, "a whole number, or a share below 1"
    elif 0 < gpu < MIN_GPU_SHARE:
        yield field, "too small", found, f"a share of at least {MIN_GPU_SHARE / WHOLE_GPU:g}"
    for name in ("gpu_type", "gpu_memory"):
        if getattr(resources, name) and not gpu:
            yield f"resources.{name}", "needs a number of GPUs: add `gpu: 1`", None, None
    yield from _check_count("resources.gpu_type", resources.gpu_type)
    for name in resources.gpu_type:
        if not words_of(name) or len(name) > 100 or not name.isprintable() or "," in name:
            allowed = "words of its name, such as H100, or a list such as [H100, A100]"
            yield "resources.gpu_type", "not a type of GPU", repr(name)[:80], allowed
    for name in _GPU_VARIABLES if gpu else ():
        if name in task.env:
            text = "the worker sets it to the GPUs that `resources.gpu` has reserved: remove it"
            yield f"env.{name}", text, None, None


def _check_labels(task: Task) -> Iterator[Fault]:
    if len(task.labels) > MAX_WORKER_LABELS:
        yield "labels", "too many labels", str(len(task.labels)), f"at most {MAX_WORKER_LABELS}"
        return
    for name, values in task.labels.items():
        field = f"labels.{name}"
        if not is_label_text(name):
            yield field, "not a valid name of a label", repr(name)[:80], LABEL_FORMAT
        if not values:
            yield field, "no worker can match an empty list: add a value", None, None
        yield from _check_count(field, values)
        for value in values:
            if not is_label_text(value):
                yield field, "not a valid value of a label", repr(value)[:80], LABEL_FORMAT


def _check_gang(task: Task) -> Iterator[Fault]:
    yield from check_range("nodes", task.nodes, 1, MAX_NODES)
    if task.nodes <= 1:
        return
    if isinstance(task.action, Notebook) and task.engine is None:
        yield "nodes", "a notebook runs only once: set `engine` too, or remove it", None, None
    if task.map is not None:
        text = "cannot be used with `map`: put this task into a workflow, and map that workflow"
        yield "nodes", text, None, None
    for other in ("poll", "spark"):
        if is_set(task, other):
            yield "nodes", f"cannot be used with `{other}`: remove one of the two", None, None


def _check_engine(task: Task) -> Iterator[Fault]:
    if task.engine is None:
        return
    memory, least = task.resources.memory, LEAST_MEMORY[task.engine]
    if not task.resources.cpu or not memory:
        text = "needs the size of each node: set both `cpu` and `memory` in `resources`"
        yield "engine", text, None, None
    elif memory < least:
        text = f"too small for {task.engine.title()}"
        yield "resources.memory", text, format_size(memory), f"{format_size(least)} or more"
    for other in ("poll", "spark", "image", "python"):
        if is_set(task, other):
            yield "engine", f"cannot be used with `{other}`: remove one of the two", None, None


def _check_times(task: Task) -> Iterator[Fault]:
    notice, stall = task.preemptible, task.stall
    if notice is not None and not 0 <= notice <= MAX_NOTICE_MS:
        allowed = f"true, or a notice of up to {format_duration(MAX_NOTICE_MS)}"
        yield "preemptible", "out of range", format_duration(max(notice, 0)), allowed
    if stall is not None and not 1_000 <= stall <= MAX_DURATION_MS:
        yield "stall", "out of range", format_duration(max(stall, 0)), "1s to ten years"


def _check_image(task: Task) -> Iterator[Fault]:
    image = task.image
    if image is not None and is_template(image):
        yield "image", "cannot be a template", repr(image)[:80], None
    elif image is not None and (not _IMAGE.match(image) or "://" in image):
        allowed = "such as python:3.12 or ghcr.io/acme/train:7"
        yield "image", "not the name of an image", repr(image)[:80], allowed
    if image is not None and task.requires:
        text = "an image has its own packages: install them in the image, and remove `requires`"
        yield "image", text, None, None
    if task.mounts and image is None:
        text = "needs `image`: without one, the task sees all folders of its worker"
        yield "mounts", text, None, None
    yield from _check_count("mounts", task.mounts)
    for mount in task.mounts:
        path = PurePosixPath(read_mount(mount).path)
        if not path.is_absolute() or len(path.parts) < 2 or not _is_plain_path(mount):
            allowed = "absolute paths such as /data, without `..` and templates"
            yield "mounts", "not a path that can be mounted", repr(mount)[:80], allowed
        elif ":" in str(path):
            text = "a folder has the same path in the image as on the worker: write only that path"
            yield "mounts", text, repr(mount)[:80], "/data, or /data:ro for reading only"


def _check_files(task: Task) -> Iterator[Fault]:
    yield from _check_count("files", task.files)
    for pattern in task.files:
        if not pattern.strip() or pattern.startswith(("/", "~")) or not _is_plain_path(pattern):
            allowed = "patterns such as report.html or plots/*, without `..` and templates"
            yield "files", "not a path in the task's working directory", repr(pattern)[:80], allowed


def _check_scratch(task: Task) -> Iterator[Fault]:
    yield from _check_count("scratch", task.scratch)
    for pattern in task.scratch:
        if not pattern.strip("! ") or "\\" in pattern or not _is_plain_path(pattern):
            allowed = "patterns such as logs or *.tmp, without `..`, backslashes and templates"
            yield "scratch", "not a path in the task's own folder", repr(pattern)[:80], allowed


def _is_plain_path(path: str) -> bool:
    is_text = "\0" not in path and len(path) <= 1_000 and not is_template(path)
    return is_text and ".." not in PurePosixPath(path).parts


def _check_count(field: str, entries: tuple[str, ...]) -> Iterator[Fault]:
    if len(entries) > MAX_ENTRIES:
        yield field, "the list is too long", str(len(entries)), f"at most {MAX_ENTRIES}"
