"""Checks the datasets that a task reads and writes."""

from __future__ import annotations

import json
import posixpath
import re
from collections.abc import Container, Iterator
from itertools import combinations
from pathlib import PurePosixPath

from msgspec.structs import asdict

from grampus.domain.datasets.latest import LATEST, latest_of
from grampus.domain.datasets.options import (
    DATASET_OPTIONS,
    DatasetUse,
    bundle_path,
    dataset_in,
    in_full,
    uses_of,
    wholly_written,
)
from grampus.domain.datasets.partition_names import takes_all
from grampus.domain.datasets.records import is_records, owner_of
from grampus.domain.datasets.versions import MAX_TASK_DATASETS
from grampus.domain.task_options import is_set
from grampus.domain.templates.references import TemplateError
from grampus.domain.templates.template import is_simple, is_template, references_in
from grampus.domain.validation.requests import Fault
from grampus.domain.workflow import (
    Approve,
    Notebook,
    Python,
    Score,
    Shell,
    Sql,
    StartWorkflow,
    Task,
    Workflow,
)
from grampus.errors import Problem
from grampus.ids import is_name

#: The kinds of tasks that get datasets from `defaults`. A `score` task can name its own.
KINDS_WITH_DATASETS = (Shell, Python, Notebook, Sql)
_MAX_PATH = 200
_INSERTION = re.compile(r"\{\{.*?\}\}", re.DOTALL)
_DATABASES = (".db", ".db3", ".ddb", ".duckdb", ".sqlite", ".sqlite3")
_OTHER_FILES = (".json", ".pickle", ".pkl", ".toml", ".txt", ".yaml", ".yml")
#: The options that contradict `writes`, each with the cause and the fix.
_NOT_WITH_WRITES = {
    "poll": "is called again and again: wait in one task, and write in the next",
    "nodes": "runs on several machines, and a dataset has one writer: write in a later task,"
    " or set `engine` if it uses Spark, Ray or Dask",
    "cache": "may be skipped, and would then write nothing: remove `cache`",
}


def check_datasets(task: Task) -> Iterator[Fault]:
    given = [option for option in DATASET_OPTIONS if getattr(task, option)]
    if not given or isinstance(task.action, StartWorkflow | Approve) or task.dynamic == "driver":
        return  # These refuse all options of attempts.
    if reason := _why_no_folder(task):
        yield from ((option, reason, None, None) for option in given)
        return
    uses = list(uses_of(task))
    if len(uses) > MAX_TASK_DATASETS:
        allowed = f"at most {MAX_TASK_DATASETS} in `reads` and `writes` together"
        yield given[-1], "too many datasets: split the task", str(len(uses)), allowed
        return
    faults = [fault for use in uses for fault in _check_use(use)]
    yield from faults or _check_pairs(task, uses)
    for use in uses:
        if use.partitions and (text := _partition_fault(task, use)):
            yield f"{use.option}.{use.dataset}", text, None, None
        if use.is_write and isinstance(task.action, Score):
            yield from _check_scores(task.action, use)
    yield from _check_other_options(task, given[-1])


def _check_scores(score: Score, use: DatasetUse) -> Iterator[Fault]:
    field = f"writes.{use.dataset}"
    if score.parts > 1:
        yield field, "only tasks on a shared disk can divide the files: remove `parts`", None, None
    if use.writes_partitions and not use.replaces:
        text = "earlier results could stay beside the new ones: add `replace: true`"
        yield field, text, None, None


def _why_no_folder(task: Task) -> str:
    if task.endpoint is not None:
        return "is for the tasks of workflows. A service can call Client().datasets.get() instead"
    if task.airflow is not None:
        return "isn't available for the tasks of an Airflow DAG: remove it"
    if not isinstance(task.action, (*KINDS_WITH_DATASETS, Score)):
        kind = task.action.__struct_config__.tag
        return (
            f"is for shell, python, notebook, sql and score tasks: remove it from this {kind} task"
        )
    if isinstance(task.action, Notebook) and task.action.folder in ("read", "write"):
        return "needs the cells to start in the task's working directory: remove `folder`"
    return ""


