"""Finds the commit of a trial or a job, which lineage and MLflow's tags then show."""

from __future__ import annotations

from collections.abc import Iterable
from functools import cache
from pathlib import Path

from grampus.domain.definition.origin import Checkout
from grampus.sdk.checkout.git import find_repository, read_checkout
from grampus.sdk.loading.loaded import Loaded
from grampus.system.project_root import find_root


def find_checkouts(tried: Iterable[Loaded]) -> dict[str, Checkout]:
    """Returns the checkouts of the workflows that are in a repository, by name."""
    found, read_once = {}, cache(read_checkout)
    for loaded in tried:
        if (folder := _project_of(loaded)) and (checkout := read_once(folder)).commit:
            found[loaded.workflow.name] = checkout
    return found


def _project_of(loaded: Loaded) -> Path | None:
    """A job has files but no declaring file. What Grampus declares itself has neither."""
    source = Path(loaded.source)
    folder = source.parent
    if source.is_file() and loaded.places:
        return find_root(folder) or find_repository(folder)
    return None if loaded.bundle is None else folder
