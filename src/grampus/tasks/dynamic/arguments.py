"""Encodes the arguments of a dynamic call. A future among them becomes a reference to its result.

Stored pickles name functions of this module, so those must keep their names.
"""

from __future__ import annotations

import io
import os
import pickle
import re
import stat
from collections.abc import Callable, Mapping, Sequence
from contextvars import ContextVar
from pathlib import Path, PosixPath
from typing import Any, NamedTuple

from grampus.domain.flow.calls import MAX_ARGUMENTS
from grampus.domain.run import Encoding
from grampus.system.own_changes import differs_from, original_of
from grampus.tasks.failure import TaskFailure, one_line
from grampus.tasks.values.carried_files import OWN, RECEIVED, CarriedFiles, walk
from grampus.tasks.values.encoding import encode_plain, without_view
from grampus.tasks.values.pickler import ResultPickler

_referenced: ContextVar[dict[Any, int]] = ContextVar("grampus_referenced")
_folder: ContextVar[str] = ContextVar("grampus_folder")
_inputs: ContextVar[Sequence[Any]] = ContextVar("grampus_inputs")


class Arguments(NamedTuple):
    encoding: Encoding = "json"
    data: bytes = b""
    #: The futures whose results the task needs.
    futures: tuple[Any, ...] = ()


class Batch(NamedTuple):
    """In a `map` with `batch`, takes the place of the element: the first argument."""

    first: int
    items: list[Any]

    def __reduce__(self) -> tuple[Any, ...]:
        return upgrade_this_worker_or_remove_batch, (self.first, self.items)


def upgrade_this_worker_or_remove_batch(first: int, items: list[Any]) -> Batch:
    """Restores a batch. A function sets `batch` only while it runs, so its definition can't keep
    older workers away. Those fail to find this function, and their error shows its name."""
    return Batch(first, items)


class OwnFolders(NamedTuple):
    """A driver's working folder, and the folder for the files of the results that it has read."""

    work: str = ""
    received: str = ""
    #: See `Spec.source`.
    source: str = ""

    def carried_files(self) -> CarriedFiles:
        """A `Path` within them brings its content, unless the task has the same file anyway."""

        def travels(path: Path) -> bool:
            return (bool(self.received) and path.is_relative_to(self.received)) or any(
                differs_from(original_of(name, self.work, self.source), name, status)
                for name, status in walk(str(path))
                if stat.S_ISREG(status.st_mode) and "/__pycache__/" not in name
            )

        roots = {self.received: RECEIVED, self.work: OWN}
        return CarriedFiles({root: top for root, top in roots.items() if root}, travels)


class _Pickler(ResultPickler):
    def __init__(self, file: io.BytesIO, folders: OwnFolders) -> None:
        self.files, self._work = folders.carried_files(), folders.work
        super().__init__(file, self.files, outlined=False)

    def reducer_override(self, value: Any) -> Any:
        reduced = super().reducer_override(value)
        if reduced is NotImplemented and type(value) is PosixPath and self._work:
            if value.is_relative_to(self._work):
                return restore_own_path, (str(value.relative_to(self._work)),)
        return reduced


class _WithBuffers:
    def __init__(self, inner: bytes, buffers: list[bytearray]) -> None:
        self._parts = inner, buffers

    def __reduce__(self) -> tuple[Any, ...]:
        return load_with_buffers, self._parts


class TooLarge(Exception):
    pass


class LimitedFile(io.BytesIO):
    """Raises TooLarge before it takes more than `room` bytes."""

    def __init__(self, room: int) -> None:
        super().__init__()
        self._room = room

    def reserve(self, size: int) -> None:
        self._room -= size
        if self._room < 0:
            raise TooLarge

    def write(self, data: Any) -> int:
        view = pickle.PickleBuffer(data).raw()
        self.reserve(len(view))
        return super().write(view)


def encode_arguments(
    args: Sequence[Any], kwargs: Mapping[str, Any], folders: OwnFolders
) -> Arguments:
    """Raises ValueError, with the rest of a sentence that begins with "an argument"."""
    value, futures = [list(map(without_view, args)), dict(kwargs)], dict[Any, int]()
    token = _referenced.set(futures)
    try:
        encoding, data = encode_plain(value) or ("pickle", _pickle(value, folders))
    except TooLarge:
        raise ValueError(
            f"makes the call larger than {MAX_ARGUMENTS >> 30} GiB. Create it in a task, and pass"
            " that task's whole result unchanged, or the future from its submit()"
        ) from None
    except TaskFailure as error:
        raise ValueError(f"can't be sent to a worker: {error}") from error
    except Exception as error:
        from grampus.tasks.values.culprit import find_culprit

        named = {**{f"args[{number}]": each for number, each in enumerate(args)}, **kwargs}
        culprit = next(filter(None, map(find_culprit, named.values(), named)), "it is unreadable")
        text = f"can't be sent to a worker: {culprit} ({one_line(error)})"
        raise ValueError(f"{text}. Pass plain data, or create it inside the task") from error
    finally:
        _referenced.reset(token)
    if any(folder and _names(data, folder) for folder in (folders.work, folders.received)):
        raise ValueError(
            "names a folder that only the workflow function has. Pass a Path, not a str"
        )
    return Arguments(encoding, data, tuple(futures))


def _names(data: bytes, folder: str) -> bool:
    """Workers number their folders, and a traceback from `12` or `1.kept` doesn't name `1`."""
    return re.search(re.escape(os.fsencode(folder)) + rb"(?!\d|\.kept)", data) is not None


def _pickle(value: object, folders: OwnFolders) -> bytes:
    pickler = _Pickler(inner := LimitedFile(MAX_ARGUMENTS), folders)
    pickler.dump(value)
    return with_buffers(inner, pickler, pickler.files)


def with_buffers(inner: LimitedFile, pickler: ResultPickler, files: CarriedFiles) -> bytes:
    """Joins a pickle with its buffers and files. Raises TooLarge before it reads any of them."""
    if not pickler.buffers:
        return inner.getvalue()
    for each in pickler.buffers:
        inner.reserve(files.archive()[0] if each is files.placeholder else len(each.raw()))
    buffers = [
        bytearray().join(files.archive()[1] if each is files.placeholder else [each.raw()])
        for each in pickler.buffers
    ]
    return pickle.dumps(_WithBuffers(inner.getvalue(), buffers), protocol=5)


def load_with_buffers(inner: bytes, buffers: list[bytearray]) -> Any:
    return pickle.loads(inner, buffers=buffers)


def restore_own_path(relative: str) -> Path:
    """Returns the same place in the task's own copy of the workflow's files."""
    return Path(_folder.get(), relative).absolute()


def reduce_future(future: object) -> tuple[Any, ...]:
    futures = _referenced.get(None)
    if futures is None:
        raise TypeError("a future can only be passed to a task. Use its result() instead")
    return restore_input, (futures.setdefault(future, len(futures)),)


def restore_input(position: int) -> Any:
    return _inputs.get()[position]


def decode_arguments(
    load: Callable[[], Any], inputs: Sequence[Any], folder: str = ""
) -> tuple[list[Any], dict[str, Any]]:
    """`load` decodes the stored bytes, and `inputs` are the results of the futures. `folder` has
    the workflow's files."""
    _folder.set(folder)
    token = _inputs.set(inputs)
    try:
        args, kwargs = load()
    finally:
        _inputs.reset(token)
    return args, kwargs
