"""Reads the results of ended attempts, and masks their secrets."""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from functools import partial

from msgspec.structs import replace

from grampus.domain.cluster.bucket import BucketUnavailable
from grampus.domain.cluster.copying import StillCopying
from grampus.domain.run import OUTPUT_NOT_KEPT
from grampus.domain.tracking.metric_lines import StreamReader
from grampus.domain.tracking.summary import find_omissions
from grampus.domain.values.hash_lists import unpack_hashes
from grampus.domain.values.later_use import DIFFERS
from grampus.errors import GrampusError, NoQuorum, NotFound, ServerUnreachable
from grampus.system.disk_space import ROOM_TIMEOUT_S
from grampus.worker.core.inputs import ResultRead, UploadFailed
from grampus.worker.output.crashes import crash_warnings, has_died
from grampus.worker.output.masked_results import MaskedResults
from grampus.worker.output.results import Results
from grampus.worker.output.secret_masking.finished_files import raw_stem
from grampus.worker.output.split_results import ResultSplitter
from grampus.worker.process.output.files import DEFAULT_CAP
from grampus.worker.process.warden_messages import Ended
from grampus.worker.staging.attempt_tracking import AttemptTracking
from grampus.worker.staging.blob_transfer import BlobTransfer, retry_delays, transfer_each
from grampus.worker.staging.datasets.lending import DatasetLending
from grampus.worker.staging.file_keeper import FileKeeper
from grampus.worker.staging.staged_attempt import StagedAttempt
from grampus.worker.teams.refusals import with_fix
from grampus.worker.teams.surroundings import Surroundings

log = logging.getLogger("grampus.worker")

#: After uploads that took this long, the servers are asked for the result and the files again. They
#: may have had the same bytes for a run that was deleted since.
RENEW_AFTER_S = 20.0
#: After this many seconds, a failing upload is the worker's trouble.
STUCK_UPLOAD_S = 30.0
_UPLOAD_LOST = (
    "its output wasn't saved, because the servers that got a part of it have left the cluster"
    " during the upload. Run the task again"
)
_MAX_DRAWN = 10_000
#: `BlobTransfer.moves` never returns it.
_UNCONFIRMED = -1


