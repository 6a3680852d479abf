"""Selects the version that a task gets, and says where that may not be what its author expects."""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from grampus.domain.datasets.versions import version_name
from grampus.domain.flow.elements import FIRST_ELEMENT, task_index
from grampus.ledger.runs.dataset_flow.earlier_runs import has_unknown_input
from grampus.ledger.runs.dataset_flow.inputs import Input, Inputs, has_later_element
from grampus.ledger.runs.dataset_flow.kept_readers import why_readers_differ
from grampus.ledger.runs.dataset_flow.overlaps import Overlaps
from grampus.ledger.runs.dataset_flow.passed_over import why_passed_over
from grampus.ledger.runs.dataset_flow.skipped_writers import after_earlier_dates
from grampus.ledger.runs.dataset_flow.undone_reloads import is_undone, without_undone_reload
from grampus.ledger.runs.dataset_flow.unknown_dates import why_date_unknown
from grampus.ledger.runs.dataset_rows import (
    VersionKey,
    has_version,
    is_draft,
    latest_key,
    trial_of_line,
)
from grampus.ledger.runs.partition_rows import names_partitions, read_shape
from grampus.ledger.runs.previous_release.earlier_versions import only_warns
from grampus.storage.sqlite import Database

_NEXT_WRITE = """
SELECT min(version) FROM dataset_write WHERE name = ? AND workflow = ? AND version > ?
"""
_WRITERS_BETWEEN = """
SELECT DISTINCT top, run FROM dataset_write
WHERE name = ? AND workflow = ? AND version > ? AND version <= ?
AND (NOT is_undone OR version = ?4)
"""


class Choice(NamedTuple):
    key: VersionKey
    warning: str = ""
    #: The task fails with the warning instead.
    is_refused: bool = False


def find_expected(db: Database, inputs: Inputs, latest: VersionKey) -> VersionKey:
    """Returns the version that a reader should get, even if it has expired."""
    found = inputs.before.get(latest.name, {}).values()
    if found and is_draft(latest.trial) and not any(is_draft(x.key.trial) for x in found):
        latest = latest_key(db, latest.name, trial_of_line(latest.trial))  # Later tasks wrote it.
    before, base = _before(inputs, latest), inputs.bases.get(latest.name)
    if not before:
        return latest if base is None else base.key
    newest = _newest(before)
    if any(each.writer and each.key == newest.key for each in before):
        return newest.key
    key = advance(db, before, latest)
    return base.key if base and newest.key.version <= base.key.version < key.version else key


def advance(db: Database, inputs: Collection[Input], latest: VersionKey) -> VersionKey:
    """Returns the last version before one of these workflows wrote again, but none that is older
    than an input, unless that is an undone reload."""
    version = latest.version
    for each in inputs:
        left = after_earlier_dates(db, each) if each.is_skipped else each.key.version
        if again := db.value(_NEXT_WRITE, (latest.name, each.workflow, left)):
            version = min(version, again - 1)
    written = [each for each in inputs if not each.is_skipped]
    version = max([version, *(each.key.version for each in written)])
    return latest._replace(version=without_undone_reload(db, written, version))


