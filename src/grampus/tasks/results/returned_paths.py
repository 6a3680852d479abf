"""Tells the worker which strings and paths in a result point into the attempt's own folder, without
carrying their content.

That folder is deleted with the attempt. The worker never unpickles, so it can't find them itself.
The same goes for the folders with the attempt's copies of its inputs.
"""

from __future__ import annotations

import dataclasses
import json
import os
import shutil
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path, PurePath

from grampus.domain.run import OUTPUT_NOT_KEPT
from grampus.domain.tracking.metric_lines import RETURNED_FIELD
from grampus.domain.training.unlisted_files import BESIDE_INPUTS
from grampus.tasks.failure import TaskFailure
from grampus.tasks.secret_values import held
from grampus.tasks.spec import Spec
from grampus.tasks.values.carried_files import UNPACKED, original_name

_MAX_PATHS = 100
_LIST_SUFFIX = ".names"


def record_returned_paths(
    result: object, paths: Iterable[PurePath], folders: Iterable[str | None]
) -> None:
    """Appends those of `paths`, and of the strings in `result`, that lead into one of `folders` to
    the metrics stream."""
    inside = tuple(os.path.realpath(folder) + "/" for folder in folders if folder)
    found: dict[str, str] = {}

    def add(given: str) -> None:
        if len(found) < _MAX_PATHS and os.path.exists(given):
            path = os.path.realpath(given)
            if (path + "/").startswith(inside) and path.isprintable():
                found[given] = path

    for text in _texts_in(result):
        if text.startswith(inside):
            add(text)
    for path in paths:
        add(str(path))
    if found and (stream := os.environ.get("GRAMPUS_METRICS")):
        with open(stream, "a") as file:
            file.write(json.dumps({RETURNED_FIELD: found}) + "\n")


def check_input_folders(result: object, spec: Spec, carried: set[str], folder: str) -> None:
    """Moves the new files beside the attempt's inputs that aren't `carried` by its result to its
    own `folder`, where the worker finds them. Raises TaskFailure if another task would get a string
    that leads to an input."""
    scratch = spec.scratch
    # A reused process may still have the folders of an attempt that failed.
    received = {top: names for top, names in UNPACKED.items() if top.startswith(f"{scratch}/")}
    UNPACKED.clear()
    new = [path for top, names in received.items() for path in _new_files(top, names)]
    for name, path in _by_kept_name(path for path in new if path not in carried).items():
        os.makedirs(os.path.dirname(f"{folder}/{name}"), exist_ok=True)
        shutil.move(path, f"{folder}/{name}")
    below = (text for text in _texts_in(result) if text.startswith(f"{scratch}/"))
    if spec.result_is_read and (dangling := [text for text in below if original_name(text)]):
        text = (
            f"it returned the path of {_name(dangling)} as a string, but other tasks can't see its"
            " copy of that input. Return a Path, which brings its content"
        )
        raise TaskFailure(text, (OUTPUT_NOT_KEPT,))


def refuse_temporary_strings(result: object, folder: str) -> None:
    """Raises TaskFailure if another task would get a string that leads into the attempt's `TMPDIR`.
    Listing a folder that is gone may find nothing, and raise no error."""
    below = (text for text in _texts_in(result) if f"{text}/".startswith(f"{folder}/"))
    if dangling := [text for text in below if text != folder and os.path.exists(text)]:
        text = (
            f"it returned the path of {_name(dangling)} as a string, but its temporary files are"
            " deleted when it ends. Return a Path, which brings its content"
        )
        raise TaskFailure(text, (OUTPUT_NOT_KEPT,))


def record_received_files() -> None:
    """Lists the files of each input beside its folder. A shell command replaces the runner, so the
    worker has to look for new ones."""
    for top, names in UNPACKED.items():
        Path(top + _LIST_SUFFIX).write_bytes(os.fsencode("\0".join(names)))


def files_beside_inputs(scratch: str) -> dict[str, str]:
    """Returns the files that `record_received_files` didn't list, by their names when kept."""
    new: list[str] = []
    with suppress(OSError):
        for listed in filter(Path.is_file, Path(scratch).glob(f"input.*{_LIST_SUFFIX}")):
            if not (top := listed.with_suffix("")).is_symlink():
                new += _new_files(str(top), set(os.fsdecode(listed.read_bytes()).split("\0")))
    return _by_kept_name(new)


def _by_kept_name(paths: Iterable[str]) -> dict[str, str]:
    found: dict[str, str] = {}
    for number, path in enumerate(sorted(paths)):
        if os.path.isfile(path) and not os.path.islink(path):
            name = original_name(path) or os.path.basename(path)
            # Several inputs can have the same names.
            found[f"{number}/{name}" if name in found else name] = path
    return {f"{BESIDE_INPUTS}/{name}": path for name, path in found.items()}


def _new_files(top: str, known: set[str]) -> Iterator[str]:
    """Skips received folders. A new file there is a change to the task's own copy, which matters
    only if other code uses the original (`changes/`)."""
    top = os.path.realpath(top)
    for parent, folders, names in os.walk(top):
        if f"{parent[len(top) + 1 :]}/" in known:
            folders.clear()
        elif not parent.endswith("/__pycache__"):
            paths = (f"{parent}/{name}" for name in names)
            yield from (path for path in paths if path[len(top) + 1 :] not in known)


def _name(paths: list[str]) -> str:
    from grampus.tasks.masking.masks import Masks
    from grampus.tasks.tracking.file_archive import name_files

    names = sorted({original_name(path) or path for path in paths})
    return name_files(names, Masks(held().values).mask_text if held().values else str)


def _texts_in(result: object) -> Iterator[str]:
    """Yields the strings in containers and dataclasses. Other objects, such as a trained model,
    often remember a folder that they don't need."""
    todo, seen = [result], set[int]()
    while todo:
        value = todo.pop()
        if isinstance(value, str):
            yield value
        elif id(value) not in seen and (parts := _parts_of(value)):
            seen.add(id(value))
            todo.extend(parts)


def _parts_of(value: object) -> Iterable[object]:
    if isinstance(value, dict):
        return value.values()
    if isinstance(value, list | tuple | set | frozenset):
        return value
    if dataclasses.is_dataclass(value):
        return [getattr(value, field.name, None) for field in dataclasses.fields(value)]
    return ()
