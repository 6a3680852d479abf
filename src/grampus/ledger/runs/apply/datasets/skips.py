"""Records the base of a writer that ends without having written."""

from __future__ import annotations

from collections.abc import Collection

from grampus.domain.datasets.versions import version_name
from grampus.domain.flow.elements import task_index
from grampus.ledger.runs.apply.rows.warning_rows import add_warning
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_flow.drafts import line_of
from grampus.ledger.runs.dataset_flow.inputs import END, read_levels
from grampus.ledger.runs.dataset_flow.ordering import read_ordering
from grampus.ledger.runs.dataset_flow.skipped_writers import before_later_dates
from grampus.ledger.runs.dataset_flow.writes import has_date
from grampus.ledger.runs.dataset_rows import VersionKey, latest_key, read_selectors
from grampus.ledger.runs.former_names import workflow_of_run
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.partition_rows import read_histories, read_shape
from grampus.ledger.runs.previous_release.earlier_versions import only_warns

_SEEN_WITHOUT_WRITER = """
SELECT idx, version FROM dataset_seen WHERE run = ?1 AND name = ?2 AND version > ?3
AND NOT EXISTS (SELECT 1 FROM dataset_left WHERE run = ?1 AND name = ?2) ORDER BY idx LIMIT 1
"""


def leave_bases(tx: RunTransaction, run: str, graph: Graph, ended: Collection[int]) -> str:
    """Call it for tasks that end and let the run go on. Besides skipped writers, that covers an
    empty `map`, an optional writer that has failed, and a sub-workflow with any of these.
    Returns why a dynamic workflow's run can't succeed, or ""."""
    db = tx.db
    if (ordering := read_ordering(db, graph, run)) is None:
        return ""
    bases: dict[str, int] = {}
    for index in filter(ordering.usages.__contains__, ended):
        for name in ordering.usages[index].writes:
            key = run, index, name
            if not db.one("SELECT 1 FROM dataset_left WHERE run = ? AND idx = ? AND name = ?", key):
                if name not in bases:
                    bases[name] = _find_base(tx, run, name)
                sql = "INSERT OR REPLACE INTO dataset_skip VALUES (?, ?, ?, ?)"
                db.execute(sql, (*key, bases[name]))
    if not (graph.is_dynamic and bases) or line_of(db, run, above=True):
        return ""
    for name, base in bases.items():
        if (reader := _find_reader_of_later_date(tx, run, name, base)) is None:
            continue
        index, version = reader
        text = (
            f"the run didn't write {name}, so this read {version_name(name, version)}, which a"
            " later date has written. To get its own date's data, read it in a workflow that"
            f" follows this one. If runs only add to it, use {name}@latest in `reads`"
        )
        if not only_warns(db, run):
            return f"{graph.tasks[task_index(index)].name}: {text}"
        add_warning(tx, run, text, index=index, counts=False)
    return ""


def _find_reader_of_later_date(
    tx: RunTransaction, run: str, name: str, base: int
) -> tuple[int, int] | None:
    """Returns its index, and the version that it got. Until a function returns, it may still call
    its writer, so its readers get the latest."""
    if (seen := tx.db.one(_SEEN_WITHOUT_WRITER, (run, name, base))) is None:
        return None
    index, version = seen
    key = VersionKey(name, "", version)
    if read_shape(tx.db, key):
        if not read_histories(tx.db, key, read_selectors(tx.db, run, index, name), base):
            return None
    return index, version


def _find_base(tx: RunTransaction, run: str, name: str) -> int:
    db, base = tx.db, None
    top = read_levels(db, tx.find_graph, run, END)[-1]
    if has_date(db, top.run):
        base = before_later_dates(db, name, workflow_of_run(db, top.run), top.tick)
    return latest_key(db, name, "").version if base is None else base
