"""Puts the files of a gang's members into one folder."""

from __future__ import annotations

import shutil
from collections.abc import Mapping
from pathlib import Path

from grampus.domain.training.gang_files import Entry, join_files


def join_folders(root: Path, indexes: Mapping[str, Mapping[str, Entry]], run: str) -> list[str]:
    """Moves the files from folders such as `root/train.1` to `root/train`. `indexes` lists the
    files in each folder, in the order of the ranks. Returns warnings, and raises OSError."""
    joined = join_files(indexes)
    for path, member in joined.owners.items():
        gang, is_other, _ = member.partition(".")
        if is_other:
            target = root / gang / path
            target.parent.mkdir(parents=True, exist_ok=True)
            (root / member / path).replace(target)
    for member in indexes:
        if "." in member:
            shutil.rmtree(root / member)
    return joined.warnings(run)
