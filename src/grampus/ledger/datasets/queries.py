"""Queries about datasets, for `RunReaders.query`.

`sender` is a run, or "". The query sees what it sees: a trial's versions, or drafts.
"""

from __future__ import annotations

from msgspec import Struct
from msgspec.structs import replace

from grampus.domain.access.visible import ALL_NAMES, Visible
from grampus.domain.datasets.options import DatasetUse, uses_of
from grampus.domain.datasets.records import owner_of
from grampus.domain.datasets.versions import Content
from grampus.ledger.datasets.history import Origin, read_origin
from grampus.ledger.runs.dataset_flow.drafts import (
    find_atomic,
    line_of,
    read_drafts,
    read_replaced_rounds,
)
from grampus.ledger.runs.dataset_rows import (
    DRAFT_SIGN,
    PUT_THROUGH_API,
    THROUGH_API,
    VersionKey,
    find_key,
    is_draft,
    latest_key,
    read_blobs,
    read_content,
    read_selectors,
    read_writer,
    trial_of,
    trial_of_line,
)
from grampus.ledger.runs.partition_rows import find_partition_blobs, read_shape
from grampus.ledger.runs.queries.queries import RunQueries

#: How many versions of a dataset are listed, how many readers of a version, and uses of a run.
MAX_VERSIONS, MAX_READERS, MAX_USES = 500, 20, 1_000
#: How many selectors a use names.
MAX_SELECTORS = 10
#: SQL condition for the rows of a line, and of those that it has branched from.
_IN_LINE = f"(trial = '' OR instr(? || '{DRAFT_SIGN}', trial || '{DRAFT_SIGN}') = 1)"
_IN_PARTITION = f"""
SELECT p.line AS trial FROM partition_blob b CROSS JOIN dataset_partition p
INDEXED BY dataset_partition_by_content ON p.content = b.content AND p.content > 0
WHERE b.hash = ? AND p.name = ? AND {_IN_LINE} LIMIT 1
"""


class TaskName(Struct, frozen=True):
    run: str
    workflow: str
    #: "" if some task of the run has read it through the API.
    task: str
    #: When it got the dataset.
    at: int


class VersionView(Struct, frozen=True):
    """The table `dataset_version` describes the fields. `run`, `workflow` and `task` are empty if
    the caller may not see that workflow."""

    name: str
    trial: str
    version: int
    base: int
    at: int
    size: int
    files: int
    added: int
    run: str
    workflow: str
    task: str
    attempt: int
    worker: str
    author: str
    restored: int
    #: The newest first. Only `read_versions` fills them in.
    readers: tuple[TaskName, ...] = ()
    #: Then `trial` is the atomic run.
    is_draft: bool = False
    origin: Origin = Origin()
    #: How many levels its partitions have, or None if it isn't partitioned, and their number.
    depth: int | None = None
    partitions: int = 0


class DatasetView(Struct, frozen=True):
    name: str
    latest: VersionView
    #: How many versions are kept.
    versions: int
    #: The task that holds it now, if the caller may see it.
    writer: TaskName | None


class StoredVersion(Struct, frozen=True):
    """What it takes to read a version."""

    view: VersionView
    content: Content
    #: Empty if it is partitioned. Then `content` only has the totals.
    blobs: tuple[str, ...]
    line: str = ""


class UseView(Struct, frozen=True):
    """A version that a task of a run was given."""

    #: A task or an element; "" if some task has read it through the API, or put the next version.
    task: str
    name: str
    #: The trial whose private version it got, or "".
    trial: str
    #: 0 if a writer began with an empty folder.
    version: int
    writes: bool
    #: The version that its success added, if any. In a trial, that is a private one.
    wrote: int | None
    #: It got a draft. If it has added one, `wrote` is 0.
    is_draft: bool = False
    #: The first of the task's selectors, and their number.
    partitions: tuple[str, ...] = ()
    partition_count: int = 0


