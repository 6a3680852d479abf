"""Masks the output files of an attempt with secrets, and reads its result.

Both happen after the end of the attempt and before its report exists, because reports are written
to the journal. A failed attempt is reported with masked texts. The result of a successful one is
never changed: if it contains the value of a secret, the attempt has failed.
"""

from __future__ import annotations

import asyncio
import json
import logging
import threading
from collections.abc import Iterable, Mapping
from functools import lru_cache
from itertools import chain
from pathlib import Path
from weakref import WeakKeyDictionary

from msgspec.structs import replace

from grampus.domain.run import SECRET_IN_RESULT, Value
from grampus.tasks.masking.colours import ESCAPE
from grampus.tasks.masking.credentials import mask_credentials_in_text
from grampus.tasks.masking.masks import Masks
from grampus.tasks.results.output import ERROR_LIMIT, NOTEBOOK_HEADER, SHELL_LIMIT, MalformedOutput
from grampus.worker.core.inputs import ResultRead
from grampus.worker.output.logs import AttemptLogs
from grampus.worker.output.results import Results
from grampus.worker.output.secret_masking.finished_files import (
    has_raw,
    mask_file,
    pieces_of,
    raw_stem,
    remove_raw,
    remove_unknown,
)
from grampus.worker.output.split_results import ResultSplitter
from grampus.worker.process.warden_messages import CleanOutput, Ended

#: Output of at most this size is masked on the event loop, because a thread would take longer.
MAX_INLINE_MASK_BYTES = 64 * 1024
#: The same for the length of all values together.
MAX_INLINE_SECRET_BYTES = 1024
_MAX_SEARCHED_COLUMNS = 4096
log = logging.getLogger("grampus.worker")

_ADVICE = "return something else"
_VALUES_LOST = "its output was removed, because this worker does not know its secrets any more"


