"""Calls the model for the waiting requests, one batch at a time.

A model computes on a thread, so that the event loop answers health checks meanwhile, and a slow
model does not look like a dead one. Models that need less than `MAX_INLINE_S` and do not run code
of users compute on the event loop.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Mapping
from concurrent.futures import Executor
from functools import partial

import numpy as np
from msgspec import Struct

from grampus.serving.batch_check import CHECKED_BATCHES, BatchCheck
from grampus.serving.blame import blame
from grampus.serving.output_check import describe_numbers
from grampus.serving.pieces import compute_in_pieces, is_same_in_a_pair
from grampus.serving.refusal import Refusal
from grampus.serving.tensors import as_output
from grampus.serving.waiting import MAX_WAITING, Query, Result, WaitingQueries
from grampus.tasks.failure import one_line
from grampus.tasks.models.tensors import Array
from grampus.tasks.tracebacks.user_traceback import traceback_without_text, user_traceback

log = logging.getLogger("grampus.serving")

#: Limit in s for computations on the event loop. Using a thread costs about 0.1 ms.
MAX_INLINE_S = 0.0005
#: Number of consecutive computations longer than `MAX_INLINE_S` after which the next one runs on
#: the thread. A single computation can be slow because other processes use the machine.
_MAX_SLOW = 3
#: If the last batch was a single request, and ended longer ago than this time in s, the next
#: request is also expected to be single. Then it is computed immediately, and not in the next
#: iteration of the event loop.
_BURST_S = 0.0001
#: Number of failures of the model that are logged with their traceback in one minute.
_SHOWN_FAILURES = 5
#: A computation counts as hanging if it takes longer than this time in s, and no client waits for
#: its result any more. While one waits, a computation may take any time.
MAX_UNWANTED_S = 60.0
#: A replica asks for up to this much work at once, in s, so that a quick model doesn't idle while
#: the next request is on its way. Code of users also has a limit in batches, because its next
#: requests may be slow.
_AHEAD_S, _MAX_BATCHES = 0.01, 8
Predict = Callable[[dict[str, Array]], Mapping[str, Array]]


class Computed(Struct, frozen=True):
    result: Result | bytes | Exception
    seconds: float


class Counts:
    """Counts of requests and batches since the start of the process."""

    __slots__ = ("batches", "failed", "late", "requests", "seconds")

    def __init__(self) -> None:
        self.requests = self.batches = self.failed = self.late = 0
        #: Total time of the model's computations, in s.
        self.seconds = 0.0


class Computation:
    def __init__(
        self,
        predict: Predict,
        example: dict[str, Array],
        most: int,
        executor: Executor,
        *,
        may_block: bool = False,
        is_library: bool = False,
        checks_batches: bool = False,
    ) -> None:
        """`example` has inputs with one row, or is empty. `most` is the maximum number of requests
        in a batch. `executor` has one thread. `may_block` allows `predict` to run on the event loop
        if it has taken less than `MAX_INLINE_S` so far. `is_library`: see `blame`.
        `checks_batches`: see `BatchCheck`."""
        self._is_library = is_library
        self._batch_check = BatchCheck(self._call) if checks_batches else None
        self._predict = predict
        self._example = example
        self._executor = executor
        self._may_block = may_block
        self._loop = asyncio.get_running_loop()
        self.waiting = WaitingQueries(most)
        self.counts = Counts()
        #: True while a batch is computed, or about to be.
        self.is_busy = False
        #: Whether the model has returned a result, be it for its example.
        self.has_predicted = False
        #: Largest number of rows of a batch that has taken less than `MAX_INLINE_S`.
        self._quick_rows = 0
        self._slow = 0
        #: Whether the last batch was one request, and when it ended. The clock of the event loop
        #: may count whole ms, which is too coarse here.
        self._was_alone, self._finished = True, 0.0
        #: The batch that the thread computes, and since when, in s of the event loop.
        self._computing: list[Query] = []
        self._began = 0.0
        self._shown_since, self._shown = 0.0, 0
        #: How many requests gateways should send at once. The others wait there, so that they can
        #: go to whichever replica is free first.
        self.concurrency = 1
        #: Whether the last request could share a batch, and the recent time of a batch in s. The
        #: example doesn't count, because it may be much quicker than real requests.
        self._shares_batches = False
        self._last_rows = 1
        #: Whether a request with more than `waiting.most_rows` may be computed in pieces.
        self.may_split = True
        self._pairs_left = 0 if is_library else CHECKED_BATCHES
        self._recent_seconds = _AHEAD_S
        #: While the results of a batch are handed out: the header lines that hold for all, if any.
        self.batch_marks = b""

    def warm_up(self, times: int = 3) -> None:
        """Computes the example, so that everything is loaded before the first request. Exceptions
        of the model are passed on."""
        for _ in range(times if self._example else 0):
            start = time.perf_counter()
            self._call({name: each.copy() for name, each in self._example.items()})
            self._quick_rows = int(time.perf_counter() - start < MAX_INLINE_S)

    def stop_batching(self, reason: str) -> None:
        """From now on, the model gets each request alone and whole."""
        log.info("requests are computed one by one: %s", reason)
        self.waiting.most, self.may_split = 1, False

    @property
    def is_hanging(self) -> bool:
        """True if requests should be sent to other replicas. See `MAX_UNWANTED_S`."""
        batch, now = self._computing, self._loop.time()
        is_long = bool(batch) and now - self._began > MAX_UNWANTED_S
        return is_long and all(query.is_late(now) for query in batch)

    def _update_concurrency(self) -> None:
        batch = self.waiting.most if self._shares_batches else 1
        if self.waiting.most_rows:
            batch = max(min(batch, self.waiting.most_rows // self._last_rows), 1)
        # A power of two changes rarely, and gateways parse a head only when it has changed.
        batches = 1 << max(int(_AHEAD_S / (self._recent_seconds or 1)).bit_length() - 1, 0)
        if not self._may_block:
            batches = min(batches, _MAX_BATCHES)
        self.concurrency = min(batch * batches, MAX_WAITING)

    def submit(self, query: Query) -> None:
        """Computes the request as soon as possible. Raises Refusal if too many requests wait."""
        if self.waiting.most_rows:
            self._check_rows(query)
        if self._shares_batches is query.is_alone:
            self._shares_batches = not query.is_alone
            self._update_concurrency()
        if self.is_busy:
            self.waiting.add(query)
            return
        self.is_busy = True
        if (
            self._was_alone
            and time.monotonic() - self._finished > _BURST_S
            and (query.due is None or query.due > self._loop.time())
        ):
            self._begin([query], query.rows)
        else:
            # Requests that arrive in the same iteration of the event loop join this batch.
            self.waiting.add(query)
            self._loop.call_soon(self._next)

    def _check_rows(self, query: Query) -> None:
        most = self.waiting.most_rows
        rows = max((len(each) for each in query.inputs.values() if each.ndim), default=0)
        if rows > most and (query.is_alone or not self.may_split):
            raise self._refuse_rows()
        self._last_rows = max(rows, 1)
        self._update_concurrency()

    def _refuse_rows(self) -> Refusal:
        return Refusal(
            413,
            f"the model gets at most {self.waiting.most_rows} rows at once, and computing this"
            " request in pieces could change its answer: send fewer rows, or raise `rows` in the"
            " service's `batch`",
        )

    def _next(self) -> None:
        batch, late = self.waiting.take(self._loop.time())
        for query in late:
            self.counts.late += 1
            query.on_result(Refusal(504, "the client's deadline has passed; it was not computed"))
        if batch:
            self._begin(batch, sum(query.rows for query in batch))
        else:
            self.is_busy = False

    def _begin(self, batch: list[Query], rows: int) -> None:
        """Computes a batch on the event loop if that is expected to be fast, else on the thread."""
        if self._may_block and 0 < rows <= self._quick_rows:
            computed = self._compute(batch, rows)
            self._slow = self._slow + 1 if computed.seconds > MAX_INLINE_S else 0
            if self._slow == _MAX_SLOW:
                self._quick_rows, self._slow = rows // 2, 0
            self._finish(batch, computed)
        else:
            self._computing, self._began = batch, self._loop.time()
            work = self._loop.run_in_executor(self._executor, self._compute, batch, rows)
            work.add_done_callback(partial(self._on_computed, batch, rows))

    def _on_computed(self, batch: list[Query], rows: int, work: asyncio.Future[Computed]) -> None:
        self._computing = []
        computed = work.result()
        if computed.seconds < MAX_INLINE_S:
            self._quick_rows = max(self._quick_rows, rows)
        self._finish(batch, computed)

    def _compute(self, batch: list[Query], rows: int) -> Computed:
        start = time.perf_counter()
        result: Result | bytes | Exception
        try:
            if batch[0].compute is not None:
                result = batch[0].compute()
            elif not rows and batch[0].kind is not None and self._example:
                result = self._call_without_rows()
            elif 0 < self.waiting.most_rows < rows:
                result = self._call_in_pieces(batch[0].inputs)
            elif len(batch) == 1:
                result = self._call(batch[0].inputs)
            else:
                inputs = {
                    name: np.concatenate([query.inputs[name] for query in batch])
                    for name in batch[0].inputs
                }
                result = self._call(inputs)
                if any(not each.ndim or len(each) != rows for each in result.values()):
                    # The result cannot be divided among the requests, so there are no more batches.
                    self.waiting.most = 1
                    result = ValueError("the results have another number of rows than the inputs")
                elif self._batch_check is not None and not self._batch_check.passes(batch, result):
                    self.stop_batching("batching changed a prediction")
                    result = ValueError("the rows influence each other")
        except Exception as error:
            result = blame(error, batch[0].inputs, self._is_library) if len(batch) == 1 else error
        except BaseException as error:
            # For example a panic in a library written in Rust, or `sys.exit` in code of users.
            # Without a result, all later requests would wait forever.
            result = RuntimeError(one_line(error))
            result.__cause__ = error
        return Computed(result, time.perf_counter() - start)

    def _call(self, inputs: dict[str, Array]) -> Result:
        outputs = self._predict(inputs)
        self.has_predicted = True
        return {name: as_output(value) for name, value in outputs.items()}

    def _call_in_pieces(self, inputs: dict[str, Array]) -> Result:
        if self.may_split:  # That can have changed while the request waited.
            most = self.waiting.most_rows
            result = compute_in_pieces(self._call, inputs, most, is_row_wise=self._is_library)
            if result is not None and (most > 1 or self._passes_in_a_pair(inputs, result)):
                return result
            self.stop_batching("splitting a request changed a prediction")
        raise self._refuse_rows()

    def _passes_in_a_pair(self, inputs: dict[str, Array], result: Result) -> bool:
        """Single rows can't be divided in another way, so this check exceeds `rows: 1`."""
        if not self._pairs_left:
            return True
        verdict = is_same_in_a_pair(self._call, inputs, result)
        self._pairs_left = 0 if verdict is None else self._pairs_left - 1
        return verdict is not False

    def _call_without_rows(self) -> Result:
        """Returns a result without rows. It is made from the result for the example, which has the
        same types, because many models refuse inputs without rows."""
        found = self._call({name: each.copy() for name, each in self._example.items()})
        return {name: value[:0] for name, value in found.items()}

    def _finish(self, batch: list[Query], computed: Computed) -> None:
        counts, result = self.counts, computed.result
        counts.batches += 1
        counts.seconds += computed.seconds
        # It rises at once, and falls gradually.
        self._recent_seconds = max(computed.seconds, 0.8 * self._recent_seconds)
        if not counts.batches % 16 or self._recent_seconds > MAX_INLINE_S:
            self._update_concurrency()
        if len(batch) == 1:
            counts.requests += 1
            if isinstance(result, Exception) and not isinstance(result, Refusal):
                counts.failed += 1
                self._log(result, batch[0].is_private)
            batch[0].on_result(result)
        elif isinstance(result, Exception):
            # Each request is computed alone, so that one bad request does not make the others fail.
            self.waiting.put_back(batch)
        else:
            assert not isinstance(result, bytes)
            counts.requests += len(batch)
            at, self.batch_marks = 0, describe_numbers(result)
            for query in batch:
                end = at + query.rows
                query.on_result({name: each[at:end] for name, each in result.items()})
                at = end
            self.batch_marks = b""
        if self.waiting:
            self._loop.call_soon(self._next)
        else:
            self.is_busy = False
            self._was_alone, self._finished = len(batch) == 1, time.monotonic()

    def _log(self, error: Exception, is_private: bool) -> None:
        now = self._loop.time()
        if now - self._shown_since > 60:
            self._shown_since, self._shown = now, 0
        self._shown += 1
        if self._shown <= _SHOWN_FAILURES:
            describe = traceback_without_text if is_private else user_traceback
            log.error("the model has failed:\n%s", describe(error))
        elif self._shown == _SHOWN_FAILURES + 1:
            log.error("the model keeps failing; no more tracebacks for a minute")
