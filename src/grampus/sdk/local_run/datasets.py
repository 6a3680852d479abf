"""Lets the tasks of a local run use your own folders as their datasets."""

from __future__ import annotations

import errno
import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from grampus.domain.datasets.options import DatasetUse, describe_read_only, uses_of
from grampus.domain.datasets.selectors import Selectors
from grampus.domain.run import TaskState
from grampus.domain.workflow import StartWorkflow, Task, Workflow
from grampus.sdk.checkout.local_output import RECORDS, LocalRecord
from grampus.sdk.local_run.partitions import LocalPartitions
from grampus.sdk.local_run.project_reads import DATASET_FOLDERS
from grampus.sdk.local_run.set_aside import SetAside
from grampus.system.portable import relative_name


@dataclass(frozen=True)
class _Stamp:
    inode: int
    size: int
    mtime_ns: int
    ctime_ns: int = field(compare=False)


@contextmanager
def own_folders(
    task: Task, selectors: Selectors, cwd: Path, warn: Callable[[str, str], None]
) -> Iterator[None]:
    """Gives an attempt its folders as a worker would. `warn` gets a warning's kind and text."""
    with ExitStack() as stack:
        folders = {use: SetAside(cwd / use.folder) for use in uses_of(task)}
        DATASET_FOLDERS.get(set()).update(aside.place for aside in folders.values())
        narrowed = [use for use in folders if use.partitions or use.replaces or use.is_also_written]
        for use in sorted(folders, key=lambda use: folders[use].folder):
            if use in narrowed or folders[use].place.exists():
                stack.enter_context(folders[use].locked())
        views = {
            use.key: LocalPartitions(
                use, selectors.get(use.key, ()), folders[use], partial(warn, f"lost {use.key}")
            )
            for use in narrowed
        }
        for view in views.values():
            if view.use.is_also_written:
                stack.enter_context(view.copied_from(views[view.use.dataset]))
        own = stack.enter_context(_watching(task, cwd, warn))
        for view in views.values():
            if view.use.is_write:
                stack.enter_context(view.writing(own[view.use]))
            elif not view.use.is_also_written:
                stack.enter_context(view.reading())
        yield


@contextmanager
def _watching(
    task: Task, cwd: Path, warn: Callable[[str, str], None]
) -> Iterator[dict[DatasetUse, set[str]]]:
    """Creates the folders that an attempt writes, and warns of changes that a worker would drop.
    Yields the files that have your own content. Raises OSError if a read-only one changes."""
    before, own = {}, {}
    for use in uses_of(task):
        folder = cwd / use.folder
        DATASET_FOLDERS.get(set()).add(folder.resolve())
        if use.is_write or use.allows_missing:
            folder.mkdir(parents=True, exist_ok=True)
        elif not folder.is_dir():
            text = (
                f"local() reads the dataset {use.dataset} from {folder}, which doesn't exist. To"
                f" download it, run: grampus dataset get {use.dataset} {folder}"
            )
            warn(f"missing {use.dataset}", text)
        before[use] = _stamps(folder)
        changed = {name: max(x.mtime_ns, x.ctime_ns) for name, x in before[use].items()}
        own[use] = LocalRecord(folder).find_own(changed)
    has_failed, refusal = True, ""
    try:
        yield own
        has_failed = False
    except SystemExit as exit:
        has_failed = exit.code not in (None, 0)
        raise
    finally:
        for use, stamps in before.items():
            if (now := _stamps(cwd / use.folder)) == stamps:
                continue
            written = (name for name in now if now[name] != stamps.get(name))
            try:
                LocalRecord(cwd / use.folder).update(now, written, own[use])
            except OSError as error:
                text = f"{RECORDS} can't be written ({error.strerror})"
                warn(f"record {use.dataset}", f"{text}, so clean up {use.folder} before you deploy")
            if use.is_read_only and not has_failed:
                refusal = describe_read_only(use.dataset, use.folder)
                continue
            if use.is_write and not has_failed:
                continue
            text = (
                f"a failed attempt changed {use.folder}. A worker would undo that, but local()"
                " leaves your folder as it is"
                if use.is_write
                else f"it changed {use.folder}, but only reads the dataset {use.dataset}. A worker"
                " wouldn't save that, and fails a task that edits its files: use `writes`"
            )
            warn(f"changed {use.dataset}", text)
        if refusal:
            raise OSError(errno.EROFS, refusal)


@contextmanager
def warning_if_atomic(
    workflow: Workflow, states: Mapping[str, str], warn: Callable[[str], None]
) -> Iterator[None]:
    """Warns if the run in the block fails after a writer has run. It fills in `states`."""
    has_failed = True
    try:
        yield
        has_failed = any(
            states.get(task.name) in (TaskState.FAILED, TaskState.TIMED_OUT)
            for task in workflow.tasks
            if not task.optional and task.dynamic != "called"
        )
    finally:
        if workflow.atomic and has_failed and any(_may_have_written(workflow, states)):
            warn(
                f"{workflow.name} is atomic, so a worker would publish nothing from this failed"
                " run. But local() leaves your folders as its tasks have written them"
            )


def _may_have_written(workflow: Workflow, states: Mapping[str, str]) -> Iterator[bool]:
    for task in workflow.tasks:
        if task.writes or isinstance(task.action, StartWorkflow):
            yield task.dynamic == "called" or task.name in states


def _stamps(folder: Path) -> dict[str, _Stamp]:
    found = {}
    for parent, folders, names in os.walk(folder):
        folders[:] = [name for name in folders if name not in ("__pycache__", RECORDS)]
        for name in names:
            # SQLite creates these two for readers too. Only a log with content is a change.
            with suppress(OSError):
                stat = os.lstat(path := os.path.join(parent, name))
                if not name.endswith("-shm") and (stat.st_size or not name.endswith("-wal")):
                    found[relative_name(path, folder)] = _Stamp(
                        stat.st_ino, stat.st_size, stat.st_mtime_ns, stat.st_ctime_ns
                    )
    return found