def read_trial(queries: RunQueries, run: str) -> str:
    """Returns the trial whose private versions a run uses, or ""."""
    return trial_of(queries.database, run)


def has_drafts(queries: RunQueries, run: str) -> bool:
    atomic = find_atomic(queries.database, run)
    return atomic is not None and bool(read_drafts(queries.database, atomic.run))


def list_replaced_drafts(queries: RunQueries, run: str) -> list[str]:
    """Returns what to pass as `sender` to see the drafts of each of a run's earlier rounds."""
    return read_replaced_rounds(queries.database, run)


def find_private_owner(queries: RunQueries, run: str) -> str:
    """Returns the workflow of a run that sees private versions or drafts, or ""."""
    db, trial = queries.database, read_trial(queries, run)
    sql = "SELECT 1 FROM dataset WHERE trial = ? AND trial != ''"
    if not (find_atomic(db, run) or (trial and db.one(sql, (trial,)))):
        return ""
    return db.value("SELECT workflow FROM run WHERE id = ?", (run,)) or ""


def list_datasets(
    queries: RunQueries, visible: Visible = ALL_NAMES, sender: str = ""
) -> list[DatasetView]:
    """Returns the visible datasets by name."""
    db = queries.database
    with db.transaction():
        sql = f"SELECT DISTINCT name FROM dataset WHERE {_IN_LINE} ORDER BY name"
        trial = line_of(db, sender)
        names = [name for (name,) in db.query(sql, (trial,)) if visible.has(owner_of(name))]
        return [view for name in names if (view := _dataset(queries, name, trial, visible))]


def read_versions(
    queries: RunQueries, name: str, visible: Visible = ALL_NAMES, sender: str = ""
) -> tuple[DatasetView, list[VersionView]] | None:
    """Returns a dataset with its versions, the newest first. A trial that has written it sees only
    its own versions."""
    db = queries.database
    with db.transaction():
        line = line_of(db, sender)
        if (dataset := _dataset(queries, name, line, visible)) is None:
            return None
        rows = db.query(
            "SELECT name, trial, version FROM dataset_version WHERE name = ? AND trial = ?"
            " ORDER BY version DESC LIMIT ?",
            (name, latest_key(db, name, line).trial, MAX_VERSIONS),
        )
        keys = [VersionKey(*row) for row in rows]
        return dataset, [_view(queries, k, visible, _readers(queries, k, visible)) for k in keys]


def read_version(
    queries: RunQueries,
    name: str,
    version: int | None,
    visible: Visible = ALL_NAMES,
    sender: str = "",
) -> StoredVersion | None:
    """Returns a version, or the latest one for None."""
    db = queries.database
    with db.transaction():
        trial = line_of(db, sender)
        key = latest_key(db, name, trial) if version is None else find_key(db, name, trial, version)
        if key is None or (content := read_content(db, key)) is None:
            return None
        view = _view(queries, key, visible, _readers(queries, key, visible))
        return StoredVersion(view, content, tuple(read_blobs(db, key)), key.trial)


def find_own_blobs(queries: RunQueries, name: str, hashes: list[str], sender: str = "") -> set[str]:
    """Returns those of the blobs that some version of a dataset needs."""
    db = queries.database
    sql = f"SELECT 1 FROM dataset_blob WHERE hash = ? AND name = ? AND {_IN_LINE}"
    trial = line_of(db, sender)
    own = {hash for hash in hashes if db.one(sql, (hash, name, trial))}
    own.update(hash for hash in hashes if db.one(_IN_PARTITION, (hash, name, trial)))
    own |= find_partition_blobs(db, latest_key(db, name, trial), set(hashes) - own)
    return own


