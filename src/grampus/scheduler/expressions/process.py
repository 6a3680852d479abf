"""Runs the process that evaluates expressions of users, such as conditions of tasks and filters of
events.

An expression may occupy the interpreter for seconds, or fill the memory. In a process of its own it
delays no heartbeat of the leader, and can crash only this process. The process reads one question
per line from stdin, writes one answer per line to stdout, and exits when stdin is closed.
"""

from __future__ import annotations

import resource
import signal
import sys
from typing import Any

import msgspec
from msgspec import Struct

from grampus.domain.flow.conditions import (
    Condition,
    ItemList,
    Scope,
    evaluate_condition,
    evaluate_list,
)
from grampus.domain.flow.own_partition_advice import DatedRead
from grampus.domain.flow.questions import render_question
from grampus.domain.flow.start_params import StartedWorkflow, StartParams, evaluate_start
from grampus.domain.scalars.database_values import encode_marked
from grampus.domain.schedules.event_request import EventRequest
from grampus.domain.schedules.event_schedule import EventStart, decide_start
from grampus.domain.workflow import Param, Schedule, Task

#: Processor time in seconds for one question. A limit of wall time would depend on other processes.
CPU_LIMIT_S = 2.0
#: The same for the partitions of all elements of a `map`, or of many ticks.
_MAP_CPU_LIMIT_S = 15.0
#: Address space of this process, in bytes.
MEMORY_LIMIT = 1 << 30
#: Signal that ends this process when the time of a question is over.
OVERTIME = signal.SIGPROF


class EventQuestion(Struct, frozen=True, tag="event"):
    """An event, and the schedule that it may start. The answer is an `EventStart`."""

    schedule: Schedule
    params: tuple[Param, ...]
    event: Any
    #: Wall time in ms at which the event was received.
    at: int
    request: EventRequest | None = None

    def answer(self) -> EventStart:
        return decide_start(self.schedule, self.params, self.event, self.at, self.request)


class ConditionQuestion(Struct, frozen=True, tag="condition"):
    """The condition of a task. The answer is a `Condition`."""

    when: str
    scope: Scope

    def answer(self) -> Condition:
        return evaluate_condition(self.when, self.scope)


class ListQuestion(Struct, frozen=True, tag="list"):
    """The list of a task with `map`. The answer is an `ItemList`."""

    value: Any
    scope: Scope
    #: See `evaluate_list`.
    typed: bool = False
    outlined: bool = False
    batch: int | None = None

    def answer(self) -> ItemList:
        found = evaluate_list(self.value, self.scope, self.typed, self.outlined, self.batch)
        if self.scope.tagged and found.items and not found.pickled:
            return ItemList(
                [msgspec.Raw(encode_marked(item)) for item in found.items], found.reason
            )
        return found


class StartQuestion(Struct, frozen=True, tag="start"):
    """The params of a run that a task starts. The answer is a `StartParams`."""

    given: dict[str, Any]
    scope: Scope
    started: StartedWorkflow
    #: The element for which the task runs; empty for a task without `map`.
    item: list[Any]

    def answer(self) -> StartParams:
        return evaluate_start(self.given, self.scope, self.started, self.item)


class TextQuestion(Struct, frozen=True, tag="text"):
    """The text of an approval. The answer is that of `render_question`."""

    text: str
    scope: Scope

    def answer(self) -> Condition:
        return render_question(self.text, self.scope)


class PartitionQuestion(Struct, frozen=True, tag="partitions"):
    """The partitions that a task names. The answer is a `NamedPartitions`."""

    task: Task
    scope: Scope

    def answer(self) -> object:
        from grampus.domain.flow.partitions import name_partitions

        return name_partitions(self.task, self.scope)


class ReadQuestion(Struct, frozen=True, tag="read"):
    """A read of partitions in a run with a date. The answer is why it is refused, or ""."""

    read: DatedRead

    def answer(self) -> str:
        return self.read.reason()


Question = (
    PartitionQuestion
    | ReadQuestion
    | TextQuestion
    | EventQuestion
    | ConditionQuestion
    | ListQuestion
    | StartQuestion
)


class Failure(Struct, frozen=True, tag="failure", tag_field="failure"):
    """The answer to any question whose expression cannot be evaluated."""

    reason: str


def main() -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # Its server may be killed before the answer.
    resource.setrlimit(resource.RLIMIT_AS, (MEMORY_LIMIT, MEMORY_LIMIT))
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    decoder, encoder = msgspec.json.Decoder(Question), msgspec.json.Encoder()
    for line in sys.stdin.buffer:
        asked = decoder.decode(line)
        is_map = isinstance(asked, PartitionQuestion) and asked.task.map is not None
        is_many = is_map or isinstance(asked, ReadQuestion)
        signal.setitimer(signal.ITIMER_PROF, _MAP_CPU_LIMIT_S if is_many else CPU_LIMIT_S)
        answer: object
        try:
            answer = asked.answer()
        except (MemoryError, RecursionError) as error:
            answer = Failure(f"the expression fails: {type(error).__name__}")
        signal.setitimer(signal.ITIMER_PROF, 0)
        sys.stdout.buffer.write(encoder.encode(answer) + b"\n")
        sys.stdout.buffer.flush()


if __name__ == "__main__":
    main()
