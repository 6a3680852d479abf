"""A ledger with services, and workers that do what is asked of them."""

from __future__ import annotations

import json
from typing import Any

import msgspec

from grampus.domain.run import FINAL_RUN, AttemptState
from grampus.domain.service import SERVICE_KEYS, ReplicaState
from grampus.domain.workflow import Endpoint, Service, Shell, Task, Workflow
from grampus.ledger.commands import RaiseVersion
from grampus.ledger.ledger import Ledger
from grampus.ledger.runs.commands import (
    BeginLeadership,
    DrainWorker,
    LoseAttempts,
    MarkWorkerSilent,
    OpenWorkerSession2,
    Refusal,
    ReportAttempt,
    StartAttempts,
    pack_definition,
)
from grampus.ledger.runs.events import AttemptFinished, AttemptStarted, RunCancelling, TaskReady
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.services.commands import ApplyService, ReportHealth, RetireReplica
from grampus.ledger.services.queries.requests import list_retiring
from grampus.ledger.services.queries.services import read_service
from grampus.ledger.services.queries.views import ServiceView
from grampus.ledger.versions import newest

#: Commands of services that never answer.
BROKEN = "broken"


def definition(name: str, text: str = "serve 1", **options: Any) -> Workflow:
    lease = None if options.get("exclusive") else -1
    task = Task("main", Shell(text), slots=0, lease=lease, endpoint=Endpoint())
    return Workflow(name, (task,), service=Service(**options))


