"""Finds runs that wait for each other, so that only a timeout or a user can end the wait.

A run waits for the run of an awaited tick, for its sub-runs, or in the queue for the active runs of
its workflow. `runs.queries.lending` prevents the common case within one workflow.
"""

from __future__ import annotations

import zoneinfo
from typing import NamedTuple

from grampus.domain.run import RunState
from grampus.ledger.backfills.queries import find_backfills
from grampus.ledger.following.waits import look_at_wait
from grampus.ledger.runs.queries.gate import find_active, read_gate, schedule_of_alone
from grampus.ledger.runs.queries.lending import waits_for_own_workflow
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.work.waits import read_waits
from grampus.ledger.runs.reason_codes import Reason

#: Maximum number of steps of one search, and of the waits and blockers that it reads for a run.
MAX_STEPS, MAX_EDGES = 200, 20


class _Edge(NamedTuple):
    """One reason why a run waits. It ends as soon as any of the runs in `on` ends."""

    run: str
    workflow: str
    #: The words between the two runs in a sentence.
    text: str
    on: tuple[str, ...]
    #: The task that waits for a tick, or "".
    task: str = ""
    #: The workflow whose `max_active_runs` causes the wait, or "".
    limited: str = ""


def find_deadlock(queries: RunQueries, run: str) -> Reason | None:
    """Describes a circle of runs for which a run waits, and the ways out. Call it within a
    transaction."""
    try:
        circle = _Search(queries).follow(run, [])
    except zoneinfo.ZoneInfoNotFoundError:
        return None
    if circle is None:
        return None
    steps = "; ".join(f"run {e.run} of {e.workflow} {e.text} run {e.on[0]}" for e in circle)
    ways = [f"raise max_active_runs of {e.limited}" for e in circle if e.limited][:1]
    waiter = next((edge for edge in circle if edge.task), None)
    if waiter is not None:
        ways.append(f"end the wait (grampus run set {waiter.run} {waiter.task} failed)")
    ways.append(f"cancel a run (grampus run cancel {(waiter or circle[0]).run})")
    text = f"deadlock: {steps}. To get out of it, {', or '.join(ways)}"
    return Reason(code="deadlock", text=text, names=tuple(edge.run for edge in circle))


class _Search:
    def __init__(self, queries: RunQueries) -> None:
        self._queries, self._db = queries, queries.database
        self._steps = 0

    def follow(self, run: str, path: list[_Edge]) -> list[_Edge] | None:
        """Returns a circle that keeps `run` from ending, or None. `path` leads to `run`."""
        earlier = [edge.run for edge in path]
        if run in earlier:
            return path[earlier.index(run) :]
        self._steps += 1
        for edge in self._edges(run) if self._steps <= MAX_STEPS else ():
            circle = None
            for other in edge.on:
                circle = self.follow(other, [*path, edge._replace(on=(other,))])
                if circle is None:
                    break
            if circle is not None:
                return circle
        return None

    def _edges(self, run: str) -> list[_Edge]:
        row = self._db.one("SELECT workflow, state, alone, tick FROM run WHERE id = ?", (run,))
        if row is None:
            return []
        workflow, state, alone, tick = row
        if state == RunState.QUEUED:
            return self._in_queue(run, workflow, alone, tick)
        children = self._db.query(
            "SELECT s.child FROM sub_run s JOIN run r ON r.id = s.child"
            " WHERE s.run = ? AND r.ended IS NULL LIMIT ?",
            (run, MAX_EDGES),
        )
        edges = [
            _Edge(run, workflow, "has started, and waits for,", (child,)) for (child,) in children
        ]
        return [*self._in_waits(run, workflow), *edges]

    def _in_queue(self, run: str, workflow: str, alone: int, tick: int) -> list[_Edge]:
        db, edges = self._db, []
        gate = read_gate(db, self._queries.graphs, workflow)
        if gate.limit is not None and gate.active >= gate.limit:
            if on := self._holders(workflow, tick, run):
                edges.append(_Edge(run, workflow, "is queued behind", on, limited=workflow))
        if alone:
            schedule = schedule_of_alone(db, run, alone)
            for other, _ in find_active(db, workflow, schedule, MAX_EDGES, alone=True):
                if not self._will_lend(other, tick, run):
                    edges.append(_Edge(run, workflow, "is queued behind", (other,)))
        return edges

    def _holders(self, workflow: str, tick: int, run: str) -> tuple[str, ...]:
        """Returns the active runs of a workflow; none if there are too many to follow, or if one
        is going to lend its place to the run of `tick`."""
        active = [id for id, _ in find_active(self._db, workflow, "", MAX_EDGES + 1, alone=False)]
        is_free = len(active) > MAX_EDGES or any(self._will_lend(id, tick, run) for id in active)
        return () if is_free else tuple(active)

    def _will_lend(self, holder: str, tick: int, run: str) -> bool:
        """Returns True if `holder` lends its place to `run` as soon as its other tasks have ended.
        `run` is "" for a run that a backfill has yet to create."""
        if run and self._db.one("SELECT 1 FROM run_tick WHERE run = ?", (run,)) is None:
            return False
        rows = self._db.query(
            "SELECT r.workflow, r.version, w.idx FROM run r JOIN work w ON w.run = r.id"
            " WHERE r.id = ? AND r.tick > ? AND w.kind = 'wait' LIMIT ?",
            (holder, tick, MAX_EDGES),
        )
        graphs = ((self._queries.graph(name, version), index) for name, version, index in rows)
        return any(graph and waits_for_own_workflow(graph, index) for graph, index in graphs)

    def _in_waits(self, run: str, workflow: str) -> list[_Edge]:
        keys = self._db.query(
            "SELECT run, idx, opened FROM work WHERE run = ? AND kind = 'wait' LIMIT ?",
            (run, MAX_EDGES),
        )
        edges = []
        for wait in read_waits(self._queries, keys):
            found = None if wait.wait.after is None else look_at_wait(self._queries, wait)
            if found is None or found.outcome != "later":
                continue
            task = wait.task.name
            if found.run and not self._needs_only_a_task(wait.wait.after or "", found.run):
                edges.append(_Edge(run, workflow, f"waits in {task} for", (found.run,), task))
            for view in find_backfills(self._queries, found.backfill) if found.backfill else ():
                tick = view.next_tick if view.again is None else view.again
                if view.state == "RUNNING" and view.reason and tick is not None:
                    text = f"waits in {task} for {view.id}, which waits for"
                    on = self._holders(view.workflow, tick, "")
                    edges.append(_Edge(run, workflow, text, on, task))
        return edges

    def _needs_only_a_task(self, target: str, run: str) -> bool:
        """Returns True if the awaited task of an active run may succeed although that run waits,
        because other tasks of it are at work."""
        busy = (
            "SELECT 1 FROM task_run t WHERE run = ?1 AND state IN ('READY', 'RUNNING', 'RETRYING')"
            " AND NOT EXISTS (SELECT 1 FROM sub_run s WHERE s.run = ?1 AND s.idx = t.idx) LIMIT 1"
        )
        return "/" in target and self._db.one(busy, (run,)) is not None
