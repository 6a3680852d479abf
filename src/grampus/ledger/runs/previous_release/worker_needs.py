"""Works out the old version numbers that apply version 15 stores in `TaskReady.definitions`.

Every worker that may connect knows all of them, so they decide nothing.
"""

from __future__ import annotations

import re
from functools import lru_cache
from weakref import WeakKeyDictionary

import msgspec

from grampus.domain import workflow
from grampus.domain.datasets.latest import has_latest
from grampus.domain.datasets.options import has_read_options, has_write_options
from grampus.domain.flow.elements import element_index, task_index
from grampus.domain.flow.parking import SUSPENDS
from grampus.domain.graph import otherwise_named, references_of, templated_fields
from grampus.domain.previous_release import Fields, schedules_in, without_marks
from grampus.domain.required_version import Feature, newest_used
from grampus.domain.run import IN_MEMORY_LIMIT
from grampus.domain.templates.expressions import jinja, strict_conditions
from grampus.domain.templates.references import TemplateError
from grampus.domain.templates.template import is_simple, is_template, texts_in
from grampus.domain.training.job_files import splits_files
from grampus.domain.worker_task import for_worker
from grampus.domain.workflow import EXPORT_CALL, HOLDOUT_CALL, Python, Shell, Task, Workflow
from grampus.ledger.runs.airflow_waits import read_wait
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.previous_release.dataset_formats import needed_by_datasets
from grampus.ledger.runs.previous_release.task_features import FEATURES
from grampus.storage.sqlite import Database

_MISSING_OUTPUTS, _STRICT, _PARTIAL_OUTPUTS, _LARGE_VALUES, _DATA_OPTIONS = 5, 8, 8, 9, 9
_PARKING, _SPLIT_FILES, _DEFERRAL, _DATASETS, _LATEST = 10, 10, 11, 11, 12
_PARTITIONS, _DATA_RULES, _TICK_RULES = 13, 14, 15
_CALLS = {HOLDOUT_CALL: 12, EXPORT_CALL: 14}
#: The field of a task, or of an approval, that holds each struct without a tag.
_HOLDERS = {"Airflow": "airflow", "Endpoint": "endpoint", "Param": "fields", "Schema": "fields"}
_UNTYPED = re.compile(r"\b(tasks|item|event|params)\b")
_SPLIT_RESULT = "SELECT 1 FROM result_list WHERE hash = ? AND run = ''"
#: The size of one of the results that a list keeps. Some of its blobs are columns instead.
_ELEMENT_SIZE = (
    "SELECT o.size FROM blob_ref r CROSS JOIN output o ON o.blob = r.hash"
    " WHERE r.owner = ? ORDER BY r.hash LIMIT 1"
)
_SPLIT_ARCHIVE = (
    "SELECT 1 FROM outcome o CROSS JOIN result_list l ON l.hash = o.hash"
    " WHERE o.run = ? AND (o.task = ? OR o.task >= ? AND o.task < ?) LIMIT 1"
)


_known: WeakKeyDictionary[Graph, _Definition] = WeakKeyDictionary()


def stored_needs(db: Database, graph: Graph, run: str, index: int) -> int:
    if graph not in _known:
        sql = "SELECT content FROM workflow_version WHERE name = ? AND version = ?"
        _known[graph] = _Definition(db.value(sql, (graph.workflow.name, graph.version)))
    definition = _known[graph]
    needed = definition.needs(task_index(index), graph.is_ruled)
    if graph.has_datasets and (stored := needed_by_datasets(db, graph.datasets_of(index))):
        return max(needed, stored)
    if read_wait(db, graph, run, index):
        return max(needed, _DEFERRAL)
    if graph.is_dynamic and _is_new_driver(graph.task(index)):
        return max(needed, _PARKING)
    if splits_files(graph.task(index)) and _resumes_split_files(db, run, index):
        return max(needed, _SPLIT_FILES)
    for up in graph.inputs_of(index):
        if splits_files(graph.tasks[up]) and _reads_split_files(db, graph, run, index, up):
            return max(needed, _SPLIT_FILES)
    if needed < _LARGE_VALUES and any(_is_large(db, run, up) for up in graph.inputs_of(index)):
        return _LARGE_VALUES
    return needed


