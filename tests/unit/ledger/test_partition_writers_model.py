"""Compares generated histories of partitions' writers with a plain model.

In the model, a partition counts the accepted writers that have had it. Two attempts never share
one, nobody waits without a cause, nobody overtakes a whole writer or a retry, and every run ends.
"""

from collections import Counter
from dataclasses import dataclass, field
from itertools import combinations
from random import Random

import pytest

from grampus.domain.flow.elements import element_index
from grampus.domain.run import FINAL_RUN, AttemptState
from grampus.domain.workflow import StartWorkflow, Task
from grampus.ledger.datasets import claims, turns
from grampus.ledger.runs.apply.datasets import attempts
from grampus.ledger.runs.commands import CancelRun, PauseRun, ResumeRun
from grampus.ledger.runs.dataset_flow import rivals
from grampus.ledger.runs.graph import Graph
from tests.support.worlds.writers_site import CALLER, RETRY_MS, WritersSite, writes

PARTS = "123"
#: These runs hold only their partitions. All others can take a turn at a whole dataset.
NARROW = ("one", "one", "list", "both", "chain")
KINDS = (*NARROW, "whole", "mixed", "map", "twice", "atomic", "calls", "parent")


def cells(*keys):
    return {(key[0], part) for key in keys for part in PARTS if key[2:] in (part, "", "*")}


@dataclass
class Run:
    kind: str
    #: The partitions of each task, element or call that hasn't succeeded, in their order.
    todo: dict
    draft: Counter = field(default_factory=Counter)
    was_disturbed: bool = False


class History:
    def __init__(self, seed):
        self.random, self.site = Random(seed), WritersSite()
        self.kinds = ["one", *self.random.sample(KINDS, 3)]
        self.site.begin("seed", writes(*(f"{name}/{part}" for name in "ab" for part in PARTS)))
        self.site.finish("seed")
        self.table = Counter(cells("a", "b"))
        self.runs, self.lost, self.seen = {}, [], set()
        #: The tasks that keep their partitions for a retry.
        self.keepers = set()

    def play(self):
        moves = [self.begin, self.succeed] * 3
        moves += [self.fail, self.fail, self.wait, self.lose, self.report_late, self.disturb]
        for _ in range(40):
            self.random.choice(moves)()
            self.check()
        for id in self.runs:
            self.site.do(ResumeRun(self.site.now, id, "ann"))
        while self.runs:
            self.wait()
            assert self.site.attempts, "the runs wait for each other"
            assert self.succeed(), "the runs wait for each other"
            self.check()
        assert not self.site.db.query("SELECT * FROM partition_claim")

    def begin(self):
        random, site, id = self.random, self.site, f"r{len(self.site.log)}"
        if len(self.runs) == 6:
            return
        kind, (p, q) = random.choice(self.kinds), random.sample(PARTS, 2)
        x, y = random.choice(["ab", "ab", "ba"])
        if kind == "map":
            site.begin(id, writes("a/{{ item }}", map=[int(p), int(q)]))
            todo = {element_index(0, n): cells(f"a/{each}") for n, each in enumerate(p + q)}
        elif kind == "calls":
            named, todo = random.choices(p + p + q + "*", k=4), {}
            site.begin(id, *CALLER)
            site.call(id, named)
            for n, each in enumerate(named):
                number = sum((other == "*") == (each == "*") for other in named[:n])
                todo[element_index(2 if each == "*" else 1, number)] = cells(f"a/{each}")
        elif kind == "parent":
            site.publish(f"{id}c", writes(f"a/{p}"))
            site.begin(id, Task("sub", StartWorkflow(f"{id}c"), map=[1, 2]))
            for (child,) in site.db.query("SELECT child FROM sub_run WHERE run = ?", (id,)):
                self.runs[child] = Run(kind, {0: cells(f"a/{p}")})
            return
        else:
            steps = {
                "one": [[f"a/{p}"]],
                "list": [[f"a/{p}", f"a/{q}"]],
                "both": [[f"a/{p}", f"b/{q}"]],
                "chain": [[f"{x}/{p}"], [f"{y}/{p}"]],
                "whole": [[random.choice(["a", "a/*"])]],
                "mixed": [[x, f"{y}/{p}"]],
                "twice": [[f"{x}/{p}"], [f"{y}/{p}"], [f"{x}/{q}"]],
                "atomic": [[f"{x}/{p}"], [f"{y}/{q}"]],
            }[kind]
            tasks = (
                writes(*keys, name=f"t{n}", after=(f"t{n - 1}",) if n else ())
                for n, keys in enumerate(steps)
            )
            site.begin(id, *tasks, atomic=kind == "atomic")
            todo = {n: cells(*keys) for n, keys in enumerate(steps)}
        self.runs[id] = Run(kind, todo)

    def live(self):
        """Returns the run and the index of each writer's attempt."""
        orders = self.site.attempts.items()
        return {key: (x.run, x.index) for key, x in orders if self.needs(x.run, x.index)}

    def needs(self, id, index):
        return self.runs[id].todo.get(index, set()) if id in self.runs else set()

    def succeed(self):
        live = self.live()
        drivers = [key for key, x in self.site.attempts.items() if not self.runs[x.run].todo]
        if not live and not drivers:
            return False
        key = self.random.choice([*live, *drivers])
        assert self.site.succeed(key)
        if key in live:
            self.accept(*live[key])
        return True

    def accept(self, id, index):
        run = self.runs[id]
        run.draft.update(run.todo.pop(index))
        if run.kind != "atomic" or not run.todo:
            self.table += run.draft
            run.draft = Counter()

    def fail(self):
        if live := self.live():
            key = self.random.choice(list(live))
            self.site.report(*key, AttemptState.FAILED)
            if self.site.state(live[key][0]) == "RUNNING":
                self.keepers.add(live[key])
            self.site.turn()

    def wait(self):
        self.site.now += RETRY_MS
        self.site.turn()

    def lose(self):
        if live := self.live():  # A pause leaves time for a late report.
            self.disturb(self.random.choice(list(live.values()))[0], PauseRun)
        live, views = self.live(), self.site.lose_all()
        self.lost += [(key, views[key], task) for key, task in live.items()]
        self.site.turn()

    def report_late(self):
        while self.lost:
            key, view, task = self.lost.pop()
            if self.site.succeed(key, view):
                self.accept(*task)

    def disturb(self, id=None, command=None):
        if self.runs:
            id = id or self.random.choice(list(self.runs))
            command = command or self.random.choice([PauseRun, ResumeRun, ResumeRun, CancelRun])
            if command is not CancelRun or self.runs[id].kind not in ("calls", "parent"):
                self.runs[id].was_disturbed = True
                self.keepers = {task for task in self.keepers if task[0] != id}
                self.site.do(command(self.site.now, id, "ann"))

    def check(self):
        site = self.site
        site.lead()
        live = self.live()
        assert self.table == {(x, part): n for x in "ab" for part, n in site.sizes(x).items()}
        for one, other in combinations(live.values(), 2):
            assert not self.needs(*one) & self.needs(*other), "two attempts hold one partition"
        self.keepers -= set(live.values())
        for key in sorted(live.keys() - self.seen):
            self.check_start(*live[key])
        self.seen.update(live)
        for id in list(self.runs):
            if (state := site.state(id)) in FINAL_RUN:
                assert state != "FAILED"
                del self.runs[id]
        self.check_overlap(set(live.values()))
        if self.random.random() < 0.5:
            site.change_leader()
            assert self.live() == live, "a writer was missing from the queue"

    def check_start(self, id, index):
        run, needs = self.runs[id], self.needs(id, index)
        passed = {task for task in self.keepers if self.needs(*task) & needs}
        assert not passed or run.kind not in NARROW, "it has overtaken a retry"
        self.keepers -= passed
        for earlier in list(self.runs.values())[: list(self.runs).index(id)]:
            if earlier.kind == "whole" and earlier.todo and not earlier.was_disturbed:
                is_ahead = run.kind in NARROW and needs & earlier.todo[0]
                assert not is_ahead, "it has overtaken a whole writer"
        if run.kind == "calls" and len(needs) == 1:
            first = next(call for call, wanted in run.todo.items() if wanted & needs)
            assert first == index, "it has overtaken an earlier call"

    def check_overlap(self, live):
        """Unless another run may have a turn, a writer only waits for its own partitions."""
        for id, run in self.runs.items():
            others = (each.kind for each in self.runs.values() if each is not run)
            is_free = set(others) <= set(NARROW) and self.site.state(id) == "RUNNING"
            if not is_free or run.kind not in (*NARROW, "map"):
                continue
            retries = self.site.db.query("SELECT run, task FROM attempt WHERE ended NOT NULL")
            taken = set().union(*(self.needs(*task) for task in (*live, *retries)))
            for index in list(run.todo)[: None if run.kind == "map" else 1]:
                assert run.todo[index] & taken, "it waits without a cause"


