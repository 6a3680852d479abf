"""A cache of decoded workflow versions."""

from __future__ import annotations

from collections import OrderedDict
from functools import lru_cache
from weakref import WeakValueDictionary

from grampus.domain.graph import references_of
from grampus.domain.mentions import uses_covered
from grampus.domain.secrets.secret_names import secret_names
from grampus.domain.worker_task import needed_definitions
from grampus.domain.workflow import Workflow, read_workflow
from grampus.ids import content_hash
from grampus.ledger.apply_versions import CONVERTED_VERSION
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.previous_release.stored_forms import keep_earlier_rules, read_unconverted
from grampus.storage.sqlite import Database

_GRAPHS = 256
_CONTENT = "SELECT content FROM workflow_version WHERE name = ? AND version = ?"
#: The graphs that any cache of this process holds, by the hash of their content and their version.
#: So the ledger, the scheduler and the API decode a version and analyze its tasks only once.
_shared: WeakValueDictionary[tuple[str, int, bool], Graph] = WeakValueDictionary()


class GraphCache:
    """Caches the graphs of the 256 versions that were decoded last. A version only changes when the
    ledger is raised to `CONVERTED_VERSION`."""

    def __init__(self) -> None:
        self._known: OrderedDict[tuple[str, int], Graph] = OrderedDict()
        #: The one definition that was last needed without its graph.
        self._definition: dict[tuple[str, int], Workflow] = {}
        self._is_converted = False

    def get(self, db: Database, name: str, version: int) -> Graph | None:
        """Returns the graph of a version, or None when the ledger does not contain it."""
        self._follow_raise(db)
        key = (name, version)
        graph = self._known.get(key)
        if graph is None:
            content = db.value(_CONTENT, key)
            if content is None:
                return None
            graph = self._known[key] = _decode(content, version, self._is_converted)
            if len(self._known) > _GRAPHS:
                self._known.popitem(last=False)
        return graph

    def definition(self, db: Database, name: str, version: int) -> Workflow | None:
        """Returns a version without analyzing its tasks, which takes ten times as long."""
        self._follow_raise(db)
        key = (name, version)
        if (graph := self._known.get(key)) is not None:
            return graph.workflow
        if key not in self._definition and (content := db.value(_CONTENT, key)) is not None:
            read = read_definition if self._is_converted else read_unconverted
            self._definition = {key: read(content)}
        return self._definition.get(key)

    def _follow_raise(self, db: Database) -> None:
        sql = "SELECT value FROM meta WHERE key = 'apply_version'"
        if not self._is_converted and db.value(sql) >= CONVERTED_VERSION:
            self._is_converted = True
            self.clear()

    def peek(self, name: str, version: int) -> Graph | None:
        """Returns the graph if it is cached, else None. Can be called on any thread."""
        return self._known.get((name, version))

    def drop(self, name: str, version: int) -> None:
        """Removes a version that was deleted or never committed, because its number can be used
        again."""
        self._known.pop((name, version), None)
        self._definition.clear()

    def clear(self) -> None:
        self._known.clear()
        self._definition.clear()


@lru_cache(maxsize=1)
def read_definition(content: bytes) -> Workflow:
    """Several handlers of a command look at its definition, one after another."""
    return read_workflow(content)


def _decode(content: bytes, version: int, is_converted: bool) -> Graph:
    key = content_hash(content), version, is_converted
    graph = _shared.get(key)
    if graph is None:
        graph = Graph(
            read_workflow(content) if is_converted else read_unconverted(content),
            secret_names,
            needed_definitions,
            version,
            lambda task: references_of(task).outputs,
            uses_covered,
        )
        if not is_converted:
            keep_earlier_rules(graph, content)
        _shared[key] = graph
    return graph


def make_graph(workflow: Workflow) -> Graph:
    """Returns the graph of a definition that isn't stored yet."""
    return Graph(workflow, secret_names, needed_definitions)
