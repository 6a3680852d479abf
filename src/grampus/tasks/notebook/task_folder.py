"""Gives a notebook task the folder of its note, with the packages of that folder."""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from grampus.domain.copy_status import COPIES_VARIABLE
from grampus.errors import GrampusError
from grampus.tasks.failure import TaskFailure
from grampus.tasks.notebook.execution import KernelPlace
from grampus.tasks.notebook.packages.environment import KernelEnvironment
from grampus.tasks.notebook.packages.folder import FolderPackages
from grampus.tasks.notebook.packages.lock import LOCK
from grampus.tasks.notebook.working_copy.store import attempt_store
from grampus.tasks.notebook.working_copy.task_copy import TaskCopy, task_copy
from grampus.tasks.reports.run_warnings import warn

#: Maximum number of paths in a line of the log.
_MAX_NAMES = 20
_UNSAVED = "unsaved"


def run_in_folder(
    note: str, saves: bool, has_requires: bool, execute: Callable[[KernelPlace], bytes]
) -> bytes:
    """Returns the notebook that `execute` returns. `saves`: what the cells write becomes notes.
    `has_requires`: the task names its packages itself. Raises TaskFailure."""
    copies, store = os.environ.get(COPIES_VARIABLE), attempt_store()
    if copies is None or store is None:
        raise TaskFailure(f"this worker cannot fetch the folder of {note}: retry the run")
    with ExitStack() as stack:
        with _failing(f"the folder of {note} cannot be fetched"):
            workflow = os.environ["GRAMPUS_WORKFLOW"]
            own = stack.enter_context(task_copy(Path(copies), workflow, note, store))
            place = KernelPlace(str(own.folder), revision=own.revision, copy=str(own.copy.root))
            packages = None
            if not has_requires:
                packages = FolderPackages(
                    own.copy.root, own.folder, own.copy.private, os.environ, _print
                )
                stack.enter_context(closing(packages))
                place = place._replace(environment=lambda: _prepare(packages, note))
        executed = execute(place)
        if not saves:
            if changed := [path for path in own.changed() if path.rpartition("/")[2] != LOCK]:
                _log(f"not saved, because the task has `folder: read`: {_names(changed)}")
                _keep_with_run(own, changed, executed)
            return executed
        if packages is not None and packages.is_used:
            with _failing(f"{LOCK} cannot be written", executed):
                packages.record()
        _send(own, executed)
        return executed


def _prepare(packages: FolderPackages, note: str) -> KernelEnvironment:
    with _failing(f"the packages of {note} cannot be installed"):
        packages.create()
        packages.install()
    return packages.environment


def _send(own: TaskCopy, executed: bytes) -> None:
    with _failing("the files that the cells wrote cannot be saved", executed):
        sent = own.send()
    if sent.saved:
        _log(f"saved as notes: {_names(sent.saved)}")
    if sent.deleted:
        _log(f"deleted notes: {_names(sent.deleted)}")
    for conflict in sent.conflicts[:_MAX_NAMES]:
        warn(f"somebody else has saved {conflict.path}; this run's version is {conflict.file}")
    for kept in sent.kept[:_MAX_NAMES]:
        _log(f"{kept.path} is not saved: {kept.reason}")
    if (more := len(sent.kept) - _MAX_NAMES) > 0:
        _log(f"{more} more files are not saved")
    _keep_with_run(own, [kept.path for kept in sent.kept], executed)
    if sent.outdated:
        text = f"not saved, so the notes still have an old version: {_names(sent.outdated)}"
        raise TaskFailure(f"{text} (the log says why)", notebook=executed)


def _keep_with_run(own: TaskCopy, paths: Sequence[str], executed: bytes) -> None:
    """Puts files into the attempt's folder, where they count as its unlisted files."""
    with _failing("the files that the cells wrote cannot be kept", executed):
        for path in paths:
            source, target = own.copy.root / path, Path(_UNSAVED, path)
            if source.is_symlink():
                continue
            if source.is_dir():  # It has too many files for notes.
                shutil.copytree(source, target, symlinks=True, dirs_exist_ok=True)
            elif source.is_file():
                target.parent.mkdir(parents=True, exist_ok=True)
                shutil.copyfile(source, target)


@contextmanager
def _failing(what: str, notebook: bytes | None = None) -> Iterator[None]:
    try:
        yield
    except (GrampusError, OSError) as error:
        raise TaskFailure(f"{what}: {error}", notebook=notebook) from None


def _names(paths: Sequence[str]) -> str:
    more = f" and {len(paths) - _MAX_NAMES} more" if len(paths) > _MAX_NAMES else ""
    return ", ".join(paths[:_MAX_NAMES]) + more


def _log(text: str) -> None:
    _print(f"{text}\n")


def _print(text: str) -> None:
    print(text, end="", file=sys.stderr, flush=True)
