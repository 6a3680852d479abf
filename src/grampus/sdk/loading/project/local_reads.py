"""Warns when a local run reads files that workers wouldn't get."""

from __future__ import annotations

import warnings
from collections.abc import Iterator, Sequence
from contextlib import chdir, contextmanager
from pathlib import Path

from grampus.sdk.loading.project.file import read_project_file
from grampus.sdk.loading.project.file_rule import FileRule, listed
from grampus.sdk.loading.project.import_checks import unsent_files
from grampus.sdk.loading.project.whole import WholeProject
from grampus.system.file_reads import recording_reads


@contextmanager
def in_project(root: Path, source: Path, include: Sequence[str]) -> Iterator[None]:
    """Runs the block at the root of a project in format 2, for a workflow in the file `source`."""
    source = source.absolute()
    with chdir(root), recording_reads(root) as reads:
        yield
    if not reads:
        return
    file = read_project_file(root)
    whole = WholeProject(FileRule(root, [(root, file.exclude)]), file)
    sent = {source, *whole.files_for(source)}.union(*map(whole.matches, include))
    if unsent := unsent_files(root, reads, sent):
        text = (
            f"this run read {listed(unsent)}, which workers don't get: see `include` and `exclude`"
        )
        warnings.warn_explicit(text, UserWarning, str(source), 0)
