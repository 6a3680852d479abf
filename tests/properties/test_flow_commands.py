"""Commands of users, workers and the leader in an order that nobody expects.

Three workflows with all kinds of tasks start runs of each other. No command ends the process, all
counters are right after each, and every task that is not over is owned by somebody: an attempt, the
queue, the leader or a sub-run. In the end, every run comes to an end.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from random import Random
from typing import Any

import pytest

from grampus.domain.flow.elements import FIRST_ELEMENT, task_index
from grampus.domain.run import FINAL_RUN, FINAL_TASK, AttemptState, TaskState, Value
from grampus.domain.validation.flow import check_flow
from grampus.domain.workflow import PoolClaim, Retry, Shell, StartWorkflow, Task, Wait, Workflow
from grampus.ledger.commands import RaiseVersion
from grampus.ledger.pools.commands import SetPool
from grampus.ledger.runs import commands as c
from grampus.ledger.runs.flow_commands import (
    CancelTask,
    CollectMap,
    DecideTasks,
    DecideWaits,
    Decision,
    EndCleanup,
    FillMap,
    NewRun,
    PassToSubRuns,
    SetTask,
    SubmitPart,
    TrimRun,
    WaitDecision,
)
from grampus.ledger.runs.graph import Graph
from grampus.ledger.versions import newest
from tests.support.worlds.world import World

SEEDS, STEPS = 8, 120
#: Which workflows each one starts.
WORKFLOWS = {"leaf": (), "mid": ("leaf",), "top": ("leaf", "mid")}
FAILED, SUCCEEDED = AttemptState.FAILED, AttemptState.SUCCEEDED
#: What every attempt that does not succeed has written.
PARTIAL = Value("json", b'{"id":1}', None, 8)


def draw_task(rng: Random, number: int, starts: tuple[str, ...]) -> Task:
    cleanup = f"t{rng.randrange(number)}" if number and rng.random() < 0.25 else None
    edges: dict[str, list[Any]] = {"after": [], "either": [], "failed": [], "ended": []}
    for up in (f"t{up}" for up in range(number)):
        if up != cleanup and rng.random() < 0.35:
            kind = rng.choice(["after", "after", *edges])
            edges[kind].append(up if kind == "after" else (up,))
    options: dict[str, Any] = {name: tuple(groups) for name, groups in edges.items()}
    options |= {"cleanup": cleanup, "optional": rng.random() < 0.2}
    options |= {"when": rng.choice([None, None, None, "{{ true }}"])}
    action = rng.choice([Shell("true"), Shell("true"), Wait(until="06:00"), Wait(file="/in")])
    if starts and rng.random() < 0.4:
        action = StartWorkflow(rng.choice(starts))
    if rng.random() < 0.4:
        options |= {"map": "{{ params.x }}", "max_parallel": rng.choice([None, 2])}
    if isinstance(action, Shell):
        options |= {"retry": Retry(max=rng.choice([0, 1]), delay=0)}
        both = (PoolClaim("p"), PoolClaim("q"))
        options |= rng.choice([{}, {}, {"pool": PoolClaim("p", 2)}, {"pools": both}])
    return Task(f"t{number}", action, **options)


def draw_workflow(rng: Random, name: str) -> Workflow:
    while True:
        tasks = tuple(draw_task(rng, n, WORKFLOWS[name]) for n in range(rng.randint(1, 5)))
        workflow = Workflow(
            name, tasks, on_failure=rng.choice(["stop", "continue"]),
            max_active_runs=rng.choice([None, 2]), overlap=rng.choice(["queue", "cancel_old"]),
        )  # fmt: skip
        if not list(check_flow(workflow)):
            return workflow


class Chaos(World):
    def __init__(self, rng: Random) -> None:
        super().__init__(slots=3)
        self.rng, self.count = rng, 0
        self.do(RaiseVersion(self.now, newest()))
        self.do(SetPool(self.now, "p", 3, "ann"))
        self.do(SetPool(self.now, "q", 2, "ann"))
        for name in WORKFLOWS:
            content = draw_workflow(rng, name).content()
            self.do(c.ApplyWorkflow2(self.now, name, newest(), c.pack_definition(content)))

    def rows(self, sql: str, *values: Any) -> list[Any]:
        return self.ledger.database.query(sql, values)

    def do(self, command: Any) -> Any:
        self.now += 1
        (answer,) = self.propose(command)
        self.check()
        return answer

    # -- who does something -------------------------------------------------------------------

    def act_as_user(self) -> None:
        rng, now = self.rng, self.now
        self.count += 1
        new, name = f"r{self.count}", rng.choice([*WORKFLOWS, "top"])
        submit = c.SubmitRun(now, new, name, 1, b"{}", "q", 0, now)
        found = self.rows("SELECT id, workflow, tasks FROM run ORDER BY seq DESC LIMIT 6")
        if not found or rng.random() < 0.2:
            self.do(submit)
            return
        run, workflow, tasks = rng.choice(found)
        task = f"t{rng.randrange(tasks)}"
        state = rng.choice([TaskState.SUCCEEDED, TaskState.SKIPPED, TaskState.FAILED])
        part = SubmitPart(now, new, workflow, 1, b"{}", "q", 0, now, run, task)
        commands: list[Any] = [
            c.CancelRun(now, run, "ann"), EndCleanup(now, run, "ann"), c.DeleteRun(now, run),
            c.PauseRun(now, run, "ann"), c.ResumeRun(now, run, "ann"), part,
            c.RetryRun(now, run, "", "ann"), c.RetryRun(now, run, task, "ann"),
            CancelTask(now, run, task, "ann"), SetTask(now, run, task, state, None, "ann"),
            c.PauseWorkflow(now, name, True), c.PauseWorkflow(now, name, False),
            TrimRun(now, run, 2), SetPool(now, "p", rng.choice([0, 3]), "ann"),
        ]  # fmt: skip
        self.do(rng.choice(commands))

    def act_as_worker(self, *, well: bool = False) -> bool:
        if not self.attempts:
            return False
        ends = [SUCCEEDED, SUCCEEDED, FAILED, AttemptState.LOST, AttemptState.TIMED_OUT]
        end = SUCCEEDED if well else self.rng.choice(ends)
        exit = self.rng.choice([1, 75]) if end == FAILED else 0
        self.now += 1
        key = self.rng.choice(sorted(self.attempts))
        del self.attempts[key]
        output = None if end == SUCCEEDED else PARTIAL
        self.do(c.ReportAttempt(self.now, *key, end, self.now, exit, "", (), output, 0, 0))
        return True

    def act_as_leader(self, *, well: bool = False) -> bool:
        work = [*self.open_work(well), *self.open_passes()]
        if work:
            self.do(self.rng.choice(work))
        return bool(work)

    def open_passes(self) -> Iterator[Any]:
        for (run,) in self.rows("SELECT run FROM passing ORDER BY run"):
            yield PassToSubRuns(self.now, self.scheduler.epoch, run)

    def open_work(self, well: bool) -> Iterator[Any]:
        now, epoch, rng = self.now, self.scheduler.epoch, self.rng
        for *key, kind in self.rows("SELECT run, idx, opened, kind FROM work ORDER BY opened"):
            if kind == "fill":
                yield FillMap(now, epoch, *key)
            elif kind in ("collect", "partial"):
                yield CollectMap(now, epoch, *key, PARTIAL if kind == "partial" else None)
            elif kind == "wait":
                outcome = "done" if well else rng.choice(["done", "fail", "expire"])
                yield DecideWaits(now, epoch, (WaitDecision(*key, outcome, "", None),))
            else:
                outcome = "go" if well else rng.choice(["go", "go", "go", "fail"])
                decision = Decision(
                    *key, outcome, "", total=rng.choice([0, 1, 4]), start=NewRun(1, b"{}")
                )
                yield DecideTasks(now, epoch, (decision,))

    def graph(self, workflow: str) -> Graph:
        graph = self.queries().graph(workflow, 1)
        assert graph is not None
        return graph

    def play(self) -> None:
        for _ in range(STEPS):
            self.rng.choice([self.act_as_user, self.act_as_worker, self.act_as_leader])()
            if self.rng.random() < 0.8:
                self.turn()
                self.check()

    def finish(self) -> None:
        """Lets all go well from now on."""
        self.do(SetPool(self.now, "p", 3, "ann"))
        for name in WORKFLOWS:
            self.do(c.PauseWorkflow(self.now, name, False))
        for _ in range(5_000):
            self.turn()
            for (run,) in self.rows("SELECT id FROM run WHERE reason = 'paused by ann'"):
                self.do(c.ResumeRun(self.now, run, "ann"))
            if not self.act_as_worker(well=True) and not self.act_as_leader(well=True):
                states = {state for (state,) in self.rows("SELECT state FROM run")}
                if states <= FINAL_RUN:
                    return
                self.now += 60_000  # Some look for something again.
        raise AssertionError("a run hangs")

    # -- what always holds --------------------------------------------------------------------

    def check(self) -> None:
        live = self.rows(
            "SELECT a.task, a.slots, r.workflow FROM attempt a JOIN run r ON r.id = a.run"
            " WHERE a.ended IS NULL"
        )
        claims = [claim for index, _, name in live for claim in self.graph(name).task(index).claims]
        for pool, used in self.rows("SELECT name, used FROM pool"):
            assert used == sum(claim.places for claim in claims if claim.pool == pool)
        assert self.rows("SELECT busy FROM session") == [(sum(slots for _, slots, _ in live),)]
        for row in self.rows("SELECT id, workflow, state, remaining FROM run"):
            self.check_run(*row)

    def check_run(self, run: str, workflow: str, state: str, remaining: int) -> None:
        tasks = dict(self.rows("SELECT idx, state FROM task_run WHERE run = ?", run))
        tasks |= dict(self.rows("SELECT idx, state FROM element WHERE run = ?", run))
        left = {index: each for index, each in tasks.items() if each not in FINAL_TASK}
        assert remaining == sum(index < FIRST_ELEMENT for index in left)
        assert state == "QUEUED" or bool(left) == (state not in FINAL_RUN)
        for table in ("look", "work"):
            rows = self.rows(f"SELECT idx FROM {table} WHERE run = ?", run)
            assert {index for (index,) in rows} <= left.keys(), table
        graph = self.graph(workflow)
        partials = self.rows(
            "SELECT task FROM output WHERE run = ? AND data = ?", run, PARTIAL.data
        )
        for (key,) in partials:
            assert key < 0, "a partial output is stored as a result"
            assert task_index(~key) in graph.cleaned
        for index, each in left.items():
            ups = graph.upstream[index] if index < FIRST_ELEMENT else ()
            if state != "QUEUED" and left.keys().isdisjoint(ups):
                assert self.has_owner(run, graph, index, each, left), (run, index, each)

    def has_owner(
        self, run: str, graph: Graph, index: int, state: str, left: Iterable[int]
    ) -> bool:
        """Returns True if somebody lets the task go on: the queue, a worker, the leader, an element
        or a sub-run."""
        if state in (TaskState.READY, TaskState.RETRYING):
            return True
        if self.rows("SELECT 1 FROM work WHERE run = ? AND idx = ?", run, index):
            return True
        live = "SELECT 1 FROM attempt WHERE run = ? AND task = ? AND ended IS NULL"
        if self.rows(live, run, index):
            return True
        if index in graph.maps:
            return any(each >= FIRST_ELEMENT and task_index(each) == index for each in left)
        sub_run = "SELECT r.state FROM sub_run s JOIN run r ON r.id = s.child"
        found = self.rows(f"{sub_run} WHERE s.run = ? AND s.idx = ?", run, index)
        return bool(found) and found[0][0] not in FINAL_RUN


@pytest.mark.parametrize(
    "seed", [*range(3), *(pytest.param(n, marks=pytest.mark.more_seeds) for n in range(3, SEEDS))]
)
def test_commands_in_any_order_end_no_server_and_no_run_hangs(seed: int) -> None:
    chaos = Chaos(Random(seed))
    chaos.play()
    chaos.finish()
