"""Handlers that record warnings, and the image, process and transfers of an attempt."""

from __future__ import annotations

import msgspec

from grampus.domain.flow.elements import task_index
from grampus.ledger.cache.entries import record_cache_use
from grampus.ledger.run_warnings.commands import (
    AnnotateAttempt,
    RecordProcess,
    RecordTransfers,
    WarnRun,
)
from grampus.ledger.runs.apply.rows import attempt_rows, param_readers
from grampus.ledger.runs.apply.rows.warning_rows import add_warning
from grampus.ledger.runs.apply.transaction import RunTransaction


def annotate_attempt(tx: RunTransaction, command: AnnotateAttempt) -> bool:
    """Returns False if the attempt was deleted."""
    key = command.session, command.n
    found = tx.db.one(
        "SELECT run, task, attempt, ended FROM attempt WHERE session = ? AND n = ?", key
    )
    if found is None:
        return False
    run, index, attempt, ended = found
    if command.image:
        attempt_rows.set_image(tx.db, command.image, *key)
    if command.startup:
        attempt_rows.set_startup(tx.db, command.startup, command.cold_reason, *key)
    if command.cache is not None and ended is None:
        record_cache_use(tx, *key, command.cache, command.cached)
    if command.read_params:
        param_readers.note_reader(tx.db, run, task_index(index))
    if command.cache is not None and (source := command.cache.source):
        param_readers.copy_reader(tx, (source, task_index(index)), run, task_index(index))
    for text in command.warnings:
        # Workers repeat their reports, so only the one that ends the attempt is counted.
        add_warning(tx, run, text, index=index, attempt=attempt, counts=ended is None)
    return True


def record_process(tx: RunTransaction, command: RecordProcess) -> None:
    attempt_rows.set_process(
        tx.db, msgspec.msgpack.encode(command.process), command.session, command.n
    )


def record_transfers(tx: RunTransaction, command: RecordTransfers) -> None:
    attempt_rows.set_transfers(
        tx.db, msgspec.msgpack.encode(command.transfers), command.session, command.n
    )


def warn_run(tx: RunTransaction, command: WarnRun) -> None:
    for text in command.warnings:
        add_warning(tx, command.run, text, index=command.index, counts=False)
