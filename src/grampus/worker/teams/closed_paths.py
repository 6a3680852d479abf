"""Finds what a node's settings don't name, but has to be closed too."""

from __future__ import annotations

import json
import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from grampus.system.mount_table import list_mounts
from grampus.worker.process.isolation.walls import is_within


def other_nodes(data: Path, state: Path) -> Iterator[str]:
    """Yields the data folders beside this one, and those of the account's running servers."""
    folders: list[Path] = []
    with suppress(OSError):
        folders += data.parent.iterdir()
    for file in (state / "nodes").glob("*.json"):
        with suppress(OSError, ValueError, LookupError):
            folders.append(Path(json.loads(file.read_bytes())["ca"]).parents[1])
    return (str(each) for each in folders if os.path.exists(each / "node.toml"))


def secret_place(file: Path) -> Path:
    """Kubernetes renews a secret by adding a folder beside its link, so all of them are closed."""
    return file.parent if os.path.islink(file.with_name("..data")) else file


def mounts_within(folders: Iterable[str]) -> list[str]:
    real = set(map(os.path.realpath, folders))
    return [each.point for each in list_mounts() if any(is_within(each.point, x) for x in real)]


def other_mounts(paths: Iterable[str]) -> Iterator[str]:
    """Yields the other paths of these, where a disk is mounted twice."""
    mounts = list_mounts()
    for path in map(os.path.realpath, paths):
        above = [each for each in reversed(mounts) if is_within(path, each.point)]
        if (own := max(above, key=lambda each: len(each.point), default=None)) is None:
            continue
        on_device = Path(own.root) / Path(path).relative_to(own.point)
        for each in mounts:
            if each != own and each.device == own.device and on_device.is_relative_to(each.root):
                other = str(each.point / on_device.relative_to(each.root))
                with suppress(OSError):
                    if os.path.samefile(path, other):
                        yield other
