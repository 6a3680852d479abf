"""Says where the earlier data rules apply, and what a reader of partitions sees under them.

Servers of 0.7 apply them to each definition without `data_rules`, and servers compare their
ledgers. So they stay exactly as they are until the last server is upgraded. A reader records its
*viewpoint*: the date and version of each workflow before it.
"""

from __future__ import annotations

from operator import attrgetter

import msgspec

from grampus.domain.datasets.earlier_selection import (
    Awaited,
    Viewpoint,
    select_states,
)
from grampus.domain.datasets.options import read_key
from grampus.domain.datasets.partition_states import ABSENT
from grampus.domain.workflow import Workflow
from grampus.ledger.apply_versions import FIVE_RULES_VERSION
from grampus.ledger.runs.dataset_flow.inputs import Input, Inputs
from grampus.ledger.runs.dataset_flow.writes import has_date
from grampus.ledger.runs.dataset_rows import read_given, read_selectors, reader_index
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.partition_rows import (
    StoredPartition,
    read_given_partitions,
    read_histories,
    with_contents,
)
from grampus.storage.sqlite import Database

_WROTE_IN_THIS_ROUND = """
SELECT 1 FROM run r CROSS JOIN dataset_write w INDEXED BY dataset_write_by_top
ON w.name = ? AND w.top = r.id AND w.round = r.round WHERE r.id = ? LIMIT 1
"""
_LATER_DATE_BETWEEN = """
SELECT min(version) FROM dataset_write WHERE name = ?1 AND workflow = ?2 AND tick > ?3 AND top != ?4
AND version <= ?5 AND version > (SELECT min(base) FROM dataset_left WHERE run = ?4 AND name = ?1)
"""


def knows_earlier_rules(db: Database) -> bool:
    """Returns True while the cluster may still have a server of 0.7."""
    version: int = db.value("SELECT value FROM meta WHERE key = 'apply_version'")
    return version < FIVE_RULES_VERSION


def has_earlier_rules(db: Database, workflow: Workflow) -> bool:
    return not workflow.data_rules and knows_earlier_rules(db)


def as_awaited(db: Database, left: Input) -> Awaited:
    """A later date can come between a run's writers, for example before a retry."""
    name, _, version = left.key
    later = db.value(_LATER_DATE_BETWEEN, (name, left.workflow, left.tick, left.top, version))
    return Awaited(left.tick, later - 1 if later else version)


def find_viewpoint(db: Database, inputs: Inputs, name: str) -> Viewpoint | None:
    """Returns None if nothing ties the reader to a version."""
    awaited = {
        workflow: as_awaited(db, each) for workflow, each in inputs.last_dates.get(name, {}).items()
    }
    earlier, run = inputs.before.get(name, {}).get(inputs.workflow), inputs.top.run
    own = earlier if earlier and earlier.writer else inputs.bases.get(name)
    if own is None or own.key.trial:
        return Viewpoint(awaited) if awaited else None
    awaited[inputs.workflow] = as_awaited(db, own)
    reused = db.query("SELECT top FROM dataset_left WHERE run = ? AND name = ?", (run, name))
    return Viewpoint(
        awaited,
        inputs.workflow,
        tuple(sorted({run, *(top for (top,) in reused)})),
        own.key.version,
        is_fresh=own is earlier and db.one(_WROTE_IN_THIS_ROUND, (name, run)) is not None,
        is_dated=has_date(db, run),
    )


def read_viewpoint(db: Database, run: str, reader: int, name: str) -> Viewpoint | None:
    sql = "SELECT viewpoint FROM partition_view WHERE run = ? AND idx = ? AND name = ?"
    stored = db.value(sql, (run, reader, name))
    return None if stored is None else msgspec.json.decode(stored, type=Viewpoint)


def read_as_viewed(
    db: Database, run: str, graph: Graph, index: int, name: str, *, is_write: bool
) -> list[StoredPartition] | None:
    """Like `read_given_partitions`, but from the reader's viewpoint if it has one."""
    given = read_given_partitions(db, run, graph, index, name, is_write=is_write)
    reader = reader_index(graph, index)
    if given is None or is_write or (view := read_viewpoint(db, run, reader, name)) is None:
        return given
    key = read_given(db, run, reader, name)
    assert key is not None
    selectors = read_selectors(db, run, index, read_key(graph.task(index), name))
    histories = read_histories(db, key, selectors, view.floor)
    states = select_states(view, histories, set(selectors)).states
    rows = [[part, x.content, x.first, x.at] for part, x in states.items() if x.content > ABSENT]
    unchanged = [each for each in given if each.name not in histories]
    return sorted([*unchanged, *with_contents(db, rows)], key=attrgetter("name"))
