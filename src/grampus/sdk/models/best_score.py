"""Decides whether an incremental update is good enough. It does no I/O.

An update is compared with the best score since a version was added or accepted, so that small drops
can't add up. Old versions get deleted, so each update carries that score in a file.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator

from msgspec import Struct

from grampus.domain.model import Manifest
from grampus.sdk.answers.models import ModelAlias, ModelVersion
from grampus.tasks.models.judging import Score

#: Path of the `BestScore` among the files of a version, as JSON.
BEST_PATH = "grampus/best-score.json"
#: Maximum number of updates whose data a version remembers.
MAX_LEARNED = 100
_ACCEPT = "To use it anyway, pass --accept (accept=True in Python)"


class BestScore(Struct, frozen=True):
    metric: str
    #: None if no version has had a finite score.
    value: float | None
    #: The hashes of the holdout set that it was measured on.
    holdout: tuple[str, ...]
    #: When the alias had moved to the base version. With this, an update that is repeated after a
    #: rollback makes a new version, which `is_accepted` relies on.
    base_since: str


def holdout_of(manifest: Manifest) -> tuple[str, ...]:
    return next((file.parts for file in manifest.files if file.path == manifest.holdout), ())


def is_accepted(version: ModelVersion, alias: ModelAlias) -> bool:
    """Returns True if a person has moved the alias to this version. An update adds its version and
    moves the alias in one command, and so at the same time."""
    return alias.changed != version.created and not alias.author.startswith("run ")


def find_objection(before: Score, after: Score, best: float, tolerance: float) -> str:
    """Returns why an update is rejected, or "". One that loses nothing always passes, so that a
    model that is far below its best can recover."""
    if after.metric != before.metric:
        return (
            f"the new model gives another kind of answers, so its {after.metric} of"
            f" {after.value:.4g} can't be compared with the {before.metric} so far. {_ACCEPT}"
        )
    if after.value >= min(before.value, best - tolerance):  # False if one is not a number.
        return ""
    text = f"{after.metric} would go from {before.value:.4g} to {after.value:.4g}"
    if best > before.value:
        text += f", more than {tolerance:g} below its best of {best:.4g}"
    return f"{text}. {_ACCEPT}" if math.isfinite(after.value) else text


def find_ancestors(
    version: ModelVersion,
    versions: Iterable[ModelVersion],
    manifest_of: Callable[[ModelVersion], Manifest],
) -> Iterator[tuple[ModelVersion, Manifest]]:
    """Yields the versions that `version` was updated from, back to the one that was added.
    `versions` are all that still exist, newest first."""
    child = manifest_of(version)
    for each in versions:
        if not child.learned or version.base is None:
            return
        if each.version > version.base:
            continue
        manifest = manifest_of(each)
        is_ancestor = each.version == version.base or _leads_to(manifest, child)
        if is_ancestor and holdout_of(manifest) == holdout_of(child):
            yield each, manifest
            version, child = each, manifest


def _leads_to(older: Manifest, child: Manifest) -> bool:
    """Returns True if updates can have led from `older` to the deleted base of `child`."""
    if (older.entry, older.requires) != (child.entry, child.requires):
        return False
    count = len(older.learned)
    is_beginning = count + 1 < len(child.learned) and child.learned[:count] == older.learned
    return is_beginning or len(child.learned) == MAX_LEARNED