def read_uses(queries: RunQueries, run: str, limit: int = MAX_USES) -> list[UseView]:
    """Returns the versions that a run's tasks were given, in order. A `limit` of -1 means all."""
    rows = queries.database.query(
        "SELECT r.workflow, r.version, u.idx, u.name, u.trial, u.version, u.writes, u.wrote"
        " FROM dataset_use u JOIN run r ON r.id = u.run WHERE u.run = ?"
        " ORDER BY u.at, u.idx, u.name LIMIT ?",
        (run, limit),
    )
    found: list[UseView] = []
    for workflow, number, index, name, trial, version, writes, wrote in rows:
        task, owner = _label(queries, workflow, number, index), run if is_draft(trial) else trial
        view = UseView(task, name, owner, version, bool(writes), wrote, is_draft(trial))
        graph = queries.graph(workflow, number) if task else None
        uses = [x for x in uses_of(graph.task(index)) if x.dataset == name] if graph else []
        found += [_with_selectors(queries, run, index, view, use) for use in uses] or [view]
    return found if limit < 0 else found[:limit]


def _with_selectors(
    queries: RunQueries, run: str, index: int, view: UseView, use: DatasetUse
) -> UseView:
    """The elements of a `map` that reads share one use, which shows their templates."""
    if use.is_also_written:  # It has no row of its own.
        view = replace(view, writes=False, wrote=None)
    templates = use.partitions
    selectors = templates and (read_selectors(queries.database, run, index, use.key) or templates)
    return replace(view, partitions=selectors[:MAX_SELECTORS], partition_count=len(selectors))


def _label(queries: RunQueries, workflow: str, version: int, index: int) -> str:
    graph = queries.graph(workflow, version)
    return "" if graph is None or index in (THROUGH_API, PUT_THROUGH_API) else graph.label(index)


def _dataset(queries: RunQueries, name: str, trial: str, visible: Visible) -> DatasetView | None:
    db = queries.database
    key = latest_key(db, name, trial)
    if not key.version:
        return None
    count = db.value("SELECT count(*) FROM dataset_version WHERE name = ? AND trial = ?", key[:2])
    writer = None
    if (held := read_writer(db, name, trial_of_line(trial))) and visible.has(held.workflow):
        task = _label(queries, held.workflow, held.workflow_version, held.idx)
        writer = TaskName(held.run, held.workflow, task, held.started)
    return DatasetView(name, _view(queries, key, visible), count, writer)


def _view(
    queries: RunQueries, key: VersionKey, visible: Visible, readers: tuple[TaskName, ...] = ()
) -> VersionView:
    base, at, size, files, added, run, workflow, task, *rest = queries.database.one(
        "SELECT base, at, size, files, added, run, workflow, task, attempt, worker, author,"
        " restored FROM dataset_version WHERE name = ? AND trial = ? AND version = ?",
        key,
    )
    if workflow and not visible.has(workflow):
        run = workflow = task = ""
    attempt, worker, author, restored = rest
    db, owner = queries.database, key.trial
    origin = Origin() if key.trial else read_origin(queries, key.name, key.version, visible)
    if is_draft(key.trial):
        sql = "SELECT run, base FROM dataset_draft WHERE line = ? AND name = ?"
        owner, before = db.one(sql, (key.trial, key.name))
        origin = Origin(before=before)
    depth, partitions, _ = read_shape(db, key) or (None, 0, 0)
    return VersionView(
        key.name, owner, key.version, base, at, size, files, added, run, workflow, task, attempt,
        worker, author, restored, readers, is_draft(key.trial), origin, depth, partitions,
    )  # fmt: skip


def _readers(queries: RunQueries, key: VersionKey, visible: Visible) -> tuple[TaskName, ...]:
    rows = queries.database.query(
        "SELECT u.run, r.workflow, r.version, u.idx, u.at FROM dataset_use u"
        " JOIN run r ON r.id = u.run WHERE u.name = ? AND u.trial = ? AND u.version = ?"
        " AND NOT u.writes ORDER BY u.at DESC LIMIT ?",
        (*key, MAX_READERS),
    )
    return tuple(
        TaskName(run, workflow, _label(queries, workflow, version, index), at)
        for run, workflow, version, index, at in rows
        if visible.has(workflow)
    )
