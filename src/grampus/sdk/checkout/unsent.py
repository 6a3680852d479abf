"""Finds the files that code has used here, although they stay on this machine."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from pathlib import Path

from grampus.sdk.checkout.file_rule import is_environment
from grampus.sdk.checkout.git import version_files
from grampus.system.project_root import PROJECT_FILE


def unsent_files(root: Path, reads: Iterable[Path], sent: Collection[Path]) -> list[str]:
    """Returns the names of the files that were read here, and that workers don't get."""
    names = [x.relative_to(root) for x in reads if x not in sent]
    names = [x for x in names if not _is_installed(root, x)]
    # Workers create package metadata themselves.
    own = {
        name.as_posix() for name in names if name.parent.suffix not in (".egg-info", ".dist-info")
    }
    return sorted(own - {PROJECT_FILE, *version_files(root)}) if own else []


def _is_installed(root: Path, name: Path) -> bool:
    return "site-packages" in name.parts or any(is_environment(root / x) for x in name.parents[:-1])
