"""Tells the ledger which files the next versions change (see `ledger.runs.file_dates`)."""

from __future__ import annotations

import posixpath
import stat
from collections.abc import Iterable, Mapping

from grampus.api.backend import Backend
from grampus.api.definitions.code import open_code
from grampus.domain.definition.file_dates import compare_files
from grampus.domain.workflow import Workflow
from grampus.errors import NotFound
from grampus.ledger.access.acting import ACTING
from grampus.ledger.deployments.commands import RecordFileChanges
from grampus.ledger.runs.commands import COMMAND_LIMIT
from grampus.ledger.runs.file_dates import find_previous
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.system.allowance import spend

_MAX_CHANGES_BYTES = COMMAND_LIMIT - 1024
_COMMANDS_PER_PROPOSAL = 16
#: In microseconds.
_COMPARED_FILE = 5


async def record_file_changes(
    backend: Backend, workflows: Iterable[Workflow], *, is_trial: bool = False
) -> None:
    """Call it just before you propose their versions."""
    bundles = {each.name: each.bundle for each in workflows if each.bundle is not None}
    if not bundles:
        return
    await backend.barrier()
    commands = []
    for old, new in await backend.reads.query(_find_replaced, bundles, is_trial):
        try:
            changes = compare_files(
                await _list_files(backend, old), await _list_files(backend, new)
            )
        except NotFound:
            continue  # The files of a deleted workflow aren't kept.
        if len(changes.changed) + len(changes.removed) <= _MAX_CHANGES_BYTES:
            commands.append(RecordFileChanges(backend.clock.now(), old, new, changes))
    token = ACTING.set(None)  # It changes nothing that the audit log should show.
    try:
        for start in range(0, len(commands), _COMMANDS_PER_PROPOSAL):
            await backend.propose(*commands[start : start + _COMMANDS_PER_PROPOSAL])
    finally:
        ACTING.reset(token)


def _find_replaced(
    queries: RunQueries, bundles: Mapping[str, str], is_trial: bool
) -> list[tuple[str, str]]:
    """Returns each pair of an old bundle and a new one."""
    pairs = set()
    for workflow, bundle in bundles.items():
        previous = find_previous(queries.database, workflow, is_trial=is_trial)
        if previous is not None and previous.bundle and previous.bundle != bundle:
            pairs.add((previous.bundle, bundle))
    return sorted(pairs)


async def _list_files(backend: Backend, bundle: str) -> dict[str, object]:
    code, files = await open_code(backend, bundle), dict[str, object]()
    spend(_COMPARED_FILE * len(code.files))
    for name, entry in code.files.items():
        is_executable = bool(entry.external_attr >> 16 & stat.S_IXUSR)
        files[f"/{posixpath.normpath(name)}"] = entry.file_size, entry.CRC, is_executable
    return files
