"""Finds the results that a retry keeps although their snapshot is over."""

from __future__ import annotations

from grampus.domain.datasets.versions import version_name
from grampus.ledger.runs.dataset_flow.inputs import Inputs
from grampus.ledger.runs.dataset_flow.ordering import ancestors_in_run
from grampus.ledger.runs.dataset_flow.overlaps import Overlaps
from grampus.ledger.runs.dataset_rows import VersionKey
from grampus.storage.sqlite import Database

_HAVE_READ_OLDER = """
SELECT s.idx, s.version FROM dataset_seen s CROSS JOIN task_run t USING (run, idx)
WHERE s.run = ? AND s.name = ? AND s.version < ? AND t.state = 'SUCCEEDED' ORDER BY s.idx
"""


def why_readers_differ(db: Database, inputs: Inputs, key: VersionKey) -> str:
    """Returns a warning if a reader that waits for the same tasks has got an older version."""
    level = inputs.levels[0]
    if level.graph.is_dynamic or not inputs.is_repeated:
        return ""
    ancestors = ancestors_in_run(db, level.graph, level.run)
    for index, version in db.query(_HAVE_READ_OLDER, (level.run, key.name, key.version)):
        is_kept = index != level.idx and index not in (inputs.without or ())
        if is_kept and ancestors[index] == ancestors[level.idx]:
            if not Overlaps(db, inputs, key).has_changed_for(level._replace(idx=index), version):
                continue
            other = inputs.path(level._replace(idx=index))
            return (
                f"it reads {version_name(key.name, key.version)}, but the result of {other} comes"
                f" from {version_name(key.name, version)}. If they have to agree, rerun with"
                f" --from {other}"
            )
    return ""