@pytest.mark.rotates("seed", every=3)
@pytest.mark.parametrize("seed", [*range(10), 16])
def test_histories_agree_with_the_model(seed):
    History(seed).play()


@pytest.mark.more_seeds
@pytest.mark.timeout(900)
def test_many_other_histories():
    for seed in range(17, 120):
        History(seed).play()


def never(query):
    return rivals, query, f"SELECT * FROM ({getattr(rivals, query)}) WHERE 0"


#: Each rule with a seed that needs it, and the patch that removes it.
RULES = {
    "one holder": (1, *never("_HOLDER")),
    "a whole writer holds all": (5, *never("_WHOLE_WRITER")),
    "a whole writer waits": (2, *never("_ANY_HOLDER")),
    "a draft waits": (9, *never("_OUTSIDE_DRAFT")),
    "a retry keeps": (4, *never("_KEEPER")),
    "a turn passes a retry": (3, *never("_HAS_TURN")),
    "calls go in order": (16, *never("_EARLIER_CALL")),
    "a whole call goes first": (2, *never("_EARLIER_OPEN_CALL")),
    "no overtaking": (5, turns, "_take_while_waiting", lambda *_: set()),
    "waiters wake": (1, claims._Claims, "_affect", lambda *_: None),
    "late and changed": (1, attempts, "changed_since", lambda *_: False),
    "overlap": (1, Graph, "partly_written", lambda *_: []),
}


@pytest.mark.teeth
@pytest.mark.parametrize("rule", RULES)
def test_the_model_needs_each_rule(rule, monkeypatch):
    first, *patch = RULES[rule]
    monkeypatch.setattr(*patch)
    with pytest.raises(AssertionError):  # noqa: PT012
        for seed in range(first, first + 40):
            History(seed).play()
