"""Does the work that tasks need from the leader: it evaluates their conditions and lists, and
drives tasks with `map`.

The ledger has a row for each piece of work. This service evaluates the expressions and proposes the
results. If two leaders propose a result, the ledger accepts only one of them.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from functools import partial

import msgspec
from msgspec import Struct, structs

from grampus.clock import Clock
from grampus.consensus.interfaces import Stopped
from grampus.domain.datasets.options import partition_templates
from grampus.domain.flow.conditions import MAX_INPUT_BYTES, Condition, Scope, evaluate_at_once
from grampus.domain.flow.elements import MAX_LIST_BYTES, MAX_STARTS
from grampus.domain.flow.outline import located
from grampus.domain.flow.rules import runs_on_worker
from grampus.domain.large_params import MARK
from grampus.domain.run import Value
from grampus.domain.scalars.database_values import (
    MAX_GROWTH,
    has_marks,
    marks_to_tags,
    size_without_marks,
)
from grampus.domain.schedules.event_schedule import MAX_EVENT_BYTES
from grampus.domain.templates.template import is_template
from grampus.domain.values.references import Reference
from grampus.domain.workflow import Approve, Python, StartWorkflow
from grampus.errors import GrampusError
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.commands import Command, Refusal
from grampus.ledger.runs.events import TaskWork
from grampus.ledger.runs.flow_commands import MAX_DECISIONS, DecideTasks, Decision
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.ledger.runs.queries.work.dated_reads import add_writers
from grampus.ledger.runs.queries.work.open_work import OpenWork, open_work, read_work
from grampus.scheduler.expressions.evaluator import EvaluationFailed, Evaluator, ExpressionFailed
from grampus.scheduler.expressions.process import ConditionQuestion, ListQuestion, TextQuestion
from grampus.scheduler.proposing import check_epoch
from grampus.scheduler.starts.tick_calendar import has_time_zone
from grampus.scheduler.wake_signal import WakeSignal
from grampus.scheduler.work.background_work import (
    READING,
    WAITING,
    BackgroundWork,
    MustWait,
    StillUnderWay,
    WorkKey,
)
from grampus.scheduler.work.batch_work import collect_batches
from grampus.scheduler.work.map_work import ItemTooLarge, add_items, do_map_work
from grampus.scheduler.work.outputs import Blobs, OutputLost, TaskOutputs
from grampus.scheduler.work.start_work import (
    advice_on_json,
    decide_start,
    in_commands,
    prepare_start,
    with_sub_run_windows,
)
from grampus.tasks.failure import TaskFailure
from grampus.tasks.values.encoding import MAX_OUTLINED_BYTES, readable_part, required_outline

log = logging.getLogger("grampus.master")

#: Maximum number of pieces of work that are read on the event loop. More are read on a thread.
MAX_READ_AT_ONCE = 4
#: Pause before a piece of work that could not be done is tried again, in seconds.
RETRY_S = 1.0
#: Time in ms after which the decisions so far are proposed, because the next expression may take
#: seconds.
TURN_MS = 200
#: After this many seconds without a decision, the process that evaluates expressions ends.
IDLE_S = 60.0


class _Items(Struct):
    """An `ItemList` whose elements stay JSON."""

    items: list[msgspec.Raw] | None
    reason: str = ""
    pickled: bool = False
    params: list[msgspec.Raw] = []


class InputFailed(Exception):
    """An expression uses a value that a server cannot read."""


class WorkDriver:
    """Implements `LeaderService`. Its methods are called on the event loop."""

    def __init__(
        self,
        proposer: Proposer,
        reads: RunReaders,
        clock: Clock,
        queries: RunQueries,
        blobs: Callable[[], Blobs],
        propose: Callable[..., Awaitable[list[object]]],
        delays: dict[WorkKey, str] | None = None,
    ) -> None:
        """`queries` are for the event loop. `blobs` returns the blobs of the cluster. `propose` is
        `Leadership.propose_reports`: it also starts the tasks that decisions make ready.
        `delays` gets the reasons for which pieces of work could not be done yet."""
        self._proposer = proposer
        self._reads = reads
        self._queries = queries
        self._clock = clock
        self._outputs = TaskOutputs(blobs, clock)
        self._propose = propose
        self._evaluator = Evaluator()
        #: For `refuse_reads`.
        self._read_refusals: dict[bytes, str] = {}
        self._background = BackgroundWork(self._on_ready)
        #: Pieces of work to do now.
        self._open: dict[WorkKey, None] = {}
        #: Pieces of work that could not be done, and the time in ms since boot from which on they
        #: are tried again.
        self._later: dict[WorkKey, int] = {}
        #: Why pieces of work could not be done.
        self._delays = {} if delays is None else delays
        #: Workflows whose last piece of work took more than TURN_MS. Their work is done after that
        #: of other workflows.
        self._slow: set[str] = set()
        #: True if the ledger may have work for which this driver has received no event.
        self._may_have_more = True
        self._wake = WakeSignal()

    def on_commit(self, index: int, events: Sequence[object]) -> None:
        for event in events:
            if isinstance(event, TaskWork) and event.work != "wait":  # See `wait_driver`.
                self._open[event.run, event.index, event.revision] = None
                self._wake.set()

    def _on_ready(self, key: WorkKey) -> None:
        """Continues a piece of work whose slow part has ended."""
        self._later.pop(key, None)
        self._open[key] = None
        self._wake.set()

    def stop(self) -> None:
        self._wake.stop()

    async def run(self, epoch: int) -> None:
        """Runs until it is cancelled or stopped. Raises LeadershipLost."""
        try:
            async with self._background:
                while not self._wake.stopped:
                    self._wake.clear()
                    self._try_again()
                    if not self._open and (self._may_have_more or self._later):
                        await self._find_open()
                    keys = list(self._open)[:MAX_DECISIONS]
                    for key in keys:
                        del self._open[key]
                    if not keys:
                        await self._sleep()
                    elif not await self._decide(epoch, keys):
                        self._may_have_more = True
                        await asyncio.sleep(RETRY_S)
        finally:
            self._delays.clear()
            await self._evaluator.stop()

    def _try_again(self) -> None:
        """Adds the work that could not be done before and is due, even if other work waits."""
        now = self._clock.ticks()
        for key in [key for key, at in self._later.items() if at <= now]:
            del self._later[key]
            self._open[key] = None

    async def _find_open(self) -> None:
        """Adds the work that an earlier leader has left."""
        limit = MAX_DECISIONS + len(self._later)
        found = await self._reads.query_with_retries(open_work, limit)
        fresh = [key for key in found if key not in self._later]
        self._may_have_more = bool(fresh)
        if not found:
            self._delays.clear()
        self._open = {**dict.fromkeys(fresh[:MAX_DECISIONS]), **self._open}

    async def _sleep(self) -> None:
        if not await self._wake.wait_at_most(RETRY_S if self._later else IDLE_S):
            self._may_have_more = True
            if not self._later:
                await self._evaluator.stop()

    async def _decide(self, epoch: int, keys: Sequence[WorkKey]) -> bool:
        """Does these pieces of work, and proposes the results. A piece that cannot be done now does
        not delay the others. Returns False if the ledger has not accepted a result."""
        decisions, commands, done = list[Decision](), list[Command](), True
        found = sorted(await self._read(keys), key=lambda work: work.workflow in self._slow)
        self._background.drop(set(keys) - {(w.run, w.index, w.opened) for w in found})
        begin = end = self._clock.ticks()
        for position, work in enumerate(found):
            if end - begin > TURN_MS:
                rest = found[position:]
                self._open.update(dict.fromkeys((w.run, w.index, w.opened) for w in rest))
                break
            key = (work.run, work.index, work.opened)
            try:
                if work.kind == "decide":
                    decisions.append(await self._decision(epoch, work))
                    self._background.drop({key})
                elif work.kind == "collect" and work.task.batch is not None:
                    commands += await self._batch_commands(epoch, work)
                elif command := await self._map_command(epoch, work):
                    commands.append(command)
                self._delays.pop(key, None)
            except Stopped:
                raise
            except MustWait as wait:
                commands.append(wait.command)
                self._delays.pop(key, None)
                self._background.drop({key})
            except StillUnderWay as error:
                self._delays.setdefault(key, str(error))
                self._try_later(key)
            except (GrampusError, OSError) as error:
                if self._delays.get(key, READING) in (READING, WAITING):
                    log.warning("%s of run %s goes on later: %s", work.task.name, work.run, error)
                self._delays[key] = str(error)
                self._try_later(key)
            before, end = end, self._clock.ticks()
            if end - before > TURN_MS:
                self._slow.add(work.workflow)
            else:
                self._slow.discard(work.workflow)
        for group in in_commands(decisions):
            commands.append(DecideTasks(self._clock.now(), epoch, group))
        if commands and not self._wake.stopped:
            try:
                answers = await self._propose(*(with_sub_run_windows(c, found) for c in commands))
            except Stopped:
                raise
            except GrampusError as error:
                log.warning("decisions about %d tasks are made again: %s", len(keys), error)
                return False
            check_epoch(answers)
            for command, answer in zip(commands, answers, strict=True):
                if isinstance(answer, Refusal):
                    done = False
                elif isinstance(command, DecideTasks):
                    # No event follows if the ledger has left out a decision, for example because
                    # the command has created enough runs.
                    assert isinstance(answer, list)
                    for each, is_applied in zip(command.decisions, answer, strict=True):
                        if not is_applied:
                            self._open[each.run, each.index, each.opened] = None
        return done

    def _try_later(self, key: WorkKey) -> None:
        self._later[key] = self._clock.ticks() + round(RETRY_S * 1000)

    async def _read(self, keys: Sequence[WorkKey]) -> list[OpenWork]:
        """Reads a few rows by their keys on the event loop, because a thread takes longer."""
        if len(keys) <= MAX_READ_AT_ONCE:
            return _read_at_once(self._queries, keys)
        return await self._reads.query_with_retries(_read_at_once, keys)

    async def _map_command(self, epoch: int, work: OpenWork) -> Command | None:
        """Returns the result of `do_map_work`. Raises StillUnderWay."""
        given = self._reads, self._clock, epoch, work, self._outputs, self._proposer
        if work.kind == "fill":  # It reads no outputs.
            return await do_map_work(*given)
        key = work.run, work.index, work.opened
        command = await self._background.result(key, 0, partial(do_map_work, *given))
        # It may have been made some time ago.
        return command and structs.replace(command, at=self._clock.now())

    async def _batch_commands(self, epoch: int, work: OpenWork) -> list[Command]:
        """Returns the result of `collect_batches`. Raises StillUnderWay."""
        given = self._reads, self._clock, epoch, work, self._outputs, self._proposer
        key = work.run, work.index, work.opened
        commands = await self._background.result(key, 0, partial(collect_batches, *given))
        return [structs.replace(command, at=self._clock.now()) for command in commands]

    async def _decision(self, epoch: int, work: OpenWork) -> Decision:
        """Decides whether and how a task continues. Raises MustWait, EvaluationFailed, or another
        error if an input cannot be read now."""
        key, task = (work.run, work.index, work.opened), work.task
        is_element = work.item is not None
        starts = task.action if isinstance(task.action, StartWorkflow) else None
        has_list = task.map is not None and not is_element
        scope: Scope | None = None
        max_bytes = MAX_INPUT_BYTES + (MAX_EVENT_BYTES if MARK in work.params else 0)
        if starts is not None and not has_list:
            try:
                work = prepare_start(work)
            except (ValueError, RecursionError) as error:
                return Decision(*key, "fail", f"the params of the call are invalid: {error}")
        try:
            if task.when is not None and not is_element:
                scope = await self._scope(work, max_bytes)
                condition = evaluate_at_once(task.when, scope)
                if condition is None:
                    question = ConditionQuestion(task.when, scope)
                    condition = await self._evaluator.ask(question, Condition)
                if condition.outcome != "go":
                    return Decision(*key, condition.outcome, condition.reason)
            if starts is not None and not has_list:
                # Another read of slow outputs could alternate with that for `when` without end.
                scope = scope or await self._scope(work, max_bytes)
                return await decide_start(self._evaluator, work, scope)
            if isinstance(task.action, Approve):
                asked = Condition("go", task.action.text.strip())
                if is_template(task.action.text):
                    scope = scope or await self._scope(work, max_bytes)
                    asked = await self._evaluator.ask(
                        TextQuestion(task.action.text, scope), Condition
                    )
                return Decision(*key, asked.outcome, asked.reason)
            if not has_list and partition_templates(task):
                scope = scope or await self._scope(work, max_bytes)
                named = await self._name_partitions(epoch, work, scope)
                return Decision(*key, named.outcome, named.reason)
            if not has_list:
                return Decision(*key, "go")
            scope = await self._scope(work, MAX_LIST_BYTES)
            try:
                return await self._decide_list(epoch, work, scope)
            except ItemTooLarge:
                if scope.tagged or not (isinstance(task.action, Python) or work.bound):
                    raise
                blobs = _blobs_of(work.outputs)
                return await self._decide_list(epoch, work, structs.replace(scope, blobs=blobs))
        except (InputFailed, OutputLost, ExpressionFailed, ItemTooLarge, RecursionError) as error:
            where = "map" if has_list else "when"
            if partition_templates(task):
                where = f"{where} or partitions" if has_list or task.when else "partitions"
            if starts is not None and not has_list:
                where = "workflow" if task.when is None or is_element else "when or workflow"
            if isinstance(task.action, Approve):
                where = "approve.text" if task.when is None else "when or approve.text"
            # How deep a value can be nested depends on the version of Python, so a worker may
            # accept an output that this process cannot decode.
            is_deep = isinstance(error, RecursionError)
            why = "a value is nested too deeply" if is_deep else error
            return Decision(*key, "fail", f"{where}: {why}{advice_on_json(work)}")

    async def _decide_list(self, epoch: int, work: OpenWork, scope: Scope) -> Decision:
        """Stores the elements of a `map`. Raises ItemTooLarge before it stores any."""
        key, task = (work.run, work.index, work.opened), work.task
        is_call = isinstance(task.action, StartWorkflow) and task.action.call
        found = await self._evaluator.ask(
            ListQuestion(task.map, scope, runs_on_worker(task) or is_call, is_call, task.batch),
            _Items,
        )
        if found.items is None:
            return Decision(*key, "fail", found.reason)
        if isinstance(task.action, StartWorkflow) and len(found.items) > MAX_STARTS:
            text = f"map: {len(found.items)} elements (allowed: at most {MAX_STARTS})"
            return Decision(*key, "fail", f"{text}: pass them in batches")
        await add_items(
            self._proposer, self._clock, epoch, work, found.items, found.pickled, found.params
        )
        if found.items and partition_templates(task):
            named = await self._name_partitions(epoch, work, structs.replace(scope, blobs={}))
            if named.outcome != "go":
                return Decision(*key, named.outcome, named.reason)
        return Decision(*key, "go", "", len(found.items))

    async def _name_partitions(self, epoch: int, work: OpenWork, scope: Scope) -> Condition:
        from grampus.scheduler.work.partition_work import refuse_reads, store_partitions

        if await refuse_reads(self._evaluator, work.dated_reads, self._read_refusals):
            reads = await self._reads.query_with_retries(add_writers, work.dated_reads)
            if reason := await refuse_reads(self._evaluator, reads, self._read_refusals):
                return Condition("fail", reason)
        return await store_partitions(
            self._evaluator, self._proposer, self._reads, self._clock, epoch, work, scope
        )

    async def _scope(self, work: OpenWork, limit: int) -> Scope:
        """Returns the values that the expressions of a task can use. Raises InputFailed if the
        outputs among them have more than `limit` bytes, OutputLost, and EvaluationFailed if this
        machine does not know the time zone."""
        if not has_time_zone(work.tz):
            raise EvaluationFailed(f"this machine does not know the time zone {work.tz}")
        outputs = await self._outputs_of(work, limit)
        outlined = tuple(name for name, value in work.outputs.items() if value.encoding == "pickle")
        tagged = {
            name: msgspec.Raw(marks_to_tags(bytes(output)))
            for name, output in outputs.items()
            if name not in outlined and has_marks(bytes(output))
        }
        return Scope(
            work.run, work.workflow, work.version, msgspec.Raw(work.params), work.tick, work.tz,
            work.states, outputs | tagged, work.tick_start, outlined,
            tuple(tagged), tick_covered=work.tick_covered,
        )  # fmt: skip

    async def _outputs_of(self, work: OpenWork, limit: int) -> dict[str, msgspec.Raw]:
        """Returns outputs as JSON. Raises InputFailed, OutputLost, StillUnderWay."""
        if all(value.data is not None for value in work.outputs.values()):
            return await self._read_outputs(work, limit)
        key = work.run, work.index, work.opened
        return await self._background.result(key, limit, partial(self._read_outputs, work, limit))

    async def _read_outputs(self, work: OpenWork, limit: int) -> dict[str, msgspec.Raw]:
        """Returns outputs as JSON. Raises InputFailed, OutputLost."""
        found, size = {}, 0
        for name, value in work.outputs.items():
            try:
                if value.encoding == "pickle":
                    part = await self._read_outline(work.run, name, value)
                else:
                    # Only the part that expressions see counts.
                    is_json = value.encoding == "json"
                    room = (limit - size) * MAX_GROWTH if is_json else MAX_OUTLINED_BYTES
                    _check_size(value.size, room, limit)
                    data = await self._outputs.read(work.run, name, value)
                    part = readable_part(name, value.encoding, data)
            except (TaskFailure, ValueError) as error:
                raise InputFailed(str(error)) from None
            size += size_without_marks(part)
            _check_size(size, limit, limit)
            found[name] = msgspec.Raw(part)
        return found

    async def _read_outline(self, run: str, name: str, value: Value) -> bytes:
        """Raises TaskFailure or ValueError if there is no valid one, and OutputLost."""
        outline = required_outline(name, await self._outputs.read_end(run, name, value))
        msgspec.json.decode(outline, type=msgspec.Raw)  # It becomes part of a question.
        return located(outline, Reference(value.blob, value.size)) if value.blob else outline


def _blobs_of(outputs: dict[str, Value]) -> dict[str, Reference]:
    return {
        name: Reference(value.blob, value.size, value.encoding)
        for name, value in outputs.items()
        if value.blob and value.encoding in ("json", "pickle")
    }


def _check_size(size: int, room: int, limit: int) -> None:
    if size > room:
        raise InputFailed(
            f"the outputs that it uses have more than {limit >> 20} MiB: let a task return the"
            " part that decides"
        )


def _read_at_once(queries: RunQueries, keys: Sequence[WorkKey]) -> list[OpenWork]:
    """Returns the work that is still open. It is read in one transaction, because a run could be
    deleted between two queries."""
    with queries.database.transaction():
        return read_work(queries, keys)
