"""Finds the readers that get a later date's data, because nothing says what their own date left."""

from __future__ import annotations

from grampus.domain.datasets.versions import version_name
from grampus.domain.schedules.needs import find_dependencies
from grampus.domain.schedules.outdated import PARTITIONS
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.ledger.runs.dataset_flow.inputs import Inputs
from grampus.ledger.runs.dataset_rows import VersionKey, trial_of
from grampus.storage.sqlite import Database

#: The links to dates that have failed, or have been forgotten.
_WITHOUT_SUCCESS = f"""
SELECT via, used, first, last FROM run_link l WHERE run = ? AND used NOT GLOB '{PARTITIONS}*'
AND NOT EXISTS (SELECT 1 FROM data WHERE name = l.used AND tick BETWEEN l.first AND l.last)
AND NOT EXISTS (SELECT 1 FROM tick_version WHERE used = l.used AND date BETWEEN l.first AND l.last)
ORDER BY via, used, first LIMIT 100
"""
#: The workflows that have written for these dates, and then for others. A deleted one may have
#: handed on what any other had written.
_MOVED_ON = """
SELECT workflow FROM dataset_write WHERE name = ?1 AND version <= ?2
AND (workflow = ?3 OR EXISTS (SELECT 1 FROM workflow_deletion WHERE workflow = ?3))
GROUP BY workflow HAVING max(version) > max(version) FILTER (WHERE tick BETWEEN ?4 AND ?5)
"""
_LATER_DATE = "SELECT 1 FROM tick_version WHERE used = ? AND date > ? AND name = ? LIMIT 1"


def why_date_unknown(db: Database, inputs: Inputs, key: VersionKey) -> str:
    """Returns a warning for a reader of the version `key`, or ""."""
    if key.trial or any(each.writer for each in inputs.before.get(key.name, {}).values()):
        return ""
    if _is_trial_of_earlier_date(db, inputs, key.name):
        cause, fix = "a trial isn't tied to the dates that it depends on", "run it without --trial"
    elif _follows_unrecorded_date(db, inputs, key):
        cause, fix = "a date that it depends on has no recorded success", "run that date first"
    else:
        return ""
    return (
        f"{cause}, so it reads {version_name(key.name, key.version)}, which another date has"
        f" written. If each run replaces the data, {fix}. If runs only add to it, use"
        f" {key.name}@latest in `reads`"
    )


def _is_trial_of_earlier_date(db: Database, inputs: Inputs, name: str) -> bool:
    return trial_of(db, inputs.top.run) == inputs.top.run and any(
        db.one(_LATER_DATE, (used, level.tick, name))
        for level in inputs.levels
        for used in find_dependencies(level.graph.workflow)[0]
    )


def _follows_unrecorded_date(db: Database, inputs: Inputs, key: VersionKey) -> bool:
    return any(
        workflow not in inputs.before.get(key.name, {})
        for via, used, *dates in db.query(_WITHOUT_SUCCESS, (inputs.top.run,))
        if inputs.follows(via)
        for (workflow,) in db.query(_MOVED_ON, (key.name, key.version, workflow_of(used), *dates))
    )