class OutputReader:
    """Reads the output of staged attempts. Use it on the event loop."""

    def __init__(
        self,
        results: Results,
        masked: MaskedResults,
        transfer: BlobTransfer,
        tracking: AttemptTracking,
        set_waiting: Callable[[int, str], None] = lambda n, what: None,
        datasets: DatasetLending | None = None,
        on_upload_failed: Callable[[UploadFailed], None] = lambda failure: None,
        around: Surroundings | None = None,
    ) -> None:
        """`set_waiting` gets the number of an attempt and what its report waits for, or ""."""
        self._set_waiting = set_waiting
        self._on_upload_failed = on_upload_failed
        #: By attempt and blob: since when an upload has failed, and its last error.
        self._stuck: dict[tuple[int, str], tuple[float, str]] = {}
        self._tracking, self._around = tracking, around
        self._datasets = datasets
        #: By run and state of a generator: the task that has drawn from it.
        self._drawn: dict[tuple[str, str], str] = {}
        self._results = results
        self._masked = masked
        self._transfer = transfer

    def mask(self, staged: StagedAttempt, values: Mapping[str, str] | None) -> None:
        """Masks these values in all that is read of an attempt; None if they are not known yet."""
        staged.has_secrets = True
        staged.masks = self._masked.add(staged.stem, values)

    def on_warden_ready(self, known: Collection[str]) -> None:
        """Removes the output that cannot be masked any more, because its secrets are lost. `known`
        has the stems of all attempts that are not over."""
        self._tracking.release_unknown(known)
        self._masked.remove_unknown()

    def has_left_more(self, staged: StagedAttempt, ended: Ended) -> bool:
        """Returns True if an ended attempt may have metrics, files or warnings to report."""
        if staged.miss is not None or staged.team_warnings or staged.unreached:
            return True
        is_cut = max(ended.stdout, ended.stderr) > DEFAULT_CAP
        return bool(staged.metrics or staged.keeps_files or staged.has_written or is_cut)

    def read_now(self, staged: StagedAttempt, ended: Ended) -> ResultRead | None:
        """Returns the result of an ended attempt, or None if reading it would take long, or if it
        may have to be uploaded."""
        if self.has_left_more(staged, ended):
            return None
        if staged.has_secrets and not self._masked.is_small(ended, staged.masks):
            return None
        if not self._results.is_small(staged.stem, ended, staged.shell):
            return None
        try:
            return self._read(staged, ended, may_repeat=True)
        except OSError:
            return None

    def explain(self, error: str) -> str:
        """Adds the fix to a failure that isolation may have caused."""
        return with_fix(error, self._around.view) if self._around else error

    def _splitter(self, staged: StagedAttempt, ended: Ended) -> ResultSplitter | None:
        if staged.shell or not ended.output or ended.small is not None:
            return None
        scratch = self._tracking.scratch_folder(staged.stem)
        splitter = self._results.splitter(_output_stem(staged), staged.columns, scratch)
        # After a restart of the worker, only a draft shows that the result may be split.
        may_split = staged.invocation.splits_columns if staged.invocation else splitter.is_draft
        return splitter if may_split else None

    def _read(self, staged: StagedAttempt, ended: Ended, *, may_repeat: bool) -> ResultRead:
        stem, shell, splitter = staged.stem, staged.shell, self._splitter(staged, ended)
        if staged.has_secrets:
            read = self._masked.read(
                stem, ended, shell, staged.masks, may_repeat=may_repeat, splitter=splitter
            )
        elif ended.cause == "exit":
            read = self._results.read(stem, ended, shell, may_repeat=may_repeat, splitter=splitter)
        else:
            read = ResultRead(ended.n)
        if splitter is not None:
            staged.linked_columns = splitter.linked
        if read.error:
            read = replace(read, error=self.explain(self._masked.mask_reason(read.error)))
        if has_died(ended) and not shell and not staged.port:
            stems = (stem, raw_stem(stem)) if ended.output else ()  # Masking may have moved it.
            has_returned = any(self._results.has_returned(each, ended) for each in stems)
            read = replace(read, warnings=crash_warnings(ended, has_returned))
        has_failed = ended.cause != "exit" or ended.exit != 0 or read.broken
        if not (has_failed and ended.output) or read.output is not None:
            return read
        if staged.has_secrets:
            return replace(read, partial=self._masked.read_partial(stem, ended, staged.masks))
        return replace(read, partial=self._results.read_partial(stem, ended))

    async def read(self, staged: StagedAttempt, ended: Ended) -> ResultRead:
        """Reads a result. If the disk is full, tries again for up to ROOM_TIMEOUT_S. A
        large result is first uploaded to a server, however long that takes."""
        loop = asyncio.get_running_loop()
        began = loop.time()
        try:
            read = await self._read_all(staged, ended)
            if loop.time() - began >= RENEW_AFTER_S:
                if read.columns and read.output:
                    read = await self._renew_columns(staged, ended, read)
                for hash in staged.uploaded.keys() & _whole_blobs(read):
                    staged.uploaded[hash] = _UNCONFIRMED
            if await self._confirm_uploads(staged):
                return read
            read = replace(read, output=None, partial=None, files=None, parts=b"", columns=b"")
            return read.as_failure(read.error or _UPLOAD_LOST, read.exception)
        finally:
            self._set_waiting(staged.n, "")

    async def _confirm_uploads(self, staged: StagedAttempt) -> bool:
        """Returns False if an upload is lost. Servers hand over only the blobs that the ledger
        names, so those of a long upload may have left with the servers that got them."""
        while hashes := [h for h, at in staged.uploaded.items() if at != self._transfer.moves()]:
            if not all(await transfer_each(partial(self._confirm, staged), hashes)):
                return False
        return True

    async def _confirm(self, staged: StagedAttempt, hash: str) -> bool:
        transfer, delays = self._transfer, retry_delays()
        while True:
            staged.uploaded[hash] = transfer.moves()
            try:
                if await transfer.is_stored(hash):
                    return True
                staged.blobs.add(hash)
                await transfer.fetch(hash)  # Only a follower may still have it.
                return await self._upload(staged, hash)
            except NotFound:
                return False
            except GrampusError as error:
                self._set_waiting(staged.n, f"its output can't be uploaded yet: {error}")
                await asyncio.sleep(next(delays))

    async def _upload_result(
        self, staged: StagedAttempt, ended: Ended, read: ResultRead
    ) -> ResultRead:
        while (value := read.output or read.partial) is not None and value.blob is not None:
            staged.output_blob = value.blob
            staged.is_split = bool(read.columns)
            if await self._upload_all(staged, (*unpack_hashes(read.columns), value.blob)):
                break
            # The output file from which the blob was made may still exist.
            read = await self._read_patiently(staged, ended)
        return read

    async def _renew_columns(
        self, staged: StagedAttempt, ended: Ended, read: ResultRead
    ) -> ResultRead:
        """The servers may have had a column only for a deleted run, and have removed it since."""
        again = await self._upload_result(staged, ended, read)
        if again.broken:
            return read.as_failure(again.error, again.exception)
        return replace(read, output=again.output, columns=again.columns)

    def _repeated_draws(self, staged: StagedAttempt, stream: StreamReader) -> list[str]:
        """Two tasks that draw from the same state get the same numbers."""
        if len(self._drawn) > _MAX_DRAWN:
            del self._drawn[next(iter(self._drawn))]
        return [
            DIFFERS + text
            for state, text in stream.drawn.items()
            if (own := staged.invocation)
            and self._drawn.setdefault((own.run, state), own.task) != own.task
        ]

    async def _read_all(self, staged: StagedAttempt, ended: Ended) -> ResultRead:
        read = await self._upload_result(staged, ended, await self._read_patiently(staged, ended))
        stream, warnings = StreamReader(), _cut_streams(staged, ended)
        warnings += sorted(staged.team_warnings)
        if staged.unreached and (ended.cause, ended.exit) != ("exit", 0):
            warnings.append(staged.unreached)
        if staged.metrics:
            summary = await asyncio.to_thread(self._tracking.summary, staged.stem, stream)
            warnings += [*find_omissions(stream, summary), *stream.warnings]
            read = replace(read, summary=summary if summary.metrics or summary.params else None)
            read = replace(read, read_tick=stream.read_tick, read_params=stream.read_params)
        losses, record = [*staged.losses, *stream.losses], staged.folder_record
        losses += self._repeated_draws(staged, stream) if ended.exit == 0 else ()
        if staged.masks is not None:
            warnings = [staged.masks.mask_text(text) for text in warnings]
            losses = [staged.masks.mask_text(text) for text in losses]
        has_succeeded = ended.cause == "exit" and ended.exit == 0 and not read.broken
        if losses and has_succeeded:
            read = read.as_failure(losses.pop(0), (OUTPUT_NOT_KEPT,))
        warnings += losses
        read = replace(read, warnings=(*read.warnings, *warnings))
        upload, committer, unsaved = partial(self._upload, staged), None, []
        if staged.datasets and has_succeeded and not read.broken:
            from grampus.worker.staging.datasets.committing import DatasetCommitter

            assert self._datasets is not None
            committer = DatasetCommitter(
                self._datasets, self._transfer, staged, upload, self._set_waiting
            )
            if record is not None and not record.is_job:
                unsaved = await committer.find_unsaved()
        if staged.keeps_files or staged.has_written or unsaved:
            keeper = FileKeeper(
                self._tracking, staged, ended, self._set_waiting, self._transfer.disk, unsaved
            )
            read = await keeper.keep(
                read, stream.returned_paths, self._transfer.blobs, upload, stream.stored_paths
            )
        if committer is not None and not read.broken:
            read = await committer.finish(read, ended)
        return read

    async def _upload_all(self, staged: StagedAttempt, hashes: Collection[str]) -> bool:
        """Only blobs that the servers lack are sent."""
        staged.blobs.update(hashes)
        return all(
            await transfer_each(partial(self._upload, staged, is_column=staged.is_split), hashes)
        )

    async def _upload(self, staged: StagedAttempt, hash: str, is_column: bool = False) -> bool:
        """Uploads a blob, however long that takes. Returns False if it is gone from this worker."""
        try:
            return await self._keep_uploading(staged, hash, is_column)
        finally:
            self._stuck.pop((staged.n, hash), None)

    def trouble(self) -> str:
        """Returns a text if uploads have failed for a while, although the leader is connected."""
        for since, error in self._stuck.values():
            if asyncio.get_running_loop().time() - since >= STUCK_UPLOAD_S:
                return (
                    "its uploads don't get through, although small messages do. Check its link for"
                    f" a wrong MTU or a firewall: {error}"
                )
        return ""

    def _note_stuck(self, key: tuple[int, str], error: GrampusError) -> None:
        since, _ = self._stuck.pop(key, (asyncio.get_running_loop().time(), ""))
        is_of_servers = isinstance(error, BucketUnavailable | NoQuorum | StillCopying)
        if isinstance(error, ServerUnreachable) and not is_of_servers and self._transfer.leader():
            self._stuck[key] = since, str(error)

    async def _keep_uploading(self, staged: StagedAttempt, hash: str, is_column: bool) -> bool:
        delays = retry_delays()
        failing_since: float | None = None
        staged.blobs.add(hash)
        while True:
            try:
                moves = self._transfer.moves()
                await self._transfer.upload(hash, is_column)
                staged.uploaded[hash] = moves
                return True
            except GrampusError as error:
                self._set_waiting(staged.n, f"its output can't be uploaded yet: {error}")
                self._note_stuck((staged.n, hash), error)
                if not isinstance(error, StillCopying):
                    now = asyncio.get_running_loop().time()
                    failing_since = now if failing_since is None else failing_since
                    failing_ms = int(1000 * (now - failing_since))
                    self._on_upload_failed(UploadFailed(staged.n, str(error), failing_ms))
                await asyncio.sleep(next(delays))
            if self._transfer.blobs.size(hash) < 0:
                return False

    def collect_metrics(self, staged: StagedAttempt) -> int:
        """Moves the metrics of an attempt that is over to its logs. Returns their size in bytes."""
        if staged.metrics is None:
            staged.metrics = self._tracking.metrics.collect(staged.stem, staged.has_secrets)
            if not staged.metrics and staged.invocation is None:
                # The process that has launched it may have got as far as this.
                staged.metrics = self._tracking.metrics.collected_size(staged.stem)
            if staged.metrics:
                staged.is_clean = False
        return staged.metrics

    async def _read_patiently(self, staged: StagedAttempt, ended: Ended) -> ResultRead:
        loop = asyncio.get_running_loop()
        until, is_logged = loop.time() + ROOM_TIMEOUT_S, False
        for wait in retry_delays():
            if loop.time() >= until:
                break
            try:
                return await asyncio.to_thread(self._read, staged, ended, may_repeat=True)
            except OSError as error:
                self._set_waiting(staged.n, f"its result can't be stored yet: {error.strerror}")
                if not is_logged:
                    log.warning("the result of %s cannot be stored yet: %s", staged.stem, error)
                    is_logged = True
                await self._transfer.disk.make_room_after(error)
            await asyncio.sleep(wait)
        return await asyncio.to_thread(self._read, staged, ended, may_repeat=False)

    def release(self, staged: StagedAttempt) -> None:
        """Forgets the secrets of an attempt, and deletes the second copy of its result."""
        with suppress(OSError):
            self._results.remove_columns(staged.linked_columns)
        if staged.is_split:
            with suppress(OSError):
                # Freeing a large file takes long, and happens when it is closed.
                fd = self._results.detach_file(_output_stem(staged))
                asyncio.get_running_loop().run_in_executor(None, os.close, fd)
        elif staged.output_blob is not None:
            with suppress(OSError):
                self._results.remove_file(_output_stem(staged), staged.output_blob)
        self.collect_metrics(staged)  # Its end may never have been reported.
        if staged.has_secrets:
            self._masked.release(staged.stem, staged.masks, is_clean=staged.is_clean)


def _whole_blobs(read: ResultRead) -> set[str | None]:
    """Leaves out columns, and the parts of datasets, which servers keep for their writer."""
    value = read.output or read.partial
    whole = (value.blob if value else None, read.files.blob if read.files else None)
    return {*whole, *unpack_hashes(read.parts)}


def _output_stem(staged: StagedAttempt) -> str:
    return raw_stem(staged.stem) if staged.has_secrets else staged.stem


def _cut_streams(staged: StagedAttempt, ended: Ended) -> list[str]:
    """Returns a warning for each stream of a task that has outgrown its cap."""
    sizes = {"stdout": ended.stdout, "stderr": ended.stderr, "metrics": staged.metrics or 0}
    return [
        f"wrote more than {DEFAULT_CAP >> 20} MiB to {name}, so the middle was dropped"
        for name, size in sizes.items()
        if size > DEFAULT_CAP and not staged.port
    ]
