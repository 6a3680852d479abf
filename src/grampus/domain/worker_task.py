"""Selects the parts of a task definition that a worker gets, and the workers that can decode it.

A worker of an older release cannot decode a new field, and does not know a new filter. So a task is
only assigned to workers that know the apply version of all its features. This version is derived
from the entries of `required_version.NEW_FEATURES`, so this module contains no list of its own.
"""

from __future__ import annotations

import msgspec

from grampus.domain import workflow
from grampus.domain.datasets.options import without_ledger_options
from grampus.domain.definition.feature_versions import MISSING_OUTPUTS_VERSION
from grampus.domain.graph import otherwise_named, references_of
from grampus.domain.required_version import NEW_FEATURES, Feature, newest_used
from grampus.domain.strict_rules import has_conditions
from grampus.domain.task_options import PLAIN_TASK, TASK_OPTIONS
from grampus.domain.training.gangs import declared_lease
from grampus.domain.workflow import EXPORT_CALL, HOLDOUT_CALL, Python, Task, Workflow

#: Earlier workers lack these functions.
_CALL_VERSIONS = {HOLDOUT_CALL: 12, EXPORT_CALL: 14}
_UNSENT = {name: getattr(PLAIN_TASK, name) for name, each in TASK_OPTIONS.items() if not each.sent}
#: A task alone uses no feature of these.
_OUTSIDE_OF_TASKS = ("Workflow", "Schedule", "Service", "Notify")
#: The field of a task, or of an approval, that holds each struct without a tag.
_HOLDERS = {"Airflow": "airflow", "Endpoint": "endpoint", "Param": "fields", "Schema": "fields"}


def _trace_of(feature: Feature) -> str:
    """Returns a text that the JSON of a task contains if it uses a feature."""
    struct, _, name = feature.field.partition(".")
    if struct == "Template":
        return name.partition("=")[2]
    if struct in ("Task", "Python"):
        return f'"{name.partition("=")[0]}":'
    if struct in _HOLDERS:
        return f'"{_HOLDERS[struct]}":'
    tag = getattr(workflow, struct).__struct_config__.tag
    return "" if tag is None else f'"type":"{tag}"'


def _group_by_trace() -> dict[str, list[Feature]]:
    groups: dict[str, list[Feature]] = {}
    for feature in NEW_FEATURES:
        if feature.field.partition(".")[0] not in _OUTSIDE_OF_TASKS:
            groups.setdefault(_trace_of(feature), []).append(feature)
    return groups


#: Searching for the traces is much faster than checking each feature, and most tasks have few.
_BY_TRACE = _group_by_trace()


def for_worker(task: Task) -> Task:
    """Returns `task` without the fields that only ledger and leader use, which are the rules for
    its start. Its templates can use all upstream tasks, so all of them are in `after`."""
    others = sorted(otherwise_named(task))
    # A batch counts its own failed elements.
    unsent = _UNSENT if task.batch is None else _UNSENT | {"max_failed": task.max_failed}
    return msgspec.structs.replace(
        without_ledger_options(task),
        after=(*task.after, *others) if others else task.after,
        strict=task.strict and has_conditions(task, but=("when", "map")),
        lease=declared_lease(task),
        endpoint=task.endpoint and msgspec.structs.replace(task.endpoint, prefers="", leans_to=""),
        **unsent,
    )


def needed_definitions(task: Task, may_miss: bool = False) -> int:
    """Returns the apply version whose definitions a worker must know for `task`; 0 if workers of
    all releases can execute it. `may_miss` is true if upstream tasks may have ended without an
    output."""
    given, least = for_worker(task), 0
    if may_miss:
        used = references_of(given)
        if len(used.needed) < len(used.tasks) or not otherwise_named(task).isdisjoint(used.tasks):
            least = MISSING_OUTPUTS_VERSION
    if isinstance(task.action, Python):
        least = _CALL_VERSIONS.get(task.action.call, least)
    written = msgspec.json.encode(given).decode()
    possible = [new for trace, group in _BY_TRACE.items() if trace in written for new in group]
    return max(least, newest_used(possible, Workflow("", (given,))))
