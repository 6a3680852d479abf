"""Finds the modules that a model's files name, so that none of the user's goes unnoticed."""

from __future__ import annotations

import re
import sys
from collections.abc import Collection
from pathlib import Path

from grampus.domain.model import ModelFormat
from grampus.sdk.loading.packages import find_module
from grampus.sdk.models.formats.mlflow_folder import MLMODEL
from grampus.sdk.models.formats.pickle_file import read_pickle_facts
from grampus.sdk.models.formats.skops_file import SKOPS, read_skops_facts
from grampus.tasks.models.pickle_bytes import read_blocks

#: An import before protocol 4, which PyTorch still uses.
_OLD_IMPORT = re.compile(rb"c(?=([A-Za-z_]\w{0,99}+)[\w.]{0,255}+\n[\w.]{1,255}\n[pqr])")
_OVERLAP_BYTES = 1024
_LOADER = re.compile(rb"^ +loader_module: ([A-Za-z_]\w*)", re.MULTILINE)
_FROM_SCRIPT = (
    "warning: the model takes code from '__main__', which is whichever script loads it. Define"
    " that code in a module, then save and add the model again"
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


def mlflow_modules(folder: Path, paths: Collection[str]) -> set[str]:
    """Like `old_pickle_modules`, for an MLflow folder with these files."""
    modules = {name.decode() for name in _LOADER.findall((folder / MLMODEL).read_bytes())}
    for path in paths:
        if "/" not in path.removeprefix("data/") and path.endswith((".pkl", ".pth", SKOPS)):
            modules |= _file_modules(folder / path)
    return modules


def warn_of_unstored_modules(folder: Path) -> None:
    """Warns if the version in `folder` has no code, and has to take a module from this program. A
    version with code gets that warning from its own process."""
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
    if "__main__" in modules:
        print(_FROM_SCRIPT, file=sys.stderr)
    borrowed = {name: found[0] for name in modules if (found := find_module(name, ()))}
    if borrowed and not has_own_code(folder):
        for name, path in sorted(borrowed.items()):
            print(describe_unstored(name, str(path)), file=sys.stderr)


def _file_modules(path: Path) -> set[str]:
    if path.suffix == SKOPS:
        return {*read_skops_facts(path).modules}
    return {*read_pickle_facts(path).modules, *old_pickle_modules(path)}
