"""Selects the files that a job keeps without being asked: what it wrote, and its checkpoints."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from msgspec import Struct

from grampus.domain.credential_files import find_credentials
from grampus.domain.definition.canonical_forms import canonical_name
from grampus.domain.scalars.size import describe_size
from grampus.domain.training.job_files import CHECKPOINTS, INSTALLED, PARENT
from grampus.tasks.kinds.shell import SCRIPT_FILE
from grampus.tasks.tracking.file_archive import MAX_FILES, Extra, LeftOut, withhold
from grampus.tasks.tracking.mlflow_launch import is_model_link
from grampus.worker.process.file_tree import written_files
from grampus.worker.process.isolation.walls import is_within
from grampus.worker.staging.work_folders import entries_beside


class JobFiles(Struct, frozen=True):
    max_bytes: int
    #: The job's own folder, and that for its checkpoints. "" keeps nothing from there.
    folder: str
    checkpoints: str
    #: If so, a stopped attempt doesn't upload its checkpoints, because another task is waiting.
    is_preemptible: bool
    #: The folders of its datasets, relative to `folder`.
    datasets: tuple[str, ...] = ()
    #: Those that it writes, and its own folder even if `folder` is "".
    writes: tuple[str, ...] = ()
    work: str = ""
    #: The folder with the packages that it installs, or "".
    layer: str = ""

    def select(
        self,
        earlier: str,
        was_stopped: bool,
        bundle: str,
        failed_since: int | None = None,
        installed: Iterable[Extra] = (),
    ) -> tuple[list[Extra], list[LeftOut]]:
        """Returns the files that fit, and the others. `earlier` is the folder with the files of
        earlier attempts, and `bundle` has those that were sent. Small files come first, and then
        the newest checkpoints. `failed_since` is the start of an attempt that has failed, in ns."""
        withheld = set[str]()
        inherited = _describe(earlier, _all_files(earlier), withheld) if self.folder else []
        written = _describe(self.folder, _written(self.folder, bundle, self.datasets), withheld)
        written += self._beside(withheld)
        if failed_since is None:  # Then the datasets have all that counts.
            inherited = [x for x in inherited if not any(is_within(x.name, f) for f in self.writes)]
        else:
            written += _describe(self.work, self._undone(failed_since), withheld)
        own = {each.name: each for each in (*inherited, *written, *installed)}
        wanted = [each for name, each in own.items() if not _is_reserved(name)]
        wanted.sort(key=lambda each: each.status.st_size)
        if not (was_stopped and self.is_preemptible):
            saved = _describe(self.checkpoints, _all_files(self.checkpoints), withheld)
            saved.sort(key=lambda each: -each.status.st_mtime_ns)
            wanted += [each._replace(name=f"{CHECKPOINTS}/{each.name}") for each in saved]
        limit = f"the limit is {describe_size(self.max_bytes)}, which --max-kept raises"
        chosen, left_out, room = [], [withhold(name) for name in sorted(withheld)], self.max_bytes
        for each in wanted:
            if each.status.st_size <= room:
                chosen.append(each)
                room -= each.status.st_size
            elif each.name.startswith(f"{PARENT}/"):  # They don't stay on the worker.
                left_out.append(LeftOut(each.name, f"{limit}. Or submit from the folder above"))
            elif _is_reserved(each.name):
                reason = f"{limit}. The checkpoints are still on its worker, in {self.checkpoints}"
                left_out.append(LeftOut(each.name, reason, "skipped"))
            else:
                left_out.append(LeftOut(each.name, limit, "skipped"))
        return chosen, left_out

    def list_installed(self, path: Path) -> list[Extra]:
        """Writes to `path` what the job has installed. Returns that file, unless it's empty."""
        lines = []
        for record in Path(self.layer).glob("*-*.dist-info") if self.layer else ():
            name, _, version = record.stem.partition("-")
            is_direct = os.path.lexists(record / "direct_url.json")
            lines.append(canonical_name(name) + ("\n" if is_direct else f"=={version}\n"))
        if not lines:
            return []
        path.write_bytes(os.fsencode("".join(sorted(lines))))
        return [Extra(INSTALLED, str(path), path.stat())]

    def _beside(self, withheld: set[str]) -> Iterator[Extra]:
        """Yields what it has written above its folder."""
        for entry in entries_beside(self.work):
            parent = os.path.dirname(entry)
            is_folder = os.path.isdir(entry) and not os.path.islink(entry)
            paths = _written(entry, "", ()) if is_folder else [entry]
            above = os.path.relpath(parent, self.work).replace("..", PARENT)
            for each in _describe(parent, paths, withheld):
                yield each._replace(name=f"{above}/{each.name}")

    def _undone(self, since: int) -> Iterator[str]:
        """Yields what it has written to datasets, which don't take that from a failed attempt."""
        for path in (x for folder in self.writes for x in _all_files(f"{self.work}/{folder}")):
            with suppress(OSError):
                status = os.lstat(path)
                # The dataset may have been copied in the same tick of the clock, with older dates.
                if status.st_ctime_ns > since or status.st_mtime_ns >= since:
                    yield path


def _is_reserved(name: str) -> bool:
    return name == SCRIPT_FILE or name.startswith(f"{CHECKPOINTS}/")


def _written(folder: str, bundle: str, skipped: tuple[str, ...]) -> Iterator[str]:
    paths = written_files(folder, bundle, with_links=True, skipped=skipped)
    return (path for path in paths if not is_model_link(folder, path))


def _all_files(folder: str) -> Iterator[str]:
    return (
        f"{parent}/{name}"
        for parent, folders, files in os.walk(folder)
        for name in (*files, *(each for each in folders if os.path.islink(f"{parent}/{each}")))
    )


def _describe(folder: str, paths: Iterable[str], withheld: set[str]) -> list[Extra]:
    """Credential files are added to `withheld` instead."""
    found: list[Extra] = []
    for path in paths:
        name = path[len(folder) + 1 :]
        if credentials := find_credentials(name):
            withheld.add(credentials)
            continue
        with suppress(OSError):
            found.append(Extra(name, path, os.lstat(path)))
        if len(found) > MAX_FILES:
            break
    return found
