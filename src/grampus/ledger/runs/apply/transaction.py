"""The transaction in which command handlers change the run store. The rules of `ledger.batch` apply
to all code that uses it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Protocol, TypeVar

import msgspec

from grampus.domain.schedules.window import Window
from grampus.domain.workflow import Workflow
from grampus.ledger.actor import As
from grampus.ledger.batch import Batch
from grampus.ledger.keys.keyspace import Keyspace
from grampus.ledger.runs.events import Event
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.graph_cache import GraphCache

E = TypeVar("E", bound=Event)

_JSON = msgspec.json.Encoder()


class Dispatch(Protocol):
    """`dispatch.dispatcher.Dispatcher`, which imports all handlers."""

    def apply(self, tx: RunTransaction, command: object) -> Any: ...

    def handle(self, tx: RunTransaction, kind: type, command: object) -> Any: ...

    def decode(self, data: bytes) -> Any: ...


class RunTransaction:
    """Gives handlers access to the rows and workflow graphs, and collects the events."""

    def __init__(
        self, batch: Batch, graphs: GraphCache, space: Keyspace, version: int, dispatch: Dispatch
    ) -> None:
        """`version` is the apply version of the ledger. `space` is the key space within the same
        entry. No event may be emitted between its `begin` and `commit`, because both would get the
        same revision."""
        self.batch = batch
        self.space = space
        self.version = version
        self.db = batch.db
        self._graphs = graphs
        self._dispatch = dispatch
        self._stored: list[Event] = []
        #: Who has asked for the current command; None for commands of the servers themselves.
        self.actor: As | None = None
        #: Services for which the current command has changed replicas or workers, in order. The
        #: handlers of services then adjust the replicas of these services, and remove the names.
        self.changed_services: dict[str, None] = {}
        #: Runs of replicas whose attempt has failed in the current command after a long time
        #: without an answer.
        self.long_starts: set[str] = set()
        #: Whether a wait with a `period` looks at a run. It is read with the run's tick, which
        #: saves `record_period_runs` a statement. That function clears it.
        self.has_periods: dict[str, bool] = {}
        #: `Outcome.is_excluded` for each `TickDone`, by its revision. The event itself is public.
        self.is_excluded: dict[int, bool] = {}
        #: The window of the run that the current command creates, until that is stored.
        self.new_window: Window | None = None

    @property
    def index(self) -> int:
        """Index of the log entry."""
        return self.batch.index

    @property
    def term(self) -> int:
        """Term of the log entry."""
        return self.batch.term

    def apply(self, command: object) -> Any:
        """Applies a command as if it stood in the log, and returns its answer. Only the handlers in
        `dispatch.table.CONTAINERS` may call this and `handle`, or events are observed twice."""
        return self._dispatch.apply(self, command)

    def handle(self, kind: type, command: object) -> Any:
        """Gives a command to the handler of `kind`, and its events to the observers. `kind` is the
        class of the command, or one that it extends."""
        return self._dispatch.handle(self, kind, command)

    def decode(self, data: bytes) -> Any:
        """Decodes a command within another one. Returns None unless this apply version has it."""
        return self._dispatch.decode(data)

    def graph(self, name: str, version: int) -> Graph:
        """Returns the graph of a version that must exist."""
        graph = self._graphs.get(self.db, name, version)
        if graph is None:
            raise RuntimeError(f"workflow {name} version {version} is not in the ledger")
        return graph

    def definition(self, name: str, version: int) -> Workflow:
        """Like `graph(…).workflow`, for publishing, which reads thousands of versions once."""
        workflow = self._graphs.definition(self.db, name, version)
        if workflow is None:
            raise RuntimeError(f"workflow {name} version {version} is not in the ledger")
        return workflow

    def find_graph(self, name: str, version: int) -> Graph | None:
        """Returns the graph of a version, or None when it does not exist."""
        return self._graphs.get(self.db, name, version)

    def forget_graph(self, name: str, version: int) -> None:
        """Removes a deleted version from the cache, because its number can be used again."""
        self._graphs.drop(name, version)

    def next_revision(self) -> int:
        """Returns the revision of the next event."""
        return self.batch.revision + 1

    def emit(self, kind: type[E], *, at: int, keep: bool = True, **fields: object) -> E:
        """Adds an event. With `keep=False` it is published, but not stored in the history."""
        self.batch.revision += 1
        event = kind(revision=self.batch.revision, at=at, **fields)  # type: ignore[arg-type]
        self.batch.events.append(event)
        if keep:
            self._stored.append(event)
        return event

    @contextmanager
    def savepoint(self) -> Iterator[Callable[[], None]]:
        """Yields a function that undoes all that handlers have done since the block began: rows,
        events, revisions and changes of keys."""
        revision, events, stored = self.batch.revision, len(self.batch.events), len(self._stored)
        undo_keys = self.space.savepoint()

        def undo() -> None:
            self.db.execute("ROLLBACK TO handlers")
            self.batch.revision = revision
            del self.batch.events[events:], self._stored[stored:]
            undo_keys()
            self._graphs.clear()  # The numbers of the undone versions are used again.

        self.db.execute("SAVEPOINT handlers")
        yield undo
        self.db.execute("RELEASE handlers")

    def store_events(self) -> None:
        """Writes the rows of the events. Called once, at the end of the entry."""
        if not self._stored:
            return
        self.db.executemany(
            "INSERT INTO event (run, revision, at, kind, data) VALUES (?, ?, ?, ?, ?)",
            [
                (f.run, f.revision, f.at, f.__struct_config__.tag, _JSON.encode(f))
                for f in self._stored
            ],
        )


#: Applies a command, and returns the answer for its proposer or a `Refusal`.
Handler = Callable[[RunTransaction, Any], object]