def choose(db: Database, inputs: Inputs, latest: VersionKey, *, writes: bool) -> Choice:
    """A writer always gets the latest version, because an older one would lose others' rows."""
    if writes and (why := why_too_late_to_add(db, inputs, latest)):
        return Choice(latest, why, is_refused=True)
    if writes:
        warning = _why_undone(db, inputs, latest) or _why_mixed(db, inputs, latest, "writes")
        warning = warning or _why_overtaken(db, inputs, latest, "writes")
        warning = warning or _why_element_overtaken(db, inputs, latest.name)
        return Choice(latest, warning or _why_read_stale(db, inputs, latest))
    name, key = latest.name, find_expected(db, inputs, latest)
    if not latest.version:
        return Choice(latest)
    if snapshot := _find_partitioned(db, inputs, key):
        is_own = any(each.writer for each in _before(inputs, key))
        return Choice(snapshot, "" if is_own else why_readers_differ(db, inputs, snapshot))
    if not has_version(db, key):
        why = f"{version_name(name, key.version)}, which it should read, is no longer kept"
        if not key.version:
            why = f"dataset {name} didn't exist before this run wrote it"
            if any(each.is_skipped for each in _before(inputs, key)):
                why = f"dataset {name} didn't exist yet when its writer was skipped"
        if not only_warns(db, inputs.levels[0].run):
            return Choice(key, describe_gone(name, key.version), is_refused=True)
        return Choice(latest, f"{why}, so it gets the latest version")
    warning = _why_mixed(db, inputs, key, "reads") or _why_overtaken(db, inputs, key, "reads")
    if not warning and not key.trial and has_unknown_input(db, inputs, name):
        warning = (
            f"what it depends on ran before Grampus was upgraded, and the version of {name} that"
            f" this left isn't known, so it reads {version_name(name, key.version)}. If that is"
            " too new, rerun the writer first"
        )
    if not warning and key != latest and not (key.trial or latest.trial):
        warning = why_passed_over(db, inputs, _before(inputs, key) or [inputs.bases[name]], key)
    warning = warning or why_date_unknown(db, inputs, key)
    if not any(each.writer for each in _before(inputs, key)):
        warning = warning or why_readers_differ(db, inputs, key)
    return Choice(key, warning)


def describe_gone(name: str, version: int) -> str:
    """Says why a reader fails whose own version can't be read, although there is a newer one."""
    if version:
        cause = f"{version_name(name, version)}, which it should read, is no longer kept"
        cure = "Run its writer again"
    else:
        cause = f"dataset {name} didn't exist yet at this point of its run"
        cure = "To begin with an empty folder, add `allow_missing: true`"
    return f"{cause}. {cure}. If any version will do, use {name}@latest in `reads`"


def why_too_late_to_add(db: Database, inputs: Inputs, key: VersionKey) -> str:
    """Returns why a repeated writer can't continue from what an earlier writer of its run has left
    in an unpartitioned dataset, or "". That may be undone, or have the rows of other runs."""
    if (why := _why_undone(db, inputs, key)) and not only_warns(db, inputs.levels[0].run):
        return why
    own, task = inputs.before.get(key.name, {}).get(inputs.workflow), inputs.levels[0]
    if own is None or own.writer is None or key.trial:
        return ""
    is_same_map = own.writer.run == task.run and own.writer.idx == task_index(task.idx)
    if is_same_map or not inputs.is_repeated or read_shape(db, key):
        return ""
    if not _has_run_again(db, inputs, own, key):
        return ""
    return (
        f"another run has written {key.name} since {inputs.path(own.writer)} did, so it would work"
        f" on that run's data too. To write this run's data again, rerun with --from"
        f" {_first_writers(db, inputs, key.name)}. If it can work on any version, use"
        f" {key.name}@latest in `writes`, and retry with --latest"
    )


def _find_partitioned(db: Database, inputs: Inputs, expected: VersionKey) -> VersionKey | None:
    """Returns the latest real version if the reader's partitions are selected from its history.
    A reader of everything keeps its version from before a conversion."""
    latest, reader = latest_key(db, expected.name, ""), inputs.levels[0]
    if expected.trial or read_shape(db, latest) is None:
        return None
    if has_version(db, expected) and read_shape(db, expected) is None:
        return latest if names_partitions(reader.graph, reader.idx, latest.name) else None
    return latest


def _why_read_stale(db: Database, inputs: Inputs, latest: VersionKey) -> str:
    for reader, seen in inputs.find_stale_readers(latest):
        if Overlaps(db, inputs, latest).has_changed_for(reader, seen):
            break
    else:
        return ""
    name, path = latest.name, inputs.path(reader)
    return (
        f"dataset {name} has changed since {path} read it. If this task relies on what was read,"
        f" such as a cursor, give {path} `writes` instead of `reads`, so that the run's turn begins"
        f" there. If it doesn't, use {name}@latest in those `reads`"
    )


