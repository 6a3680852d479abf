"""Gives the readers that could have started together one snapshot.

When a reader starts, the versions of all others that wait for no task are selected too. A reader
that still waits for one isn't among them, because that task may be waiting for new data.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterator

from grampus.domain.flow.elements import task_index
from grampus.domain.workflow import Wait
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_flow.drafts import line_of
from grampus.ledger.runs.dataset_flow.inputs import Inputs, Level
from grampus.ledger.runs.dataset_flow.ordering import Ordering, ancestors_in_run, read_ordering
from grampus.ledger.runs.dataset_flow.selection import Choice, choose
from grampus.ledger.runs.dataset_rows import VersionKey, has_version, latest_key, reader_index
from grampus.ledger.runs.partition_rows import names_partitions
from grampus.storage.sqlite import Database

#: How many different selections one start makes for a run. The other readers share the next ones.
_MAX_CHOICES = 200
_HAS_NONE = "NOT EXISTS (SELECT 1 FROM dataset_snapshot WHERE run = t.run AND idx = t.idx)"
_READY_TASKS = f"""
SELECT idx FROM task_run t WHERE run = ? AND {_HAS_NONE}
AND (state IN ('READY', 'RETRYING', 'RUNNING') OR state = 'WAITING' AND waits = 0) ORDER BY idx
"""
_READY_CALLS = f"""
SELECT t.idx FROM call c INDEXED BY call_by_end
CROSS JOIN element t ON t.run = c.run AND t.idx = c.idx
WHERE c.run = ? AND c.end_order IS NULL AND {_HAS_NONE}
AND (t.state != 'WAITING' OR EXISTS (SELECT 1 FROM work WHERE run = t.run AND idx = t.idx))
ORDER BY t.idx
"""
_CALL = "SELECT made_after, inputs FROM call WHERE run = ? AND idx = ?"
_CHOICE = """
SELECT trial, version, warning FROM dataset_snapshot WHERE run = ? AND idx = ? AND name = ?
"""


def choose_from_snapshot(tx: RunTransaction, levels: list[Level], name: str) -> Choice | None:
    """Returns what a starting reader gets. It is None if that dataset didn't exist when the
    snapshot was taken, or has been deleted since."""
    if (choice := _find(tx.db, levels, name)) is None:
        for above in reversed(list(_with_callers(tx.db, levels))):
            _take(tx, above)
        choice = _find(tx.db, levels, name)
    return choice if choice is not None and has_version(tx.db, choice.key) else None


def _with_callers(db: Database, levels: list[Level]) -> Iterator[list[Level]]:
    """A sub-run's first tasks could have started together with the task that calls it."""
    for depth, level in enumerate(levels):
        yield levels[depth:]
        if level is levels[-1] or not _is_first(db, level):
            return


def _is_first(db: Database, level: Level) -> bool:
    if not level.graph.is_dynamic:
        return not ancestors_in_run(db, level.graph, level.run)[task_index(level.idx)]
    return db.one(_CALL, (level.run, level.idx)) in (None, (0, b"[]"))


def _find(db: Database, levels: list[Level], name: str) -> Choice | None:
    for level, *_ in _with_callers(db, levels):
        if row := db.one(_CHOICE, (level.run, reader_index(level.graph, level.idx), name)):
            line, version, warning = row
            return Choice(VersionKey(name, line, version), warning)
    return None


def _take(tx: RunTransaction, levels: list[Level]) -> None:
    """Selects the versions for the readers that are ready in the run of `levels[0]`."""
    db, (level, *parents) = tx.db, levels
    if (ordering := read_ordering(db, level.graph, level.run)) is None:
        return
    line, position_of = line_of(db, level.run), _positions(db, level, ordering)
    choices: dict[Hashable, Choice] = {}
    for (index,) in db.query(_READY_CALLS if level.graph.is_dynamic else _READY_TASKS, level[:1]):
        if len(choices) >= _MAX_CHOICES:
            return
        reader = [level._replace(idx=index), *parents]
        for name in _only_read(ordering, reader[0]):
            if parents and _find(db, reader, name):
                continue
            position = name, position_of(index), names_partitions(level.graph, index, name)
            if position not in choices:
                latest = latest_key(db, name, line)
                choices[position] = choose(db, Inputs(db, reader), latest, writes=False)
            key, warning, _ = choices[position]
            sql = "INSERT INTO dataset_snapshot VALUES (?, ?, ?, ?, ?, ?)"
            db.execute(sql, (level.run, index, *key, warning))


def _only_read(ordering: Ordering, reader: Level) -> list[str]:
    """Sub-runs that write a dataset, or that run one at a time, have to see each other's work."""
    index = task_index(reader.idx)
    is_serial = index in reader.graph.starts and reader.graph.task(index).max_parallel == 1
    if is_serial or (usage := ordering.usages.get(index)) is None:
        return []
    return [name for name in usage.reads if name not in usage.writes]


def _positions(db: Database, level: Level, ordering: Ordering) -> Callable[[int], Hashable]:
    """Returns a function that is equal for readers with the same writers and waits before them."""
    graph = level.graph
    deciding = sum(
        1 << index
        for index, task in enumerate(graph.tasks)
        if task.writes or index in graph.starts or isinstance(task.action, Wait)
    )
    if not deciding:
        return lambda _: None
    if graph.is_dynamic:
        return lambda index: db.one(_CALL, (level.run, index))
    return lambda index: (ordering.ancestors[index] | 1 << index) & deciding


def end_snapshots(tx: RunTransaction, run: str) -> None:
    """Call it at the end of a round. A retry selects again, so it sees what has been corrected."""
    tx.db.execute("DELETE FROM dataset_snapshot WHERE run = ?", (run,))
