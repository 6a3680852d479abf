"""Lists the files of a model in a folder, and refuses links and files that cannot be read.

Links are refused, also those to files in the same folder: the version of a model has to contain
what its folder shows, on every machine. The exception is the cache of Hugging Face, whose snapshots
consist of links.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from pathlib import Path

from msgspec import Struct

from grampus.domain.model import MAX_FILES, MAX_MODEL_BYTES
from grampus.errors import InvalidInput, Problem
from grampus.sdk.checkout.file_rule import SKIPPED
from grampus.sdk.tracing.trace import display_path

#: Maximum number of listed problems of one kind. A folder of links would fill the screen otherwise.
MAX_PROBLEMS = 10
#: Beginning of a pointer of Git LFS, and its maximum size in bytes.
_POINTER = b"version https://git-lfs.github.com/spec/"
MAX_POINTER_BYTES = 1_024


class SourceFile(Struct, frozen=True):
    """A file that becomes a part of a version."""

    #: Its path in the version, relative and with `/`.
    path: str
    #: Path of the file on this machine, or its content.
    source: Path | bytes
    size: int


def list_model_files(folder: Path, root: Path | None = None) -> tuple[SourceFile, ...]:
    """Returns the files below `folder`, sorted by path, without hidden ones and caches of Python.
    Their paths are relative to `root`; default is `folder`.

    Raises InvalidInput for links, for files that cannot be read, and for an empty folder."""
    found: list[SourceFile] = []
    problems: list[Problem] = []
    for path in _walk(folder, problems):
        try:
            found.append(source_file(path, root or folder))
        except InvalidInput as error:
            problems += error.problems
        if len(found) > MAX_FILES or len(problems) >= MAX_PROBLEMS:
            break
    if not found and not problems:
        problems.append(Problem("the folder is empty: it has no model", display(folder)))
    if problems:
        raise InvalidInput(problems[:MAX_PROBLEMS])
    check_limits(found, folder)
    return tuple(sorted(found, key=lambda file: file.path))


def source_file(path: Path, folder: Path) -> SourceFile:
    """Returns the file at `path`, which is named relative to `folder`. Raises InvalidInput if it or
    a folder between them is a link, or if it cannot be read."""
    name = path.relative_to(folder).as_posix()
    linked = next((each for each in _between(path, folder) if each.is_symlink()), None)
    if linked is not None and not _is_cached_file(linked):
        text = (
            "is a link, which other machines do not have: copy the folder with `cp -rL`, and add"
            " the copy"
        )
        raise InvalidInput([Problem(text, display(linked))])
    try:
        status = path.stat()
    except OSError as error:
        text = f"cannot be read: {error.strerror}"
        raise InvalidInput([Problem(text, display(path))]) from error
    problem = ""
    if not stat.S_ISREG(status.st_mode):
        problem = "is not a regular file: remove it from the folder"
    elif not os.access(path, os.R_OK):
        problem = "cannot be read: permission denied"
    elif not name.isprintable() or "\\" in name:
        problem = "its name has characters that are not allowed in the path of a file: rename it"
    elif status.st_size <= MAX_POINTER_BYTES and _is_pointer(path):
        problem = "is only a Git LFS pointer: get the file itself with `git lfs pull`"
    if problem:
        raise InvalidInput([Problem(problem, display(path))])
    return SourceFile(name, path, status.st_size)


def _is_cached_file(link: Path) -> bool:
    """Returns True for a link from a snapshot in the cache of Hugging Face to its content."""
    content = Path(os.path.normpath(link.parent.resolve() / link.readlink()))
    snapshots = content.parent.with_name("snapshots") if content.parent.name == "blobs" else None
    return snapshots in link.parent.resolve().parents and link.is_file()


def _is_pointer(path: Path) -> bool:
    """Returns True for a pointer of Git LFS, which Git writes in place of a large file that was not
    downloaded."""
    try:
        with path.open("rb") as file:
            return file.read(len(_POINTER)) == _POINTER
    except OSError:
        return False  # The error is reported when the file is read for its hash.


def _between(path: Path, folder: Path) -> Iterator[Path]:
    """Yields `path` and the folders above it, up to but without `folder`."""
    while path != folder:
        yield path
        path = path.parent


def check_limits(files: list[SourceFile], place: Path) -> None:
    """Raises InvalidInput if there are too many files, or if they are too large."""
    if len(files) > MAX_FILES:
        text = "has too many files: pack those that belong together into one"
        problem = Problem(text, display(place), allowed=f"{MAX_FILES:,} files")
        raise InvalidInput([problem])
    size = sum(file.size for file in files)
    if size > MAX_MODEL_BYTES:
        largest = max(files, key=lambda file: file.size)
        text = f"is too large; the largest file is {largest.path}"
        problem = Problem(
            text, display(place), None, None, _gib(size), f"{_gib(MAX_MODEL_BYTES)} for a version"
        )
        raise InvalidInput([problem])


def display(path: Path) -> str:
    """Returns how messages name a file: relative to the working directory if it is below it."""
    shown = display_path(str(path))
    return shown.encode(errors="backslashreplace").decode()


def _walk(folder: Path, problems: list[Problem]) -> Iterator[Path]:
    """Yields what is in `folder`, also links to folders. Adds folders that cannot be read to
    `problems`."""

    def add(error: OSError) -> None:
        place = display(Path(error.filename or folder))
        problems.append(Problem(f"cannot be read: {error.strerror}", place))

    for base, folders, files in os.walk(folder, onerror=add):
        links = [name for name in folders if Path(base, name).is_symlink()]
        folders[:] = sorted(
            name
            for name in folders
            if name not in links and not name.startswith(".") and name not in SKIPPED
        )
        for name in sorted([*files, *links]):
            if not name.startswith(".") and not name.endswith((".pyc", ".pyo")):
                yield Path(base, name)


def _gib(size: int) -> str:
    return f"{size / 2**30:,.1f} GiB"