def _why_mixed(db: Database, inputs: Inputs, key: VersionKey, option: str) -> str:
    """Returns a warning if a workflow before the task has run again in the version `key`, or ""."""
    for each in () if key.trial else _before(inputs, key):
        if each.is_skipped or not _has_run_again(db, inputs, each, key):
            continue
        if not Overlaps(db, inputs, key).has_rewrite(each):
            continue
        cause = f"a workflow that it depends on has written {key.name} again since its date"
        fix = "rerun that date first"
        if each.writer is not None:
            cause = f"another run has written {key.name} since {inputs.path(each.writer)} did"
            fix = f"rerun with --from {_first_writers(db, inputs, key.name)}"
        return (
            f"{cause}, and it gets that newer data. If each run replaces the data, {fix}. If runs"
            f" only add to it, use {key.name}@latest in `{option}`"
        )
    return ""


def _why_overtaken(db: Database, inputs: Inputs, key: VersionKey, option: str) -> str:
    """Returns a warning if the version `key` has the changes of a task that comes later, or ""."""
    later = inputs.bases.get(key.name)
    if later is None or later.writer is None or not Overlaps(db, inputs, key).has_write(later):
        return ""
    if option == "reads":
        if key.version <= later.key.version or not any(x.writer for x in _before(inputs, key)):
            return ""
    elif later.writer.graph.is_dynamic:
        return ""  # Calls that are open together have no order.
    return _describe_order(inputs.path(later.writer), key.name, option)


def _why_element_overtaken(db: Database, inputs: Inputs, name: str) -> str:
    """Elements only have an order if they run one at a time, and share partitions."""
    if name in inputs.levels[0].graph.partly_written(inputs.levels[0].idx):
        return ""
    for run, index, graph, _ in inputs.levels:
        if index >= FIRST_ELEMENT and not graph.is_dynamic and graph.task(index).max_parallel == 1:
            if has_later_element(db, run, index):
                return _describe_order(
                    f"another element of {graph.task(index).name}", name, "writes"
                )
    return ""


def is_about_order(warning: str, name: str) -> bool:
    """Returns True for a writer's warning that a later writer of this dataset came first."""
    return warning.endswith(_describe_order("", name, "writes"))


def _describe_order(later: str, name: str, option: str) -> str:
    return (
        f"{later} comes after it, but has already written {name}. If their order matters, rerun"
        f" all writers. If it doesn't, use {name}@latest in `{option}`"
    )


def _why_undone(db: Database, inputs: Inputs, key: VersionKey) -> str:
    for each in _before(inputs, key):
        if each.writer and not each.key.trial and is_undone(db, key.name, each.key.version):
            return (
                f"what {inputs.path(each.writer)} wrote to {key.name} has been undone. To write"
                f" it again, rerun with --from {_first_writers(db, inputs, key.name)}"
            )
    return ""


def _has_run_again(db: Database, inputs: Inputs, left: Input, key: VersionKey) -> bool:
    own = inputs.levels[0].run
    # The sub-runs of a `map` have the same top run, but can come between each other's writers.
    has_siblings = own != inputs.top.run and left.writer is not None and left.writer.run == own
    rows = db.query(_WRITERS_BETWEEN, (key.name, left.workflow, left.key.version, key.version))
    return any(
        top not in (left.top, inputs.top.run) or (has_siblings and run != own) for top, run in rows
    )


def _before(inputs: Inputs, key: VersionKey) -> list[Input]:
    """Once a trial has private versions, the real ones of other dates no longer count."""
    found = inputs.before.get(key.name, {}).values()
    return [each for each in found if each.writer or not key.trial]


def _newest(inputs: Collection[Input]) -> Input:
    return max(inputs, key=lambda each: each.rank)


def _first_writers(db: Database, inputs: Inputs, name: str) -> str:
    """Returns the tasks of the top run from which a rerun repeats all that it has written."""
    graph = inputs.top.graph
    sql = "SELECT idx FROM dataset_left WHERE run = ? AND name = ? ORDER BY base, version, idx"
    writers = [index for (index,) in db.query(sql, (inputs.top.run, name))]
    covered = set(writers[1:] if graph.is_dynamic else graph.all_downstream(writers))
    return ",".join(graph.label(index) for index in writers if index not in covered)
