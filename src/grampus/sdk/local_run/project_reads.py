"""Warns when a local run reads files that workers wouldn't get."""

from __future__ import annotations

import warnings
from collections.abc import Iterator, Sequence
from contextlib import chdir, contextmanager
from contextvars import ContextVar
from pathlib import Path

from grampus.sdk.checkout.file_rule import FileRule, listed, part_folders, patterns
from grampus.sdk.checkout.local_output import RECORDS
from grampus.sdk.checkout.unsent import unsent_files
from grampus.system.file_reads import recording_reads
from grampus.system.project_root import listed_in

#: This check reads them itself at the end of a sub-workflow, while the caller is still recording.
_IGNORE_FILES = (".gitignore", ".grampusignore", ".git/info/exclude")
#: The folders that the outermost run and its sub-runs have used as datasets.
DATASET_FOLDERS: ContextVar[set[Path]] = ContextVar("grampus_dataset_folders")


@contextmanager
def in_project(root: Path, source: Path, include: Sequence[str]) -> Iterator[None]:
    """Runs the block at the root of a project, for a workflow in the file `source`."""
    source = source.absolute()
    token = DATASET_FOLDERS.set(datasets := DATASET_FOLDERS.get(set()))
    try:
        with chdir(root), recording_reads(root) as reads:
            yield
    finally:
        DATASET_FOLDERS.reset(token)
    reads = [
        x for x in reads if x.parent.name != RECORDS and datasets.isdisjoint(x.resolve().parents)
    ]
    reads = [path for path in reads if not any(map(path.match, _IGNORE_FILES))]
    if not reads:
        return
    rule = FileRule(root, [(root, listed_in(root, "exclude"))])
    parts = [part for each in listed_in(root, "parts") for part in part_folders(root, each)]
    others = tuple(
        f"{x.relative_to(root).as_posix()}/" for x in parts if not source.is_relative_to(x)
    )
    is_included = patterns(include, "include").match_file
    names = (x for x in rule.select(include).sizes if is_included(x) or not x.startswith(others))
    sent = {source, *(root / name for name in names if not rule.is_private(root / name))}
    if unsent := unsent_files(root, reads, sent):
        text = (
            f"this run read {listed(unsent)}, which workers don't get: see `include` and `exclude`"
        )
        warnings.warn_explicit(text, UserWarning, str(source), 0)