class _Definition:
    """A version as it is stored, with its marks and without the converted options."""

    def __init__(self, content: bytes) -> None:
        stored: Fields = msgspec.json.decode(content)
        self._marked: list[Fields] = stored["tasks"]
        self._tasks = tasks = msgspec.convert(without_marks(stored), Workflow).tasks
        self._needs: dict[int, int] = {}
        self._cleaned = {task.get("cleanup") for task in self._marked if task.get("strict")}
        self._of_all = _DATA_RULES if stored.get("data_rules") else 0
        if any(each.get("per") and each.get("tick_rules") for each in schedules_in(stored)):
            self._of_all = _TICK_RULES
        #: A Python task imports the module of the others too.
        self._of_python = max(map(_needed_for_module, tasks), default=0)

    def needs(self, index: int, may_miss: bool) -> int:
        if index not in self._needs:
            task, marked = self._tasks[index], self._marked[index]
            needs = [self._of_all, needed_for_task(task, may_miss)]
            if isinstance(task.action, Python):
                needs.append(self._of_python)
            if task.name in self._cleaned and isinstance(task.action, Shell | Python):
                needs.append(_PARTIAL_OUTPUTS)
            if marked["action"].get("tick_rules"):
                needs.append(_TICK_RULES)
            if marked["action"].get("strict"):
                needs.append(_STRICT)
            if max(needs) < _STRICT and marked.get("strict") and _has_conditions(task):
                needs.append(_STRICT)
            self._needs[index] = max(needs)
        return self._needs[index]


def _needed_for_module(task: Task) -> int:
    if task.engine or has_read_options(task) or has_write_options(task):
        return _PARTITIONS
    if task.reads or task.writes:
        return _LATEST if has_latest(task) else _DATASETS
    return _DATA_OPTIONS if task.cache or task.keep is not None else 0


def needed_for_task(task: Task, may_miss: bool = False) -> int:
    """`may_miss` is true if upstream tasks may have ended without an output."""
    given, least = for_worker(task), 0
    if may_miss:
        used = references_of(given)
        if len(used.needed) < len(used.tasks) or not otherwise_named(task).isdisjoint(used.tasks):
            least = _MISSING_OUTPUTS
    if isinstance(task.action, Python):
        least = _CALLS.get(task.action.call, least)
    written = msgspec.json.encode(given).decode()
    possible = [each for trace, each in _TRACED if trace in written]
    return max(least, newest_used(possible, Workflow("", (given,))))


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


#: Searching for the traces is much faster than checking each feature, and most tasks have few.
_TRACED = [(_trace_of(each), each) for each in FEATURES]


def _has_conditions(task: Task) -> bool:
    parts = (part for part in templated_fields(task) if part.field not in ("when", "map"))
    texts = (text for part in parts for text in texts_in(part.value))
    return any(is_template(x) and _UNTYPED.search(x) and _has_condition(x) for x in texts)


@lru_cache(maxsize=2048)
def _has_condition(text: str) -> bool:
    try:
        return not is_simple(text) and strict_conditions.has_condition(jinja.parse(text))
    except TemplateError:
        return False


def _resumes_split_files(db: Database, run: str, index: int) -> bool:
    """An attempt that resumes from a checkpoint gets the files of the one before it."""
    return bool(db.one(_SPLIT_ARCHIVE, (run, index, 0, 0)))


def _reads_split_files(db: Database, graph: Graph, run: str, index: int, up: int) -> bool:
    if graph.tasks[up].name not in references_of(graph.task(index)).folders:
        return False
    return bool(db.one(_SPLIT_ARCHIVE, (run, up, element_index(up, 0), element_index(up + 1, 0))))


def _is_new_driver(task: Task) -> bool:
    """An earlier release would record other arguments for its calls, so a replay would fail."""
    return isinstance(task.action, Python) and SUSPENDS in task.action.args


def _is_large(db: Database, run: str, task: int) -> bool:
    sql = "SELECT blob, size FROM output WHERE run = ? AND task = ? AND blob NOT NULL"
    if (row := db.one(sql, (run, task))) is None:
        return False
    blob, size = row
    if db.one(_SPLIT_RESULT, (blob,)):
        return True
    # A list that is much smaller than one of its elements consists of references.
    return bool(size > IN_MEMORY_LIMIT or 2 * size < (db.value(_ELEMENT_SIZE, (blob,)) or 0))
