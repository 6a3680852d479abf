"""Packs the files of a workflow into a bundle: one zip, which workers unpack for each task.

The same files give the same bytes, and so the same hash, on every machine: names are sorted, times
are constant, and nothing is compressed. Files outside of the folder are refused, also behind links.
"""

from __future__ import annotations

import io
import os
import stat
import zipfile
from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from pathlib import Path

from grampus.errors import Problem
from grampus.sdk.checkout.file_rule import FILES_LIMIT, SKIPPED, is_environment
from grampus.sdk.loading.unix_files import UnixFiles
from grampus.system.portable import relative_name
from grampus.system.text_files import display_path

#: Size limit in bytes of a bundle whose files are inferred from source code.
BUNDLE_LIMIT = 16 * 1024 * 1024
#: Size limit in bytes of a project, and of the folder of a job.
PROJECT_LIMIT = 256 * 1024 * 1024
#: The modification time of every file in a bundle: the earliest that a zip can store.
_TIME = (1980, 1, 1, 0, 0, 0)
#: The first line of a file that Git LFS has not downloaded.
_LFS_POINTER = b"version https://git-lfs.github.com/spec/v1"
_ADVICE = "leave out what workers can fetch themselves: narrow `include`, or add a .grampusignore"


def list_files(folder: Path) -> Iterator[Path]:
    """Yields the files below `folder`, sorted, without hidden files, compiled modules and virtual
    environments."""
    for base, folders, files in os.walk(folder):
        folders[:] = sorted(
            name
            for name in folders
            if not name.startswith(".")
            and name not in SKIPPED
            and not is_environment(Path(base, name))
        )
        for name in sorted(files):
            if not name.startswith(".") and not name.endswith((".pyc", ".pyo")):
                yield Path(base, name)


def pack(
    folder: Path,
    files: Iterable[Path],
    source: Path,
    packages: Iterable[tuple[Path, Path]] = (),
    project: Path | None = None,
    generated: Mapping[str, bytes] | None = None,
    limit: int = BUNDLE_LIMIT,
) -> tuple[bytes | None, list[Problem]]:
    """Returns the bundle and the problems. The bundle is None if there are no files, or if there
    are problems.

    `files`: are named relative to `folder`. `source`: the file that declares the workflow, for the
    problems. `packages`: further files, each with the folder to which its name is relative. A file
    of `folder` with the same name takes precedence, as in `sys.path`. `project`: the root of
    the project, within which links may lead anywhere. `generated`: more files, by name.
    """
    chosen: dict[str, Path] = {}
    problems: list[Problem] = []
    at, resolved = display_path(str(source)), cache(os.path.realpath)

    def is_below(path: Path, top: Path) -> bool:
        # Resolving is slow, and most files share their folder with others.
        real = resolved(path if path.is_symlink() else path.parent)
        return f"{real}{os.sep}".startswith(os.path.join(resolved(top), ""))

    for root, path in (*((folder, path) for path in files), *packages):
        name = relative_name(os.path.abspath(path), root)
        if name in chosen:
            continue
        if name.startswith("..") or not is_below(path, project or root):
            where = f"the project's root {project}" if project else f"the folder {root}"
            text = f"{name} is outside of {where}: only files below it can be sent to workers"
            problems.append(Problem(text, at))
        elif project and path.is_dir():
            text = f"{name} is a link to a folder: copy the folder there, or add it to `exclude`"
            problems.append(Problem(text, at))
        elif path.is_file():
            if not _is_utf8(name):
                text = f"the name {name.encode(errors='backslashreplace').decode()} is not UTF-8"
                problems.append(Problem(text, at))
            chosen[name] = path
    if len(chosen) > FILES_LIMIT:
        text = f"the bundle has {len(chosen)} files: {_ADVICE}"
        problems.append(Problem(text, at, allowed=f"{FILES_LIMIT} files"))
    if problems or not chosen:
        return None, problems
    problems += _check_size(chosen, at, limit)
    if problems:
        return None, problems
    try:
        data = _zip(chosen, generated or {})
    except OSError as error:
        text = f"{error.filename} cannot be read: {error.strerror}"
        return None, [Problem(text, at)]
    if len(data) > limit:
        return None, [Problem(f"the bundle is too large: {_ADVICE}", at)]
    if project and _LFS_POINTER in data:
        text = "is only a Git LFS pointer: run `git lfs pull`, or add it to `exclude`"
        pointers = [name for name in chosen if is_lfs_pointer(chosen[name])]
        problems += [Problem(f"{name} {text}", at) for name in pointers]
    return (None, problems) if problems else (data, [])


def is_lfs_pointer(path: Path) -> bool:
    try:
        with path.open("rb") as file:
            return file.read(len(_LFS_POINTER)) == _LFS_POINTER
    except OSError:
        return False  # `pack` reports a file that can't be read.


def _is_utf8(name: str) -> bool:
    """Returns True if the name of a file is UTF-8. Python represents other bytes as surrogates."""
    return not any("\udc80" <= character <= "\udcff" for character in name)


def fits_bundle(path: Path) -> bool:
    """Returns True for a file that a bundle can hold. Don't read any other: `pack` refuses it."""
    return os.path.isfile(path) and path.stat().st_size <= BUNDLE_LIMIT


def _check_size(chosen: dict[str, Path], at: str, limit: int) -> list[Problem]:
    """Returns a problem that names the largest files, if all together are too large."""
    sizes = {name: path.stat().st_size for name, path in chosen.items()}
    total = sum(sizes.values())
    if total <= limit:
        return []
    largest = sorted(sizes, key=lambda name: (-sizes[name], name))[:3]
    listed = ", ".join(f"{name} ({sizes[name] / 1024**2:.1f} MiB)" for name in largest)
    text = f"the bundle is too large: {_ADVICE}. The largest files: {listed}"
    found = f"{total / 1024**2:.1f} MiB"
    return [Problem(text, at, None, "include", found, f"{limit // 1024**2} MiB")]


def _zip(chosen: dict[str, Path], generated: Mapping[str, bytes]) -> bytes:
    buffer, files = io.BytesIO(), UnixFiles()
    with zipfile.ZipFile(buffer, "w", zipfile.ZIP_STORED) as archive:
        for name in sorted({*chosen, *generated}):
            entry = zipfile.ZipInfo(Path(name).as_posix(), _TIME)
            entry.create_system = 3
            data, executable = files.read(chosen[name]) if name in chosen else (b"", False)
            entry.external_attr = (stat.S_IFREG | (0o755 if executable else 0o644)) << 16
            archive.writestr(entry, generated.get(name) or data)
    return buffer.getvalue()
