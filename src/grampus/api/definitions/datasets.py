"""Checks the datasets that a definition names, and describes what may surprise its author."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from itertools import islice

from grampus.api.backend import Backend
from grampus.api.datasets.indexes import read_stored_index
from grampus.api.definitions.bundle_files import BundleFiles
from grampus.api.definitions.code import Code, read_code
from grampus.datasets.entries import CHUNK_BYTES, Entry, digest_of
from grampus.datasets.index import Index
from grampus.domain.access.reservations import refuse_dataset
from grampus.domain.access.visible import Visible
from grampus.domain.datasets.joining import describe_joining
from grampus.domain.datasets.latest import written_by
from grampus.domain.datasets.options import bundle_path, has_datasets, uses_of
from grampus.domain.datasets.records import is_records, owner_of
from grampus.domain.flow.dataset_order import find_early_readers
from grampus.domain.workflow import Workflow
from grampus.errors import InvalidInput, Problem, Refused
from grampus.ledger.datasets.queries import read_version
from grampus.ledger.datasets.records import read_recording
from grampus.ledger.datasets.writers import find_written
from grampus.ledger.deployments.dataset_writers import (
    find_other_writers,
    read_inherited,
    read_written,
)
from grampus.ledger.deployments.queries import source_of, version_before
from grampus.ledger.reservations.queries import list_reservations
from grampus.ledger.runs.dataset_flow.ordering import plan_ordering
from grampus.ledger.runs.graph_cache import make_graph
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version
from grampus.ledger.runs.story import listed
from grampus.ledger.services.queries.services import read_service

#: How many hidden files a remark names, and how many chunks of a file are compared.
_MAX_NAMED, _COMPARED_CHUNKS = 3, 16


async def check_reserved_datasets(backend: Backend, workflow: Workflow) -> None:
    """Raises InvalidInput if a task would take a dataset out of its reserved worker groups."""
    if not has_datasets(workflow):
        return
    reserved = await backend.reads.query(list_reservations)
    problems = [
        Problem(text, field=f"tasks.{task.name}.{use.option}")
        for task in workflow.tasks
        for use in uses_of(task)
        if (text := refuse_dataset(reserved, use.dataset, task.group))
    ]
    if problems:
        raise InvalidInput(problems)


async def check_hidden_edits(backend: Backend, workflow: Workflow, files: BundleFiles) -> None:
    """Raises InvalidInput if a file is new or changed since the last version, and no task would
    notice, because a dataset has its own copy. A seed that stays as it is can be hidden."""
    if workflow.bundle is None or not has_datasets(workflow):
        return
    names = await files.names(workflow.bundle)
    uses = [(task, use) for task in workflow.tasks for use in uses_of(task)]
    replaced = {use.dataset for _, use in uses if use.replaces}
    folders = {(x.dataset, bundle_path(task, x.folder)): (task, x) for task, x in uses}
    for (name, folder), (task, use) in folders.items():
        if name in replaced or not any(file.startswith(f"{folder}/") for file in names):
            continue
        if edits := await _find_hidden_edits(backend, workflow, name, folder):
            text = (
                f"you have changed {listed(edits, _MAX_NAMED)}, but tasks would still get the copy"
                f" in the dataset {name}. To use yours, run `grampus dataset get {name} FOLDER`,"
                f" delete that copy, and run `grampus dataset put {name} FOLDER`. To keep the"
                " dataset's, stop deploying yours"
            )
            raise InvalidInput([Problem(text, field=f"tasks.{task.name}.{use.option}")])


async def _find_hidden_edits(
    backend: Backend, workflow: Workflow, dataset: str, folder: str
) -> list[str]:
    previous = await backend.reads.query(newest_version, workflow.name)
    stored = await backend.reads.query(read_version, dataset, None)
    if not (previous and stored) or previous.bundle == workflow.bundle:
        return []
    before = (await read_code(backend, previous.bundle) or Code()).files
    code = await read_code(backend, workflow.bundle) or Code()
    changed = {
        x for x, entry in code.files.items() if x not in before or before[x].CRC != entry.CRC
    }
    if stored.view.depth is None and any(file.startswith(f"{folder}/") for file in changed):
        with suppress(Refused):  # The tasks that need a damaged version report it.
            index = await read_stored_index(backend, stored)
            return sorted(changed.intersection(_hidden(code, folder, index)))
    return []


async def describe_datasets(backend: Backend, workflow: Workflow) -> list[str]:
    """Names the datasets that nothing provides, and the deployed files that a dataset hides."""
    #: For each dataset: its folders among the workflow's files.
    folders: dict[str, set[str]] = {}
    required = set[str]()
    for task in workflow.tasks:
        for use in uses_of(task):
            folders.setdefault(use.dataset, set()).add(bundle_path(task, use.folder))
            required.update(() if use.allows_missing else [use.dataset])
    if not folders:
        return []
    code, unknown, notes = await read_code(backend, workflow.bundle) or Code(), set[str](), []
    for name, paths in folders.items():
        stored = await backend.reads.query(read_version, name, None)
        if stored and stored.view.depth is None and _names_partitions(workflow, name):
            notes.append(
                f"dataset {name} isn't partitioned, so tasks that write its partitions will fail."
                f" First run: grampus dataset convert {name}"
            )
        if is_records(name):
            service = owner_of(name)
            # A service that doesn't exist may be part of the same deployment.
            if await backend.reads.query(read_service, service):
                if not await backend.reads.query(read_recording, service):
                    notes.append(f"{service} isn't recording: add `record: true` to its file")
        elif stored is None:
            unknown.update(required.intersection([name]))
        elif any(file.startswith(f"{path}/") for path in paths for file in code.files):
            if stored.view.depth is not None:
                notes.append(
                    f"dataset {name} is partitioned, so tasks don't see the files that you deploy"
                    " into its folder. Move them, or upload them with `grampus dataset put`"
                )
                continue
            with suppress(Refused):  # The tasks that need a damaged version report it.
                index = await read_stored_index(backend, stored)
                if hidden := sorted(file for path in paths for file in _hidden(code, path, index)):
                    notes.append(_describe_hidden(name, hidden))
    if unknown := unknown.difference(*map(written_by, workflow.tasks)):
        unknown -= await backend.reads.query(find_written, unknown)
    return notes + [
        f"there is no dataset {name}, and no workflow writes it, so tasks that read it will fail."
        f" To create it, run: grampus dataset put {name} FOLDER"
        for name in sorted(unknown)
    ]


def _names_partitions(workflow: Workflow, name: str) -> bool:
    uses = (use for task in workflow.tasks for use in uses_of(task))
    return any(use.dataset == name and use.is_write and use.partitions for use in uses)


def describe_other_writers(queries: RunQueries, name: str, visible: Visible) -> list[str]:
    """For the datasets that a workflow's newest version has begun to write."""
    newest = version_before(queries, name, 2**31)
    before = version_before(queries, name, newest or 0)
    added = read_written(queries, name, newest) - read_written(queries, name, before)
    if added and (graph := queries.graph(name, newest or 0)):
        added -= read_inherited(queries, graph.workflow.renamed_from)
        added -= {use.dataset for task in graph.tasks for use in uses_of(task) if use.is_shared}
    return [
        describe_joining(dataset, list(filter(visible.has, others)))
        for dataset in sorted(added)
        if (others := find_other_writers(queries, dataset, source_of(queries, name), [name]))
    ]


