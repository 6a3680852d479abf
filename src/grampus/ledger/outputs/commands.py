"""Commands that keep and release the blobs of results."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta

from grampus.ledger.commands import Command
from grampus.ledger.runs.commands import SubmitTrial

#: Maximum number of blobs that one command keeps or releases.
MAX_HASHES = 1_000


class KeepListed(Command, frozen=True, tag="keep-listed"):
    """Keeps blobs for as long as an output is the list `owner`. It precedes `CollectMap`. From
    version 10, `owner` can also be the split archive of a report, and from 13 its split result.
    `run` is then empty."""

    at: int
    run: str
    index: int
    owner: str
    hashes: Annotated[tuple[str, ...], Meta(max_length=MAX_HASHES)]


class ReleaseOutputs(Command, frozen=True, tag="release-outputs"):
    """Releases some of the output of a task whose `keep` has ended. The leader repeats it."""

    at: int


class ReleaseListed(Command, frozen=True, tag="release-listed"):
    """Releases some blobs of a list, unless it is still an output. The leader repeats it."""

    at: int
    owner: str


class ReportFullDisk(Command, frozen=True, tag="report-full-disk"):
    """Raises the alert that a server has no room for results."""

    at: int
    server: str


class SubmitExport(SubmitTrial, frozen=True, tag="submit-export"):
    """Creates a trial that converts the result which its params name (`domain.values.export`)."""