class MaskedResults:
    """Holds the masks of a worker's attempts. Use it on the event loop; only `read` may be called
    in a thread."""

    def __init__(self, attempts: Path, logs: AttemptLogs, results: Results) -> None:
        self._attempts = str(attempts)
        self._logs = logs
        self._results = results
        #: By stem: two threads must not mask the same files. Each attempt has its own lock, so that
        #: the event loop waits for none.
        self._locks: dict[str, threading.Lock] = {}
        #: The columns that contain none of these secrets. Equal secrets have the same masks.
        self._searched = WeakKeyDictionary[Masks, set[str]]()

    def add(self, stem: str, values: Mapping[str, str] | None) -> Masks | None:
        """Masks the output of an attempt from now on, and returns the masks. `values` is None while
        they are not known; until then its output cannot be read."""
        masks = None if values is None else _make_masks(tuple(sorted(values.items())))
        self._logs.add_masks(stem, masks)
        self._locks.setdefault(stem, threading.Lock())
        return masks

    def mask_reason(self, reason: str) -> str:
        """Masks Grampus's credentials and the password of the worker's proxy in the reason of any
        attempt's failure."""
        masks, reason = self._logs.proxy_masks, mask_credentials_in_text(reason)
        return masks.mask_text(reason, cut_after=len(reason) >= ERROR_LIMIT) if masks else reason

    def remove_unknown(self) -> None:
        """Removes the files that cannot be masked any more, because their attempts are unknown here
        and so are the values. Call it when a warden has become ready: then all attempts that are
        not over are known."""
        remove_unknown(self._attempts, self._logs.masked_stems())

    def is_small(self, ended: Ended, masks: Masks | None) -> bool:
        """Returns True if `read` may be called on the event loop."""
        if masks is not None and masks.size > MAX_INLINE_SECRET_BYTES:
            return False
        is_small = ended.stdout + ended.stderr <= MAX_INLINE_MASK_BYTES
        return is_small and (ended.small is not None or not ended.output)

    def read(
        self,
        stem: str,
        ended: Ended,
        shell: bool,
        masks: Masks | None,
        *,
        may_repeat: bool = False,
        splitter: ResultSplitter | None = None,
    ) -> ResultRead:
        """Masks the finished files, and returns the result or why the attempt failed. `may_repeat`
        as for `Results.read`."""
        if masks is None:
            remove_raw(self._attempts, stem)
            return ResultRead(ended.n, None, _VALUES_LOST, broken=True)
        self._mask_files(stem, masks, "out", "err", "metrics")
        if ended.cause != "exit":
            return ResultRead(ended.n)
        if ended.exit == 0:
            leak = self._find_leak(stem, ended, shell, masks, splitter) if ended.output else ""
            if leak:
                return ResultRead(ended.n, None, leak, (SECRET_IN_RESULT,), broken=True)
            read = self._results.read(
                raw_stem(stem), ended, shell, may_repeat=may_repeat, splitter=splitter
            )
            if splitter is not None and splitter.columns:
                self._note_searched(masks, splitter.columns)
            # Masking a draft would spoil it, and its errors quote no output.
            if not read.broken or (splitter is not None and splitter.is_draft):
                return read
        # The reason of the failure quotes the output, maybe only a part of a value.
        if ended.small is not None:
            ended = replace(ended, small=masks.for_data().mask(ended.small))
        elif ended.output:
            self._mask_files(stem, masks, "output")
        read = self._results.read(stem, ended, shell, may_repeat=may_repeat)
        return replace(
            read,
            error=masks.mask_text(read.error, cut_after=len(read.error) >= ERROR_LIMIT),
            exception=tuple(map(masks.for_data().mask_text, read.exception)),
        )

    def read_partial(self, stem: str, ended: Ended, masks: Masks | None) -> Value | None:
        """Returns a partial output without the fields that contain a secret. Call it after
        `read`."""
        if masks is None:
            return None
        if ended.small is None:
            self._mask_files(stem, masks, "output")
        return self._results.read_partial(stem, ended, lambda field: not masks.find_secret([field]))

    def release(self, stem: str, masks: Masks | None, *, is_clean: bool) -> None:
        """Forgets the masks of an attempt that is over. If its files were not masked, because the
        ledger has ended it or its warden died, that is done in a thread. `is_clean`: the shim has
        reported that it left no such file."""
        if not is_clean and has_raw(self._attempts, stem):
            loop = asyncio.get_running_loop()
            loop.run_in_executor(None, self._finish, stem, masks)
        else:
            self._forget(stem)

    def _finish(self, stem: str, masks: Masks | None) -> None:
        if masks is not None:
            self._mask_files(stem, masks, "out", "err", "metrics")
        remove_raw(self._attempts, stem)
        self._forget(stem)

    def _forget(self, stem: str) -> None:
        self._logs.remove_masks(stem)
        self._locks.pop(stem, None)

    def _mask_files(self, stem: str, masks: Masks, *suffixes: str) -> None:
        """Gives the files their final names. A file that cannot be masked is removed."""
        with self._locks[stem]:
            for suffix in suffixes:
                used = masks if suffix in ("out", "err") else masks.for_data()
                try:
                    mask_file(self._attempts, stem, suffix, used, self._logs.cap)
                except OSError as error:
                    log.warning("%s: its output is removed: it cannot be masked: %s", stem, error)
                    remove_raw(self._attempts, stem, suffix)

    def _note_searched(self, masks: Masks, columns: Iterable[str]) -> None:
        searched = self._searched.setdefault(masks, set())
        if len(searched) > _MAX_SEARCHED_COLUMNS:
            searched.clear()
        searched.update(columns)

    def _find_leak(
        self, stem: str, ended: Ended, shell: bool, masks: Masks, splitter: ResultSplitter | None
    ) -> str:
        """Returns an error text that names the secret in a result; "" if it contains none."""
        path = f"{self._attempts}/{raw_stem(stem)}.output"
        try:
            pieces = list[bytes]() if ended.small is None else [ended.small]
            if splitter is not None:
                stretches = splitter.unsearched(self._searched.get(masks, set()), masks.plain_reach)
                found = next(filter(None, map(masks.find_secret, stretches)), None)
            else:
                found = masks.find_secret(pieces or pieces_of(path))
            if found is None and shell:
                found = masks.find_secret([_without_escapes(pieces or pieces_of(path))])
            if found is None:
                return ""
            is_notebook = next(iter(pieces or pieces_of(path))).startswith(NOTEBOOK_HEADER)
        except MalformedOutput as error:
            return str(error)
        except OSError:
            return ""  # Reading the result fails for the same reason.
        what, advice = ("notebook", "do not print it") if is_notebook else ("result", _ADVICE)
        return (
            f"its {what} contains the value of {found}, and {what}s are stored and shown: {advice}"
        )


def clean_output(stem: str, masks: Masks | None) -> CleanOutput | None:
    """Returns what the shim needs to recognise output without a value. Returns None for long
    values, whose forms must not be computed on the event loop."""
    if masks is None or masks.size > MAX_INLINE_SECRET_BYTES:
        return None
    return CleanOutput(stem, (*masks.forms, ESCAPE))


def _without_escapes(pieces: Iterable[bytes]) -> bytes:
    """Returns the JSON object of a shell task with the escapes that Python writes, because readers
    of the result get the decoded texts. Returns b"" if there is no such object or no escape."""
    data = b""
    for piece in pieces:
        data += piece
        if len(data) > SHELL_LIMIT:
            return b""
    if b"\\" not in data:
        return b""
    try:
        # Objects become lists of keys and values, because a key may be there twice.
        value = json.loads(
            data.decode().strip(), parse_int=str, object_pairs_hook=lambda pairs: [*chain(*pairs)]
        )
        return json.dumps(value).encode()
    except (ValueError, RecursionError):
        return b""


@lru_cache(maxsize=64)
def _make_masks(values: tuple[tuple[str, str], ...]) -> Masks:
    """Returns the masks for these values. Most attempts of a task get the same ones."""
    return Masks(dict(values))
