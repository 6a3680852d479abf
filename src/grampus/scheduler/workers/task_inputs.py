"""Reads what an attempt of a task gets, so that `grampus run debug` can repeat it elsewhere."""

from __future__ import annotations

from grampus.domain.flow.elements import task_index
from grampus.domain.run import Encoding, Value
from grampus.errors import NotFound, Refused
from grampus.ids import content_hash
from grampus.ledger.keys.queries import KeyQueries
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.protocol import Assign, Invocation
from grampus.scheduler.core.decisions import SendAssign
from grampus.scheduler.workers.assignments import AssignmentBuilder, RunContext
from grampus.scheduler.workers.endpoint_contexts import EndpointContexts

#: All that leaves the server. Secrets and credentials don't.
_FIELDS = (
    "run workflow version task attempt fencing_token spec params tick tz tick_start bundle inputs"
    " states files member_files file_warnings tick_covered"
).split()


class _Reader(AssignmentBuilder):
    """Builds an assignment that is never sent to a worker."""

    def _make_blob(self, encoding: Encoding, data: bytes) -> Value:
        return Value(encoding, data, None, len(data))

    def _with_booking(self, assign: Assign, order: SendAssign, run: RunContext) -> Assign:
        return assign


def read_invocation(queries: RunQueries, run: str, task: str) -> Invocation:
    """Raises NotFound, and Refused if the task has no inputs of its own yet."""
    found, view = queries.run_inputs(run), queries.task(run, task)
    graph = None if found is None else queries.graph(*found[:2])
    index = None if graph is None else graph.find(task)
    if view is None or graph is None or index is None:
        raise NotFound(f"run {run} has no task {task}")
    if index in graph.maps:
        raise Refused(f"each element of {task} has its own inputs: name one, such as {task}.0")
    if not view.attempts and task_index(index) == index and view.state != "READY":
        raise Refused(f"{task} has not run in run {run}: it is {view.state}. {view.reason}".strip())
    contexts = EndpointContexts("unused", KeyQueries(queries.database), lambda: "", lambda: 0)
    attempt = view.attempts[-1].attempt if view.attempts else 1
    order = SendAssign(0, 0, run, index, attempt, token=0)
    assign = _Reader(queries, content_hash, contexts, lambda: 0).build(order)
    if assign is None:
        raise NotFound(f"run {run} no longer has the inputs of {task}")
    return Invocation(**{name: getattr(assign.invocation, name) for name in _FIELDS})