def _check_use(use: DatasetUse) -> Iterator[Fault]:
    field = f"{use.option}.{use.dataset}"
    if "/" in use.dataset and is_name(owner_of(name := dataset_in(use.dataset))):
        text = (
            f"a task has one folder and one set of options for {name}: list all partitions in one"
            f" entry, as in {name}: {{folder: {use.folder}, partitions: [...]}}"
        )
        yield use.option, text, repr(use.dataset)[:80], None
    elif use.is_write and is_records(use.dataset):
        yield field, "only its service writes records: move it to `reads`", None, None
    elif not is_name(owner_of(use.dataset)):
        text = "not a valid name of a dataset"
        if "@" in use.dataset:
            text = "a task can't name a version: write the name without `@`, or with `@latest`"
        allowed = "letters, digits and _, not a digit first, at most 64"
        yield use.option, text, repr(use.dataset)[:80], allowed
    elif text := _folder_fault(use.folder):
        yield field, text, repr(use.folder)[:80], None


def _partition_fault(task: Task, use: DatasetUse) -> str:
    """Finds what is wrong whatever values the templates insert."""
    from grampus.domain.datasets.selectors import SelectorError, check_selectors, depends_on_item

    try:
        is_per_element = depends_on_item(use)
    except TemplateError:
        return ""  # `check_task` reports it.
    try:
        check_selectors(use, [each for each in use.partitions if not is_template(each)])
        for template in filter(is_template, use.partitions):
            if not is_simple(template):
                from grampus.domain.templates.expressions.jinja import compile_parts

                compile_parts(template)
            check_selectors(use, [_INSERTION.sub("…", template)])
    except (SelectorError, TemplateError) as error:
        return str(error)
    if references_in(use.partitions).folders:
        return "partitions are named before the task has any files: use a task's output"
    if is_per_element and task.batch is not None:
        return "the elements of a batch share their folders: remove `batch`, or don't use `item`"
    if use.writes_partitions and task.map is not None and not is_per_element:
        example = f"{use.dataset}/day={{{{ item }}}}"
        return f"all elements would write the same partition: use `item`, as in {example}"
    return ""


def _folder_fault(folder: str) -> str:
    path = PurePosixPath(folder)
    if is_template(folder):
        return "the folder can't be a template: give it a fixed name, such as data"
    if not folder.isprintable() or "\\" in folder or len(folder.encode()) > _MAX_PATH:
        return f"not a valid path: use up to {_MAX_PATH} bytes, with / between folders"
    if _is_outside(folder):
        return "the folder must be inside the working directory: use a relative path, such as data"
    if not path.parts:
        return "a dataset can't be the whole working directory: name a subfolder, such as data"
    if path.suffix.lower() not in (*_DATABASES, *_OTHER_FILES):
        return ""
    fix = f"name its folder, {path.parent}"
    if len(path.parts) == 1:
        fix = f"move it to data/{path.name}, and name the folder data"
    if path.suffix.lower() in _DATABASES:
        return f"a dataset is a folder, because databases keep logs beside their file: {fix}"
    return f"a dataset is a folder, and this looks like a file: {fix}"


def _is_outside(path: str) -> bool:
    return path.startswith(("/", "~")) or posixpath.normpath(path).split("/")[0] == ".."


def _check_pairs(task: Task, uses: list[DatasetUse]) -> Iterator[Fault]:
    for first, second in combinations(uses, 2):
        field = f"{second.option}.{second.dataset}"
        if (first.option, first.dataset) == (second.option, second.dataset):
            yield field, "is named with and without `@latest`: keep one", None, None
        elif first.dataset == second.dataset:
            if text := _why_not_both(task, first, second):
                yield field, text, None, None
        elif _overlap(first.folder, second.folder):
            text = (
                f"overlaps {first.folder}, the folder of the dataset {first.dataset}: give each"
                " dataset a folder of its own"
            )
            yield field, text, repr(second.folder), None


