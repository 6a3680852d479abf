"""A ledger for tests of its rules. Commands are applied one by one, at the next index."""

from __future__ import annotations

from typing import Any

from grampus.domain.run import AttemptState, RunState, TaskState
from grampus.domain.workflow import Shell, Task, Workflow
from grampus.ledger import versions
from grampus.ledger.commands import RaiseVersion
from grampus.ledger.ledger import Ledger
from grampus.ledger.outputs.released import read_releases
from grampus.ledger.runs.commands import (
    ApplyWorkflow,
    BeginLeadership,
    Command,
    OpenWorkerSession,
    Refusal,
    ReportAttempt,
    StartAttempts,
    SubmitRun,
    encode_command,
    pack_definition,
)
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.queries import RunQueries


class Book:
    """A ledger and its next index. It has the newest apply version, unless you pass `version`."""

    def __init__(self, *tasks: Task, version: int | None = None, **options: Any) -> None:
        self.ledger = Ledger(None)
        self.index = 0
        self.events: list[Any] = []
        raised = RaiseVersion(0, version or versions.newest())
        _, self.epoch = self.do(raised, BeginLeadership(0, "n", 1))
        self.session = self.do(OpenWorkerSession(0, "w1", "i1", "m", "b", True, "default", 4))
        tasks = tasks or (Task("a", Shell("true")),)
        self.do(ApplyWorkflow(0, "w", pack_definition(Workflow("w", tasks, **options).content())))

    def do(self, *commands: Command) -> Any:
        self.index += 1
        answers, events = self.ledger.apply(self.index, 1, [encode_command(c) for c in commands])
        self.events = events
        return answers[0] if len(answers) == 1 else answers

    def submit(self, run: str, at: int = 1, request: str = "x", priority: int = 0) -> Any:
        return self.do(SubmitRun(at, run, "w", 1, b"{}", request, priority, at))

    def start(self, run: str, index: int = 0, attempt: int = 1, at: int = 10) -> Any:
        return self.do(StartAttempts(at, self.epoch, self.session, run, [(index, attempt)]))

    def end(self, n: int, state: AttemptState = AttemptState.SUCCEEDED, **more: Any) -> Any:
        values: dict[str, Any] = {
            "at": 20, "session": self.session, "n": n, "state": state, "when": 20, "exit": 0,
            "error": "", "exception": (), "output": None, "stdout": 0, "stderr": 0,
        } | more  # fmt: skip
        return self.do(ReportAttempt(**values))

    @property
    def queries(self) -> RunQueries:
        return RunQueries(self.ledger.database, GraphCache())

    def state(self, run: str) -> RunState:
        view = self.queries.run(run)
        assert view is not None
        return view.state

    def task(self, run: str, index: int = 0) -> TaskState:
        return self.queries.tasks(run)[index].state


def released_blobs(queries: RunQueries, now: int) -> list[str]:
    return sorted(each.hash for each in read_releases(queries, now))


def refused(answer: Any, code: str) -> str:
    assert isinstance(answer, Refusal), answer
    assert answer.code == code
    return answer.reason