def describe_order(queries: RunQueries, workflow: Workflow) -> list[str]:
    """Names the tasks whose order only follows from their datasets and their position."""
    graph = make_graph(workflow)
    ordering = plan_ordering(queries.database, queries.graph, graph)
    if ordering is None or graph.is_dynamic:
        return []
    notes = [
        f"{graph.label(each.task)} is listed before {graph.label(each.writer)}, so it reads the"
        " dataset as it was before that task. For the new data, list it later. If you want the old"
        f" data, add {graph.label(each.task)} to `after` of {graph.label(each.writer)}"
        for each in islice(find_early_readers(graph.rules, ordering.usages), _MAX_NAMED)
    ]
    nearest = {each.task: each.writer for each in reversed(ordering.orders)}
    pairs = [f"{graph.label(task)} after {graph.label(nearest[task])}" for task in sorted(nearest)]
    if pairs:
        notes.append(f"tasks that share a dataset run in order: {listed(pairs, _MAX_NAMED)}")
    return notes


def _hidden(code: Code, folder: str, index: Index) -> Iterator[str]:
    for file in code.files:
        if file.startswith(f"{folder}/"):
            entry = index.entries.get(file.removeprefix(f"{folder}/").encode())
            if entry is not None and not _looks_same(code, file, entry):
                yield file


def _looks_same(code: Code, file: str, entry: Entry) -> bool:
    if entry.kind != "file" or entry.size != code.files[file].file_size:
        return False
    data = code.read(file, _COMPARED_CHUNKS * CHUNK_BYTES) or b""
    chunks = (data[at : at + CHUNK_BYTES] for at in range(0, len(data), CHUNK_BYTES))
    return entry.digests.startswith(b"".join(map(digest_of, chunks)))


def _describe_hidden(name: str, files: list[str]) -> str:
    more = f" and {len(files) - _MAX_NAMED:,} more" if len(files) > _MAX_NAMED else ""
    return (
        f"dataset {name} has its own copy of {', '.join(files[:_MAX_NAMED])}{more}, so tasks don't"
        " see yours. To use yours, move it out of the dataset's folder, or change the dataset with"
        " `grampus dataset get` and `put`"
    )
