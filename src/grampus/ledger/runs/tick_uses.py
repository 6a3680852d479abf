"""Says whether a schedule is dated. It needs no time zone, so `apply` can use it too."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from weakref import WeakKeyDictionary

from grampus.domain.flow.used_ticks import use_in, use_in_definition
from grampus.domain.schedules.schedule import is_planned
from grampus.domain.schedules.schedule_names import schedules_of, workflow_of
from grampus.domain.schedules.tick_use import (
    EVERY_TICK,
    NO_USE,
    Grain,
    TickUse,
    combine,
)
from grampus.domain.workflow import Schedule, StartWorkflow, Wait
from grampus.ledger.runs.graph import Graph
from grampus.storage.sqlite import Database

#: `RunQueries.graph` or `RunTransaction.graph`.
FindGraph = Callable[[str, int], Graph | None]

_own_uses: WeakKeyDictionary[Graph, TickUse] = WeakKeyDictionary()


def read_tick_use(db: Database, find_graph: FindGraph, name: str) -> TickUse:
    """Returns how the newest version of a workflow uses its tick. `name` is the full name of a
    schedule, or a workflow for all of its schedules. `is_dated` of the result is rule 6."""
    return _Uses(db, find_graph).of(name)


def read_needed_dates(
    db: Database, find_graph: FindGraph, name: str, schedule: Schedule
) -> TickUse:
    """Returns the use whose dates queue and catch up, unless the schedule says otherwise."""
    if not is_planned(schedule) or _is_dag(db, find_graph, workflow_of(name)):
        return NO_USE
    use = read_tick_use(db, find_graph, name)
    return use if use.needs_its_dates else NO_USE


def _is_dag(db: Database, find_graph: FindGraph, workflow: str) -> bool:
    graph = _newest(db, find_graph, workflow)
    return graph is not None and graph.workflow.airflow_rules != 0


def _newest(db: Database, find_graph: FindGraph, workflow: str) -> Graph | None:
    version = db.value("SELECT version FROM workflow WHERE name = ? AND deleted = 0", (workflow,))
    return None if version is None else find_graph(workflow, version)


class _Uses:
    """Visits each workflow once, so a circle of waits ends."""

    def __init__(self, db: Database, find_graph: FindGraph) -> None:
        self._db, self._find_graph = db, find_graph
        self._known: dict[str, TickUse] = {}

    def of(self, name: str) -> TickUse:
        if name not in self._known:
            self._known[name] = TickUse()
            graph = _newest(self._db, self._find_graph, workflow_of(name))
            if graph is not None:
                schedules = schedules_of(graph.workflow)
                own = [schedules[name]] if name in schedules else schedules.values()
                uses = [*self._of_tasks(graph), *(x for s in own for x in self._of_schedule(s))]
                self._known[name] = combine(uses)
        return self._known[name]

    def _of_schedule(self, schedule: Schedule) -> Iterator[TickUse]:
        yield use_in(schedule.params)
        if schedule.missed == "all":
            yield EVERY_TICK
        for followed in map(self.of, schedule.after):
            if followed.is_dated:
                yield EVERY_TICK if schedule.per else TickUse(followed.grain)

    def _of_tasks(self, graph: Graph) -> Iterator[TickUse]:
        """A sub-workflow has its parent's tick, so its tasks count, but its schedules don't."""
        graphs, names = [graph], {graph.workflow.name}
        for each in graphs:
            yield self._of_own_tasks(each)
            for action in (task.action for task in each.tasks):
                if isinstance(action, Wait) and action.after is not None:
                    if self.of(workflow_of(action.after)).is_dated:
                        yield EVERY_TICK
                elif isinstance(action, StartWorkflow) and action.name not in names:
                    names.add(action.name)
                    graphs += filter(None, [_newest(self._db, self._find_graph, action.name)])

    def _of_own_tasks(self, graph: Graph) -> TickUse:
        if graph not in _own_uses:
            _own_uses[graph] = use_in_definition(graph.workflow)
        sql = "SELECT grain, has_window FROM tick_reader WHERE workflow = ?"
        row = self._db.one(sql, (graph.workflow.name,))
        asked = TickUse() if row is None else TickUse(Grain(row[0]), bool(row[1]))
        return combine([_own_uses[graph], asked])
