"""Fetches the blobs that an attempt needs, and says what is missing and what to do."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from typing import NamedTuple

from grampus.domain.cluster.bucket import MAX_BUCKET_WAIT_MS, BucketUnavailable
from grampus.domain.flow.elements import ITEM_INPUT
from grampus.domain.run import INLINE_LIMIT, describe_lost_output
from grampus.domain.workflow import NOTE_INPUT
from grampus.errors import GrampusError, InvalidInput, NotFound
from grampus.protocol import Invocation
from grampus.worker.staging.blob_transfer import BlobTransfer, retry_delays


class BlobLost(GrampusError):
    """No server has a blob any more that an attempt needs. The text says what to do."""


class NeededBlob(NamedTuple):
    hash: str
    #: For example "the output of load".
    what: str
    #: The error if no server has it any more; "" if the next assignment brings it again.
    if_lost: str
    #: In bytes; 0 if it is not known.
    size: int = 0
    #: True if it belongs to a split result (`domain.values.columns`).
    is_column: bool = False


class NeededBlobs:
    def __init__(self, transfer: BlobTransfer, set_waiting: Callable[[int, str], None]) -> None:
        """`set_waiting` gets the number of an attempt and what it waits for, or ""."""
        self._transfer = transfer
        self._set_waiting = set_waiting
        #: Restarts the time limit of an attempt, by its number.
        self._restarts: dict[int, Callable[[], None]] = {}

    @asynccontextmanager
    async def time_limit(self, n: int, seconds: float) -> AsyncIterator[asyncio.Timeout]:
        """Like `asyncio.timeout`, but starts over whenever attempt `n` has to wait for the bucket.
        Another worker would have to wait too."""
        loop = asyncio.get_running_loop()
        latest = loop.time() + MAX_BUCKET_WAIT_MS / 1000

        def restart() -> None:
            if (due := limit.when()) is not None and not limit.expired():
                limit.reschedule(max(due, min(loop.time() + seconds, latest)))

        async with asyncio.timeout(seconds) as limit:
            self._restarts[n] = restart
            try:
                yield limit
            finally:
                self._restarts.pop(n, None)

    async def fetch_for(self, n: int, blob: NeededBlob, since: float | None = None) -> None:
        """Fetches a blob for attempt `n`. Raises BlobLost if no server has it any more, else the
        same as `fetch`."""
        has_failed = False

        def on_failure(error: GrampusError) -> None:
            nonlocal has_failed
            has_failed = True
            if isinstance(error, BucketUnavailable) and n in self._restarts:
                self._restarts[n]()
            self._set_waiting(n, f"{blob.what} cannot be fetched now: {error}")

        try:
            await self.fetch(blob.hash, on_failure, since)
        except NotFound:
            if blob.if_lost:
                raise BlobLost(blob.if_lost) from None
            raise
        if has_failed:
            self._set_waiting(n, "")

    async def fetch(
        self,
        hash: str,
        on_failure: Callable[[GrampusError], None] = lambda error: None,
        since: float | None = None,
    ) -> None:
        """Fetches a blob. Repeats that after errors that may be temporary, with which it calls
        `on_failure`, and raises all others."""
        for wait in retry_delays():
            try:
                await self._transfer.fetch(hash, since)
                return
            except (NotFound, InvalidInput, OSError):
                raise
            except GrampusError as error:
                on_failure(error)
                await asyncio.sleep(wait)


def needed_inputs(invocation: Invocation) -> Iterator[NeededBlob]:
    """Yields the inputs of an attempt that are blobs."""
    for name, value in invocation.inputs.items():
        if value.blob is None:
            continue
        if name == NOTE_INPUT:
            lost = "the note is lost: no server has it any more. Save it, and start a new run"
            yield NeededBlob(value.blob, "the note", lost)
        elif name == ITEM_INPUT or value.size <= INLINE_LIMIT:
            # The server has made the blob from a value in its ledger.
            yield NeededBlob(value.blob, "an input", "")
        else:
            lost = describe_lost_output(invocation.run, name)
            yield NeededBlob(value.blob, f"the output of {name}", lost, value.size)


def needed_bundle(invocation: Invocation, hash: str) -> NeededBlob:
    """Returns the bundle of an attempt."""
    name = f"version {invocation.version} of {invocation.workflow}"
    lost = f"the files of {name} are lost: no server has them any more. Publish them again, with"
    if invocation.endpoint is None:
        lost += f" grampus workflow apply, then repeat the run: grampus run retry {invocation.run}"
    else:
        lost += " grampus service apply"  # The service starts again by itself.
    return NeededBlob(hash, f"the files of {name}", lost)


def needed_model_part(invocation: Invocation, hash: str) -> NeededBlob:
    """Returns a part of the model of an attempt."""
    assert invocation.model is not None
    name = f"{invocation.model.model}@{invocation.model.version}"
    lost = (
        f"a file of model {name} is lost: no server has it any more. Add the same files again"
        " (grampus model add), and use that version"
    )
    return NeededBlob(hash, f"model {name}", lost)