class ServiceBook:
    """Plays leader and workers. `settle` does all that they do by themselves."""

    def __init__(
        self, workers: int = 3, endpoints: int = 100, *, leased: bool = True, version: int = 0
    ) -> None:
        """`version` is the apply version; 0 is the newest one."""
        self.ledger = Ledger(None)
        self.index, self.at = 0, 1_000
        self.events: list[Any] = []
        self.log: list[bytes] = []
        #: Attempts that can start, as (run, attempt): due. Live ones, as (session, n): run.
        self.ready: dict[tuple[str, int], int] = {}
        self.live: dict[tuple[int, int], str] = {}
        #: Runs whose attempts have to end.
        self.killed: dict[str, None] = {}
        self.silent: set[int] = set()
        self.draining: set[int] = set()
        self.endpoints, self.leased = endpoints, leased
        self.change = 0
        #: Runs that have open requests, so that they don't end when they retire.
        self.busy: set[str] = set()
        self.do(RaiseVersion(0, version or newest()))
        self.epoch = self.do(BeginLeadership(0, "n", 1))
        self.sessions = [self.open(f"w{i}") for i in range(1, workers + 1)]
        #: The smallest number of replicas that answered at any time since it was set.
        self.fewest = 0

    def do(self, command: Any) -> Any:
        self.index, self.at = self.index + 1, self.at + 10
        data = msgspec.msgpack.encode(command)
        self.log.append(data)
        (answer,), self.events = self.ledger.apply(self.index, 1, [data])
        for event in self.events:
            match event:
                case TaskReady():
                    self.ready[event.run, event.attempt] = event.due
                case AttemptStarted():
                    self.ready.pop((event.run, event.attempt), None)
                    self.live[event.session, event.n] = event.run
                case AttemptFinished():
                    self.live.pop((event.session, event.n), None)
                case RunCancelling():
                    self.killed[event.run] = None
        return answer

    # -- what users do --------------------------------------------------------------------------

    def apply(self, name: str = "web", text: str = "serve 1", replicas: int | None = None,
              **options: Any) -> Any:  # fmt: skip
        packed = pack_definition(definition(name, text, **options).content())
        return self.do(ApplyService(self.at, name, 3, packed, replicas, "ann"))

    # -- what workers and the leader do ---------------------------------------------------------

    def open(self, name: str, instance: str = "") -> int:
        command = OpenWorkerSession2(
            self.at, name, instance or name, f"m-{name}", "b", True, "default", 4, f"f-{name}",
            self.leased, self.endpoints, 2**33, 4000,
        )  # fmt: skip
        session = self.do(command)
        assert isinstance(session, int)
        self.silent.discard(session)
        return session

    def fall_silent(self, session: int) -> None:
        self.silent.add(session)
        registered = self.ledger.database.value(
            "SELECT registered FROM session WHERE id = ?", (session,)
        )
        assert self.do(MarkWorkerSilent(self.at, self.epoch, session, registered)) == "silent"

    def lease_is_over(self, session: int) -> None:
        """The leader ends what has a lease."""
        registered = self.ledger.database.value(
            "SELECT registered FROM session WHERE id = ?", (session,)
        )
        numbers = tuple(n for s, n in self.live if s == session)
        self.do(
            LoseAttempts(self.at, self.epoch, session, registered, numbers, "its lease is over")
        )

    def drain(self, session: int, draining: bool = True) -> None:
        (self.draining.add if draining else self.draining.discard)(session)
        name = self.ledger.database.value("SELECT name FROM session WHERE id = ?", (session,))
        self.do(DrainWorker(self.at, name, draining, "ann"))

    def end(self, key: tuple[int, int], state: AttemptState = AttemptState.FAILED,
            exit: int | None = 1, took: int | None = 5) -> Any:  # fmt: skip
        # A worker says why it ended an attempt: for what its run was cancelled.
        why = self.ledger.database.value(
            "SELECT reason FROM run WHERE id = ?", (self.live.get(key, ""),)
        )
        return self.do(
            ReportAttempt(self.at, *key, state, self.at, exit, why or "", (), None, 0, 0, took)
        )

    def tell(self, key: tuple[int, int], ready: bool = True, reason: str = "") -> Any:
        self.change += 1
        port = 20_000 + key[1]
        return self.do(
            ReportHealth(self.at, *key, self.change, ready, port, f"h{key[0]}:1", reason)
        )

    def start(self, run: str, attempt: int, session: int) -> Any:
        return self.do(StartAttempts(self.at, self.epoch, session, run, [(0, attempt)]))

    def step(self) -> bool:
        """Does one thing that is due. Returns False if there is none."""
        for each in list_retiring(self.queries):
            if not (each.is_surplus or each.is_standby) and each.run not in self.busy:
                self.do(RetireReplica(self.at, each.service, each.run, each.since))
                return True
        for run in list(self.killed):
            for key in [k for k, r in self.live.items() if r == run and k[0] not in self.silent]:
                self.end(key, AttemptState.CANCELLED)
                return True
            if run not in self.live.values():
                del self.killed[run]
        for run, attempt in list(self.ready):
            state = self.ledger.database.value("SELECT state FROM run WHERE id = ?", (run,))
            if state in (None, *FINAL_RUN, "CANCELLING"):
                del self.ready[run, attempt]
                continue
            places = [s for s in self.sessions if s not in self.silent | self.draining]
            if self.ready[run, attempt] <= self.at and places:
                session = min(places, key=lambda s: sum(s == key[0] for key in self.live))
                started = self.start(run, attempt, session)
                assert not isinstance(started, Refusal), started
                if not self.is_broken(run):
                    self.tell((session, started[0]))
                return True
        return False

    def is_broken(self, run: str) -> bool:
        row = self.ledger.database.one("SELECT workflow, version FROM run WHERE id = ?", (run,))
        graph = self.queries.graph(*row)
        assert graph is not None
        action = graph.tasks[0].action
        return isinstance(action, Shell) and action.command == BROKEN

    def version(self, run: str) -> int:
        version = self.ledger.database.value("SELECT version FROM run WHERE id = ?", (run,))
        assert isinstance(version, int)
        return version

    def settle(self, name: str = "web") -> None:
        self.fewest = len(self.keys(name))
        for _ in range(2_000):
            if not self.step():
                return
            self.fewest = min(self.fewest, len(self.keys(name)))
        raise AssertionError("it does not come to rest")

    # -- what can be seen -----------------------------------------------------------------------

    @property
    def queries(self) -> RunQueries:
        return RunQueries(self.ledger.database, GraphCache())

    def keys(self, name: str = "web") -> dict[str, Any]:
        prefix = SERVICE_KEYS + f"{name}/".encode()
        rows = self.ledger.database.query(
            "SELECT key, value FROM kv WHERE key >= ? AND key < ? ORDER BY key",
            (prefix, prefix + b"\xff"),
        )
        return {bytes(k)[len(prefix) :].decode(): json.loads(bytes(v)) for k, v in rows}

    def service(self, name: str = "web") -> ServiceView:
        view = read_service(self.queries, name)
        assert view is not None
        return view

    def states(self, name: str = "web") -> list[ReplicaState]:
        return sorted(member.state for member in self.service(name).members)
