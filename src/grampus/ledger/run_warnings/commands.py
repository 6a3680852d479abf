"""The commands that record warnings."""

from __future__ import annotations

from grampus.domain.cache.entries import CachedResult, CacheUse
from grampus.domain.process_use import ProcessUse
from grampus.domain.run_warnings import WarningTexts
from grampus.domain.training.outcome import Transfers
from grampus.ledger.commands import Command


class AnnotateAttempt(Command, frozen=True, tag="annotate-attempt"):
    """Records the warnings and the image of an attempt. It precedes the attempt's report in the
    same proposal, so a run never ends without its warnings."""

    at: int
    session: int
    n: int
    warnings: WarningTexts
    image: str
    #: For a task with `cache`: the hit or miss, and a new result that later attempts can reuse.
    cache: CacheUse | None = None
    cached: CachedResult | None = None
    #: The ms until its Python function was called, if that was slow, and why it started cold.
    startup: int = 0
    cold_reason: str = ""
    #: It has read `context().params`.
    read_params: bool = False


class RecordProcess(Command, frozen=True, tag="record-process"):
    """Records how an attempt with `reuse: run` used its process. It precedes the report."""

    at: int
    session: int
    n: int
    process: ProcessUse


def is_process_record(data: bytes) -> bool:
    """Returns True if the encoded command is a `RecordProcess`. Reads only its tag."""
    return data.startswith(b"\xaerecord-process", 1)


class RecordTransfers(Command, frozen=True, tag="record-transfers"):
    """Records what was fetched and uploaded for an attempt. It precedes the report."""

    at: int
    session: int
    n: int
    transfers: Transfers


class WarnRun(Command, frozen=True, tag="warn-run"):
    """Records the warnings of templates that the leader has rendered. Repeating it adds nothing."""

    at: int
    run: str
    #: The task, or None for the whole run.
    index: int | None
    warnings: WarningTexts
