"""Selects the files that a job keeps without being asked: what it wrote, and its checkpoints."""

from __future__ import annotations

import os
from collections.abc import Iterable
from contextlib import suppress
from itertools import islice

from msgspec import Struct

from grampus.domain.scalars.size import describe_size
from grampus.domain.training.job_files import CHECKPOINTS
from grampus.tasks.kinds.shell import SCRIPT_FILE
from grampus.tasks.tracking.file_archive import MAX_FILES, Extra, LeftOut
from grampus.tasks.tracking.mlflow_launch import is_model_link
from grampus.worker.process.file_tree import written_files


class JobFiles(Struct, frozen=True):
    max_bytes: int
    #: The job's own folder, and that for its checkpoints. "" keeps nothing from there.
    folder: str
    checkpoints: str
    #: If so, a stopped attempt doesn't upload its checkpoints, because another task is waiting.
    is_preemptible: bool
    #: The folders of its datasets, relative to `folder`.
    datasets: tuple[str, ...] = ()

    def select(
        self, earlier: str, was_stopped: bool, bundle: str
    ) -> tuple[list[Extra], list[LeftOut]]:
        """Returns the files that fit, and the others. `earlier` is the folder with the files of
        earlier attempts, and `bundle` has those that were sent. Small files come first, and then
        the newest checkpoints."""
        inherited = _all_files(earlier) if self.folder else []
        written = _written(self.folder, bundle, self.datasets)
        own = {each.name: each for each in (*inherited, *written)}
        wanted = [each for name, each in own.items() if not _is_reserved(name)]
        wanted.sort(key=lambda each: each.status.st_size)
        if not (was_stopped and self.is_preemptible):
            saved = sorted(_all_files(self.checkpoints), key=lambda each: -each.status.st_mtime_ns)
            wanted += [each._replace(name=f"{CHECKPOINTS}/{each.name}") for each in saved]
        limit = f"the limit is {describe_size(self.max_bytes)}, which --max-kept raises"
        chosen, left_out, room = [], [], self.max_bytes
        for each in wanted:
            if each.status.st_size <= room:
                chosen.append(each)
                room -= each.status.st_size
            elif _is_reserved(each.name):
                reason = f"{limit}. The checkpoints are still on its worker, in {self.checkpoints}"
                left_out.append(LeftOut(each.name, reason, "skipped"))
            else:
                left_out.append(LeftOut(each.name, limit, "skipped"))
        return chosen, left_out


def _is_reserved(name: str) -> bool:
    return name == SCRIPT_FILE or name.startswith(f"{CHECKPOINTS}/")


def _written(folder: str, bundle: str, skipped: tuple[str, ...]) -> list[Extra]:
    paths = written_files(folder, bundle, with_links=True, skipped=skipped)
    return _describe(folder, (path for path in paths if not is_model_link(folder, path)))


def _all_files(folder: str) -> list[Extra]:
    paths = (
        f"{parent}/{name}"
        for parent, folders, files in os.walk(folder)
        for name in (*files, *(each for each in folders if os.path.islink(f"{parent}/{each}")))
    )
    return _describe(folder, paths)


def _describe(folder: str, paths: Iterable[str]) -> list[Extra]:
    found = []
    for path in islice(paths, MAX_FILES + 1):
        with suppress(OSError):
            status = os.lstat(path)
            found.append(Extra(path[len(folder) + 1 :], path, status))
    return found
