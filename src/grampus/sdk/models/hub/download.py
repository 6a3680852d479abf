"""Downloads a model into the user's cache, where it stays until it has been added."""

from __future__ import annotations

import contextlib
import hashlib
import os
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from grampus.domain.model import MAX_FILES, MAX_MODEL_BYTES
from grampus.errors import InvalidInput, Problem, Refused
from grampus.sdk.models.hub.address import HubAddress, read_address, select_files
from grampus.sdk.models.hub.client import Commit, Hub, cache_folder
from grampus.sdk.models.transfer import OnProgress, TransferProgress
from grampus.system.portable import IS_WINDOWS, lock_file


class Downloaded(NamedTuple):
    #: The model's file or folder.
    path: Path
    #: Its revision is the hash of a commit.
    address: HubAddress
    #: What the hub says that the model does, or "".
    task: str
    #: The copies of the weights that weren't downloaded.
    left_out: tuple[str, ...]
    #: The revision as the user named it.
    asked: str


@contextlib.contextmanager
def download_model(source: str, on_progress: OnProgress) -> Iterator[Downloaded]:
    """Yields the model at an `hf://` address. Its files are deleted only if the block succeeds, so
    that the same command resumes. Raises InvalidInput, Refused and ServerUnreachable."""
    with Hub(os.environ) as hub, contextlib.ExitStack() as held:
        address = read_address(source)
        commit = hub.resolve(address)
        paths, left_out = select_files(commit.address, commit.files)
        name = hashlib.sha256(str(commit.address).encode()).hexdigest()[:16]
        folder = cache_folder(os.environ) / "grampus" / "hub" / name
        try:
            folder.mkdir(parents=True, exist_ok=True)
            held.enter_context(_locked(folder, source))
            _download(hub, commit, paths, folder, on_progress)
        except OSError as error:
            raise Refused(
                f"the model can't be saved in {folder}: {error.strerror}. To use another disk, set"
                " XDG_CACHE_HOME"
            ) from error
        path = folder / commit.address.path
        # A file with parts beside it is added as a folder.
        is_split = path.suffix == ".gguf" and len(paths) > 1
        path = path.parent if is_split else path
        yield Downloaded(path, commit.address, commit.task, tuple(left_out), address.revision)
        shutil.rmtree(folder, ignore_errors=True)


@contextlib.contextmanager
def _locked(folder: Path, source: str) -> Iterator[None]:
    """Keeps other commands from appending to the same files, and from deleting them."""
    if IS_WINDOWS:
        yield
        return
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        try:
            lock_file(descriptor, is_shared=False)
        except BlockingIOError:
            raise Refused(f"another command is adding {source}: wait for it, then retry") from None
        except OSError:
            pass  # Some network file systems have no locks.
        yield
    finally:
        os.close(descriptor)


def _download(
    hub: Hub, commit: Commit, paths: list[str], folder: Path, on_progress: OnProgress
) -> None:
    sizes = {path: hub.size_of(commit, commit.files[path]) for path in paths[:MAX_FILES]}
    total, done = sum(sizes.values()), 0
    if len(paths) > MAX_FILES or total > MAX_MODEL_BYTES:
        allowed = f"{MAX_FILES:,} files and {MAX_MODEL_BYTES >> 30} GiB"
        raise InvalidInput([Problem("is too large", str(commit.address), allowed=allowed)])

    def on_size(size: int) -> None:
        on_progress(TransferProgress("downloading", done + size, max(total, done + size)))

    for path in paths:
        if not (folder / path).is_file():
            hub.download(commit, commit.files[path], folder / path, on_size)
        done += sizes[path]
