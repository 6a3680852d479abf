"""What tasks have changed in their folders, and what the tasks after them therefore start with.

Each change names the version that it has replaced. So two tasks that have written one file without
seeing each other's version are found without the graph, also among reused and cached results.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from msgspec import Struct

from grampus.domain.scalars.size import describe_size
from grampus.domain.training.unlisted_files import MAX_UNLISTED_BYTES, UNLISTED

#: The member of an archive that lists its changes.
CHANGES_MEMBER = UNLISTED + ".grampus-changes"
#: Versions other than those of `version_of`. `AS_PUBLISHED` includes being absent.
AS_PUBLISHED, DELETED, FOLDER, UNAVAILABLE = "", "deleted", "folder", "unavailable"
#: What appending to an unavailable file gives.
STILL_UNAVAILABLE = "still unavailable"
#: The content of a file that is unavailable. A task may append to it or replace it.
STAND_IN = b"[Grampus could not hand on what earlier tasks have written to this file]\n"
#: How many bytes of archives, and the changes of how many tasks and elements, one attempt gets.
MAX_HANDED_BYTES, MAX_UPSTREAM = 2 * MAX_UNLISTED_BYTES, 10_000
#: The variable in a task's `env` with the folders that its code names, and whose files weren't
#: sent. Each ends with a slash, and colons separate them.
UNSENT = "_GRAMPUS_UNSENT"

_UNSENT = (
    "the files that you have there weren't sent to workers. If tasks need them, add them to"
    " `include`. If not, list them in a project's `exclude`, or in a .grampusignore"
)
_DISPUTED = (
    "{} and {} have each written their own version of it. Give each its own file name, or make one"
    " wait for the other. If it is a temporary file, list it in `scratch`"
)
_TOO_LARGE = (
    f"the files of {{0}} are too large to be handed on, beyond {describe_size(MAX_HANDED_BYTES)}."
    " Ask for them with files({1}), or with tasks.{1}.files in a template"
)


class Change(Struct, frozen=True, array_like=True):
    """What an attempt has done to one path. The path of a folder ends with a slash."""

    before: str
    after: str
    #: For a file that was kept, its name in the archive. For one that is unavailable, the reason.
    detail: str = ""
    #: True if no task had made this path before, and the bundle lacks it.
    is_new: bool = False


class UpstreamArchive(Struct, frozen=True, array_like=True):
    """The archive of an earlier task or element that has changed its folder."""

    task: str
    hash: str
    size: int
    #: See `KeptFiles.changes`.
    changes: bytes


class Inherited(NamedTuple):
    """A path as the earlier tasks have left it."""

    version: str
    #: The last task that has changed it.
    task: str
    #: Where its content is; "" if it has none, or gets `STAND_IN`.
    archive: str = ""
    member: str = ""
    #: Why it gets `STAND_IN`.
    doubt: str = ""


def version_of(size: int, crc: int) -> str:
    return f"{size}:{crc:x}"


def merge(upstream: Iterable[tuple[UpstreamArchive, Mapping[str, Change]]]) -> dict[str, Inherited]:
    """Returns the paths that differ from the bundle. Each task must follow those it waits for."""
    paths: dict[str, Inherited] = {}
    sizes: dict[str, int] = {}
    for source, changes in upstream:
        sizes[source.hash] = source.size
        for path, change in changes.items():
            paths[path] = _apply(paths.get(path, Inherited(AS_PUBLISHED, "")), change, source)
    return _within_limit(paths, sizes)


def _apply(known: Inherited, change: Change, source: UpstreamArchive) -> Inherited:
    task = source.task
    is_concurrent = known.version not in (change.before, AS_PUBLISHED)
    if is_concurrent and FOLDER not in (known.version, change.after):
        # Equal edits of an existing file may be two steps of a counter.
        if change.after == known.version and (change.is_new or change.after == DELETED):
            return known
        return Inherited(UNAVAILABLE, task, doubt=_DISPUTED.format(known.task, task))
    if change.after == UNAVAILABLE:
        return Inherited(UNAVAILABLE, task, doubt=f"{task} {change.detail}")
    if change.after == STILL_UNAVAILABLE:
        return Inherited(UNAVAILABLE, task, doubt=change.detail)
    return Inherited(change.after, task, source.hash if change.detail else "", change.detail)


def _within_limit(paths: dict[str, Inherited], sizes: Mapping[str, int]) -> dict[str, Inherited]:
    """Spares a report the checkpoints of the training before it. Small archives go first."""
    room, too_large = MAX_HANDED_BYTES, set()
    needed = {each.archive for each in paths.values() if each.archive}
    for size, archive in sorted((sizes[each], each) for each in needed):
        room -= size
        if room < 0:
            too_large.add(archive)
    for path, each in paths.items():
        if each.archive in too_large:
            doubt = _TOO_LARGE.format(each.task, each.task.partition(".")[0])
            paths[path] = Inherited(each.version, each.task, doubt=doubt)
    return paths


def unsent_folders(env: Mapping[str, str]) -> dict[str, str]:
    """Returns them with the reason not to list them."""
    names = (each for each in env.get(UNSENT, "").split(":") if each.endswith("/"))
    return {x: _UNSENT for x in names if {"", ".", ".."}.isdisjoint(x[:-1].split("/"))}


def describe_outdated(run: str) -> str:
    return (
        f"run {run} has changed it, whereas each run starts with the files that you published. Keep"
        " what the next run needs in a dataset or a key. If no run needs the change, write to"
        " another name, or list the file in `scratch`"
    )
