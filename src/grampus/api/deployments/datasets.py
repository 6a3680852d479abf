"""Lists the datasets that a deployment's workflows use."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from grampus.api.backend import Backend
from grampus.api.definitions.code import Code, read_code
from grampus.api.schemas.workflows.deployments import DeployedDataset
from grampus.domain.access.visible import Visible
from grampus.domain.datasets.options import bundle_path, has_datasets, uses_of
from grampus.domain.workflow import Workflow
from grampus.ledger.datasets.queries import read_version
from grampus.ledger.deployments.dataset_writers import (
    find_other_writers,
    read_inherited,
    read_written,
)

_MAX_FILES = 100


@dataclass
class _Uses:
    writers: set[str] = field(default_factory=set)
    readers: set[str] = field(default_factory=set)
    new_writers: set[str] = field(default_factory=set)
    files: set[str] = field(default_factory=set)


async def list_datasets(
    backend: Backend, visible: Visible, source: str, members: Sequence[tuple[Workflow, int | None]]
) -> list[DeployedDataset]:
    """`members` has each workflow with the version that it replaces."""
    query, own, listed = backend.reads.query, [each.name for each, _ in members], []
    own += (each.renamed_from for each, _ in members if each.renamed_from)
    for name, uses in sorted((await _collect(backend, members)).items()):
        latest = await query(read_version, name, None)
        others = await query(find_other_writers, name, source, own)
        listed.append(
            DeployedDataset(
                name=name,
                version=latest.view.version if latest else None,
                writers=sorted(uses.writers),
                readers=sorted(uses.readers),
                other_writers=list(filter(visible.has, others)),
                joining=sorted(uses.new_writers) if others else [],
                files=sorted(uses.files)[:_MAX_FILES],
                file_count=len(uses.files),
            )
        )
    return listed


async def _collect(
    backend: Backend, members: Sequence[tuple[Workflow, int | None]]
) -> dict[str, _Uses]:
    found: dict[str, _Uses] = {}
    #: For each bundle: pairs of a dataset and its folder there.
    folders: dict[str | None, set[tuple[str, str]]] = {}
    for workflow, before in members:
        if not has_datasets(workflow):
            continue
        written = await backend.reads.query(read_written, workflow.name, before)
        if workflow.renamed_from:
            written |= await backend.reads.query(read_inherited, workflow.renamed_from)
        for task in workflow.tasks:
            for use in uses_of(task):
                uses = found.setdefault(use.dataset, _Uses())
                (uses.writers if use.is_write else uses.readers).add(workflow.name)
                if use.is_write and not use.is_shared and use.dataset not in written:
                    uses.new_writers.add(workflow.name)
                pair = use.dataset, f"{bundle_path(task, use.folder)}/"
                folders.setdefault(workflow.bundle, set()).add(pair)
    for bundle, pairs in folders.items():
        code = await read_code(backend, bundle) or Code()
        for name, folder in pairs:
            found[name].files.update(file for file in code.files if file.startswith(folder))
    return found