def _why_not_both(task: Task, read: DatasetUse, write: DatasetUse) -> str:
    """Returns why a task can't have a dataset in both `reads` and `writes`, or ""."""
    name = read.dataset
    if not write.writes_partitions:
        text = f"a writer can read its dataset too: remove {name} from `reads`"
        if read.partitions:
            text += ". To read some partitions and write others, name those in `writes` too"
        return text
    is_latest = name in latest_of(task)
    if takes_all(read.partitions) and not is_latest:
        return (
            f"it also reads all of {name}: name the partitions that it needs, as in"
            f' "{name}/day={{{{ tick.yesterday }}}}", or read {name}{LATEST}'
        )
    if not _overlap(read.folder, write.folder):
        return ""
    folder = "earlier" if _overlap("before", write.folder) else "before"
    line = _spell_read(name + LATEST * is_latest, task, folder)
    return f"what it reads and what it writes need separate folders, as in `reads: {line}`"


def _spell_read(key: str, task: Task, folder: str) -> str:
    """Returns `reads` as YAML, with only this entry, and another folder."""
    entry, fields = in_full(task.reads[key]), [f"folder: {folder}"]
    if len(entry.partitions) == 1:
        key = f"{dataset_in(key)}/{entry.partitions[0]}{LATEST * key.endswith(LATEST)}"
    elif entry.partitions:
        fields.append(f"partitions: {json.dumps(entry.partitions, ensure_ascii=False)}")
    fields += (f"{option}: true" for option, value in asdict(entry).items() if value is True)
    return f"{{{json.dumps(key, ensure_ascii=False)}: {{{', '.join(fields)}}}}}"


def _overlap(folder: str, other: str) -> bool:
    return PurePosixPath(folder).is_relative_to(other) or PurePosixPath(other).is_relative_to(
        folder
    )


def _check_other_options(task: Task, option: str) -> Iterator[Fault]:
    for other, why in _NOT_WITH_WRITES.items():
        has_one_folder = other == "nodes" and task.engine is not None
        if task.writes and is_set(task, other) and not has_one_folder:
            yield "writes", f"a task with `{other}` {why}", None, None
    if task.reuse is True:
        text = f"a task with `{option}` needs a process of its own: remove `reuse`"
        yield "reuse", text, None, None
    if task.cwd is not None and (is_template(task.cwd) or _is_outside(task.cwd)):
        text = (
            f"a task with `{option}` works in its own copy of the workflow's files: remove `cwd`,"
            " or make it a fixed, relative path inside them"
        )
        yield "cwd", text, repr(task.cwd)[:80], None


def check_dated(workflow: Workflow) -> Iterator[Problem]:
    """Yields a problem for each `dated` that can't mean anything."""
    for task in workflow.tasks:
        for key in (key for key, entry in task.reads.items() if in_full(entry).dated):
            name = dataset_in(key)
            if LATEST in key:
                text = (
                    "`dated` says that each date reads its own partitions, and `@latest` that"
                    " today's data suits any date: remove one of the two"
                )
            elif not in_full(task.reads[key]).partitions and "/" not in key:
                text = (
                    f"`dated` needs partitions: name them, as in {name}/day={{{{ item }}}}. To read"
                    f" the whole table, remove `dated` and write {name}{LATEST}"
                )
            else:
                continue
            yield Problem(text, field=f"tasks.{task.name}.reads.{name}")


def check_against_files(workflow: Workflow, files: Container[str]) -> Iterator[Problem]:
    """Yields a problem for each folder of a dataset where the workflow has a file."""
    for task in workflow.tasks:
        for use in uses_of(task):
            path = PurePosixPath(bundle_path(task, use.folder))
            if file := next((each for each in (path, *path.parents) if str(each) in files), None):
                text = (
                    f"a dataset is a folder, but {file} is one of the workflow's files: move it"
                    " into a folder, and name that"
                )
                yield Problem(text, field=f"tasks.{task.name}.{use.option}.{use.dataset}")


def mapped_writer_hints(workflow: Workflow) -> Iterator[Problem]:
    for task in workflow.tasks:
        if task.map is not None and (names := wholly_written(task)):
            text = (
                f"the elements take turns, and each adds a version of {' and '.join(names)}."
                " To run them in parallel, give each a partition of its own, such as"
                f' "{names[0]}/part={{{{ item }}}}"'
            )
            yield Problem(text, field=f"tasks.{task.name}.writes")
