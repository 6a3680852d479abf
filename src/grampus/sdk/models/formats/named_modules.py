"""Finds the modules that a model's files name, so that none of the user's goes unnoticed."""

from __future__ import annotations

import re
from collections.abc import Collection
from pathlib import Path

from grampus.domain.model import ModelFormat
from grampus.errors import Refused
from grampus.sdk.loading.packages import find_module
from grampus.sdk.models.formats.mlflow_folder import MLMODEL
from grampus.sdk.models.formats.pickle_file import PickleFacts, read_pickle_facts
from grampus.sdk.models.formats.skops_file import SKOPS, read_skops_facts
from grampus.tasks.models.pickle_bytes import read_blocks

#: An import before protocol 4, which PyTorch still uses.
_OLD_IMPORT = re.compile(rb"c(?=([A-Za-z_]\w{0,99}+)[\w.]{0,255}+\n[\w.]{1,255}\n[pqr])")
_OVERLAP_BYTES = 1024
_MAX_WORDS = 100_000
_LOADER = re.compile(rb"^ +loader_module: ([A-Za-z_]\w*)", re.MULTILINE)
#: A name that a pickle has as a text of its own, after its length.
_WORD = re.compile(rb"\x8c(.)(?=([A-Za-z_][\w.]{0,254}))", re.DOTALL)
#: It is the end of a sentence about a model.
FROM_SCRIPT = (
    "from the script that saved it, which no other process can import: define it in a module,"
    " import it from there, and save the model again"
)


def old_pickle_modules(path: Path) -> set[str]:
    """Returns the top-level modules of a pickle before protocol 4. It doesn't mark where a name
    begins, so the result has other words too: use it only to look for the user's modules."""
    found, rest = set[bytes](), b""
    for block in read_blocks(path):
        if not rest and block.startswith((b"\x80\x04", b"\x80\x05")):
            break
        found.update(_OLD_IMPORT.findall(rest + block))
        rest = (rest + block)[-_OVERLAP_BYTES:]
    return {name.decode() for name in found}


def possible_modules(path: Path) -> set[str]:
    """Like `old_pickle_modules`, but also for code that cloudpickle has stored. That names the
    modules that it uses among its other names."""
    if path.suffix == SKOPS:
        return set()
    found, rest, has_code = set[bytes](), b"", False
    for block in read_blocks(path):
        has_code = has_code or b"cloudpickle" in rest + block
        for size, word in _WORD.findall(rest + block) if has_code else ():
            if len(word) >= size[0] and len(found) < _MAX_WORDS:
                found.add(word[: size[0]].partition(b".")[0])
        rest = (rest + block)[-_OVERLAP_BYTES:]
    return {name.decode() for name in found} | old_pickle_modules(path)


def read_facts(path: Path) -> PickleFacts:
    """Reads a pickle or a file of skops."""
    return read_skops_facts(path) if path.suffix == SKOPS else read_pickle_facts(path)


def mlflow_pickles(folder: Path, paths: Collection[str]) -> list[Path]:
    """Returns the pickles that MLflow opens in a folder with these files."""
    names = (path for path in paths if "/" not in path.removeprefix("data/"))
    return [folder / name for name in names if name.endswith((".pkl", ".pth", SKOPS))]


def mlflow_loaders(folder: Path) -> set[str]:
    return {name.decode() for name in _LOADER.findall((folder / MLMODEL).read_bytes())}


def mlflow_modules(folder: Path, paths: Collection[str]) -> set[str]:
    """Like `old_pickle_modules`, for an MLflow folder with these files."""
    return mlflow_loaders(folder).union(*map(_file_modules, mlflow_pickles(folder, paths)))


def refuse_unstored_modules(folder: Path) -> None:
    """Raises Refused if the version in `folder` has no code, and would take a module from this
    program. A version with code has a process of its own, which doesn't find such modules."""
    # These need the extra `serving`, and adding a model doesn't.
    from grampus.tasks.models.isolation.child import describe_unstored
    from grampus.tasks.models.isolation.own_code import has_own_code
    from grampus.tasks.models.opening import read_folder

    manifest, files = read_folder(folder), folder / "files"
    if manifest.format is ModelFormat.SKLEARN:
        modules = _file_modules(files / manifest.entry)
    elif manifest.format is ModelFormat.MLFLOW:
        modules = mlflow_modules(files, [each.path for each in manifest.files])
    else:
        return
    borrowed = {name: found[0] for name in modules if (found := find_module(name, ()))}
    if "__main__" in modules:
        raise Refused(f"the model needs code {FROM_SCRIPT}")
    if borrowed and not has_own_code(folder):
        raise Refused(describe_unstored(min(borrowed), str(borrowed[min(borrowed)])))


def _file_modules(path: Path) -> set[str]:
    facts = read_facts(path)
    old = () if path.suffix == SKOPS else old_pickle_modules(path)
    return {*facts.modules, *old, *(["__main__"] if facts.main_class else [])}
