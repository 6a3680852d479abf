"""Hashes files, and remembers each hash for as long as the file stays as it is."""

from __future__ import annotations

import hashlib
import os
import re
from typing import NamedTuple

from grampus.system.clocks import mentioned_clock
from grampus.tasks.cache.library_notes import LIBRARY
from grampus.tasks.cache.stamps import is_untouched, is_within, real_path, time_to_settle, version
from grampus.worker.cache.clock_use import Outline, outline_of
from grampus.worker.cache.source_code import (
    mentioned_variables,
    used_code,
    words_in,
)

_MAX_REMEMBERED = 100_000
#: Larger files are not taken for code.
_MAX_CODE_BYTES = 512 * 1024
#: These get at a module in the same way as an import, but use more of it.
_READS_SOURCE = re.compile(
    r"get_?source|linecache|(pkgutil|loader_*)\.get_data|tokenize\.open|runpy"
)
_CODE = re.compile(r"\.(py|sql|sh|bash|awk|r|js|rb|pl|jl|j2|jinja|ya?ml|toml)$", re.IGNORECASE)


class NotCacheable(Exception):
    """A result can't be stored or reused. The text says why."""


class Content(NamedTuple):
    digest: str
    #: The GRAMPUS_* variables that it mentions.
    variables: frozenset[str] = frozenset()
    #: Only for the user's own code: how it mentions the clock, and whether it reads source code.
    clock: str = ""
    reads_source: bool = False
    #: Python code has an outline instead of `clock`. Other code may name Python functions.
    outline: Outline | None = None
    words: frozenset[str] = frozenset()


class ModuleUse(NamedTuple):
    """The arguments of `used_code`."""

    functions: tuple[str, ...]
    is_home: bool


class FileContents:
    """Its methods block, and may be called from several threads."""

    def __init__(self, worker_folder: str) -> None:
        self._worker_folder = os.path.realpath(worker_folder)
        self._known: dict[tuple[str, str, ModuleUse | None, str], Content] = {}

    def read(
        self, path: str, status: os.stat_result, use: ModuleUse | None = None, environment: str = ""
    ) -> Content:
        """Describes the version `status` of a file. Raises NotCacheable and OSError.

        `environment` is the Python environment that the file belongs to. Installers write that path
        into scripts and `.pth` files, where it doesn't count."""
        key = path, version(status), use, environment
        if status.st_size > _MAX_CODE_BYTES:  # Only its bytes count, whichever link leads to it.
            key = real_path(path), version(status), None, ""
        if known := self._known.get(key):
            return known
        is_settled = not time_to_settle(status)
        try:
            descriptor = self._open(path)
        except PermissionError:
            return Content(f"unreadable {version(status)}")
        with open(descriptor, "rb") as file:
            if status.st_size > _MAX_CODE_BYTES:
                content = Content(hashlib.file_digest(file, "sha256").hexdigest()[:32])
            else:
                data = file.read(_MAX_CODE_BYTES + 1)
                if environment:
                    data = data.replace(os.fsencode(environment), b"/environment")
                content = _describe(path, data, use)
            if not is_untouched(path, version(status), os.fstat(descriptor)):
                raise NotCacheable(f"{path} was being changed")
        if len(self._known) >= _MAX_REMEMBERED:
            self._known.clear()
        if is_settled:
            self._known[key] = content
        return content

    def current_status(self, path: str, status: os.stat_result) -> os.stat_result:
        """Opens a data file, because only that makes an NFS client ask its server for changes."""
        if path.endswith((".py", ".so")) or not os.access(path, os.R_OK):
            return status
        descriptor = self._open(path)
        try:
            return os.fstat(descriptor)
        finally:
            os.close(descriptor)

    def _open(self, path: str) -> int:
        # Tasks must learn nothing about these files, and closing one would release our locks on it.
        folder = os.path.dirname(real_path(path))
        is_in_node = is_within(folder, os.path.dirname(self._worker_folder))
        if is_in_node and not folder.startswith(self._worker_folder + "/"):
            raise NotCacheable(f"it read {path}, which is in the node's data folder")
        return os.open(path, os.O_RDONLY | os.O_NONBLOCK)


def _describe(path: str, data: bytes, use: ModuleUse | None) -> Content:
    if use is not None and (code := used_code(data, *use)) is not None:
        data = code.encode(errors="backslashreplace")
    digest = hashlib.sha256(data).hexdigest()[:32]
    root, separator, _ = path.rpartition("/grampus/")
    if separator and os.path.exists(f"{root}/grampus/tasks/cache/hints.py"):
        return Content(digest)  # Grampus itself sends hints about what the task uses.
    text = data.decode("latin-1")
    is_code = _CODE.search(path) or text.startswith("#!")
    if not is_code or LIBRARY.search(path):
        return Content(digest, mentioned_variables(text))
    reads_source = bool(_READS_SOURCE.search(text))
    content = Content(digest, mentioned_variables(text), reads_source=reads_source)
    if path.endswith(".py") and (outline := outline_of(data, is_imported=use is not None)):
        return content._replace(outline=outline)
    return content._replace(clock=mentioned_clock(text), words=words_in(text))
