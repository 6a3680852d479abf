"""Random workflows and histories on the real ledger and scheduler, compared with plain Python."""

from __future__ import annotations

import random

import pytest

from grampus.domain.flow.calls import Call, Changes, NewCall
from grampus.domain.reruns.selection import UNFINISHED
from grampus.domain.run import AttemptState
from grampus.domain.workflow import Python, Schedule, Shell, StartWorkflow, Task, Wait
from grampus.ledger.calls.commands import AddCalls
from grampus.ledger.runs.commands import RetryRun
from tests.examples import examples
from tests.unit.dataset_oracle import Oracle, Step, execute
from tests.unit.datasets_site import Site, change, reader, writer

DATASETS, DATES = ("a", "b"), (1, 2, 3)
KINDS = "append", "append", "replace", "keep", "read", "read", "read"


class History:
    """Three dates of `load` run at once. `follows` follows it through `relay`, and `waits` waits
    for it."""

    def __init__(self, seed):
        self.rng, self.site = random.Random(seed), Site(slots=32)
        self.db = self.site.ledger.database
        self.is_dynamic, self.is_calm = seed % 4 == 3, seed % 3 == 0
        self.program = []
        self.publish()
        self.oracle = Oracle(self.program, DATASETS)
        #: The newest run of each workflow and date, and what each live attempt has got.
        self.runs, self.seen = {}, {}
        #: The dates that have failed, and the reads and writes that have been compared.
        self.failed, self.compared = set(), set()
        self.has_put = False

    def generate(self, prefix, count, is_called=False):
        tasks, rng = [], self.rng
        for name in (f"{prefix}{number}" for number in range(count)):
            options = {"dynamic": "called"} if is_called else {}
            if tasks and not is_called and rng.random() < 0.3:
                options["after"] = (rng.choice(tasks).name,)
            if len(name) < 4 and rng.random() < 0.2:
                self.site.publish(name, *self.generate(name, 2))
                tasks.append(Task(name, StartWorkflow(name), **options))
                continue
            kind, dataset, labels = rng.choice(KINDS), rng.choice("aaab"), [name]
            if not is_called and rng.random() < 0.2:
                options |= {"map": [0, 1], "max_parallel": 1}
                labels = [f"{name}.0", f"{name}.1"]
            self.program += [Step(label, kind, dataset) for label in labels]
            tasks.append((reader if kind == "read" else writer)(name, dataset, **options))
        return tasks

    def publish(self):
        site = self.site
        self.tasks = self.generate("t", self.rng.randint(3, 5), self.is_dynamic)
        driver = [Task("main", Python("m:main"), dynamic="driver", slots=0)] * self.is_dynamic
        site.publish("load", *driver, *self.tasks, on_failure=self.rng.choice(["stop", "continue"]))
        site.publish("relay", Task("pass", Shell("true")), schedule=Schedule(after=("load",)))
        newest = reader("newest", "a@latest")
        site.publish("follows", reader("a", "a"), newest, schedule=Schedule(after=("relay",)))
        site.publish("waits", Task("ready", Wait(after="load")), reader("b", "b", after=("ready",)))
        for name in DATASETS:
            site.put("seed", name)

    def play(self):
        for _ in range(600):
            self.settle()
            moves = [(self.finish, key) for key in self.seen] * 3
            moves += [(self.repair, key) for key in self.runs if self.state(*key) == "FAILED"]
            if not moves:
                break
            move, key = self.rng.choice(moves)
            move(key)
            self.settle()
            self.disturb()
        assert [self.state(*key) for key in self.runs] == ["SUCCEEDED"] * 12
        assert self.compared >= {(step, date) for step in self.program for date in DATES}
        for name in DATASETS:
            assert self.site.latest(name)[1].split() == self.oracle.latest(name)

    def state(self, workflow, date):
        return self.db.value(
            "SELECT state FROM run WHERE id = ?", (self.runs.get((workflow, date)),)
        )

    def settle(self):
        """Plays the leader and the workflow functions, and checks the attempts that start."""
        entries = None
        while entries != len(self.site.log):
            entries = len(self.site.log)
            for name, upstream in (
                ("load", ""),
                ("waits", ""),
                ("relay", "load"),
                ("follows", "relay"),
            ):
                for date in DATES:
                    if (name, date) not in self.runs:
                        if not upstream or self.state(upstream, date) == "SUCCEEDED":
                            self.runs[name, date] = self.site.start(name, date)
            self.site.lead()
            for key, order in list(self.site.attempts.items()):
                if key not in self.seen:
                    self.on_start(key, order)

    def on_start(self, key, order):
        sql = "SELECT workflow, tick FROM run WHERE id = ?"
        workflow, date = self.db.one(sql, (order.run,))
        graph = self.site.queries().graph(workflow, 1)
        label = graph.task(order.index).name if graph.is_dynamic else graph.label(order.index)
        if label == "main":
            self.drive(key, order.run)
            return
        rows = " ".join(self.site.given_to(key)).split()
        step = next((each for each in self.program if each.name == label), None)
        self.seen[key] = step, date, rows
        if label == "newest":
            assert rows == self.oracle.latest("a")
        elif label in DATASETS:
            assert rows == self.oracle.seen_after(label, date)
        elif step is not None:
            self.check(step, date, rows)

    def check(self, step, date, rows):
        oracle = self.oracle
        self.compared.add((step, date))
        warnings = self.site.warnings(self.runs["load", date])
        is_undisturbed = date not in self.failed
        assert not (warnings and not self.failed and not self.has_put)
        if step.kind != "read":
            assert rows == oracle.latest(step.dataset)
        elif step.name.endswith(".1") and not oracle.writers_before(step):
            return  # It shares the version that was the latest for the first element.
        if rows != oracle.seen_by(step, date):
            assert not is_undisturbed, (step, date)
            if oracle.is_reordered(step, date):
                return
            assert step.kind != "read" or oracle.has_gap(step.dataset, date), (step, date)
            assert warnings, (step, date)

    def drive(self, key, run):
        """Calls the tasks one after another."""
        sql = "SELECT state FROM call JOIN element USING (run, idx) WHERE run = ? ORDER BY number"
        states = [state for (state,) in self.db.query(sql, (run,))]
        token = self.db.value("SELECT token FROM attempt WHERE session = ? AND n = ?", key)
        site, count = self.site, len(states)
        if "FAILED" in states:
            site.do(AddCalls(site.now, run, token, Changes(count, failed_at=count - 1)))
            self.end(key, state=AttemptState.FAILED)
        elif states == ["SUCCEEDED"] * len(self.tasks):
            self.end(key)
        elif states == ["SUCCEEDED"] * count:
            call = NewCall(Call(self.tasks[count].name, "", count), data=b"{}")
            site.do(AddCalls(site.now, run, token, Changes(count, (call,))))

    def end(self, key, *changes, **outcome):
        del self.site.attempts[key]
        self.site.report_on(key, *changes, **outcome)

    def finish(self, key):
        step, date, rows = self.seen.pop(key)
        if not self.is_calm and self.rng.random() < 0.15:
            self.failed.update([date] if step else [])
            self.end(key, state=AttemptState.FAILED)
        elif step is None or step.kind == "read":
            self.end(key)
        else:
            self.oracle.record(step, date)
            self.end(key, change(" ".join(execute(step, date, rows)), step.dataset))

    def repair(self, key):
        if self.rng.random() < 0.5:
            self.site.do(RetryRun(self.site.now, self.runs[key], "", "ann"))
        else:
            self.runs[key] = self.site.rerun(self.runs[key], UNFINISHED)

    def disturb(self):
        site, name, luck = self.site, self.rng.choice(DATASETS), self.rng.random()
        if luck < 0.3:
            site.expire(name)
        elif luck < 0.35:
            site.change_leader()
        elif luck < 0.45 and not self.is_calm:
            is_written = self.db.one("SELECT 1 FROM dataset_writer WHERE name = ?", (name,))
            if not (is_written or any(self.oracle.is_midway(name, date) for date in DATES)):
                self.oracle.record(Step(f"put{len(site.log)}", "append", name), None)
                site.put(" ".join(self.oracle.latest(name)), name)
                self.has_put = True


SEEDS = range(examples(36))


@pytest.mark.parametrize("seed", SEEDS)
def test_each_task_sees_what_plain_python_would_show_it(seed):
    History(seed).play()


#: For each rule: the function below `grampus.ledger` that carries it out, and one that doesn't.
REMOVALS = {
    "readers follow writers": ("runs.dataset_flow.selection.find_expected", lambda *x: x[-1]),
    "the file's order": ("runs.dataset_flow.ordering.find_orders", lambda *_: ()),
    "dates hand on versions": ("succeeded_ticks.tick_links.hand_on", lambda *_: None),
    "dates advance": ("runs.dataset_flow.selection.advance", lambda *x: max(x[1]).key),
    "reruns keep versions": ("runs.apply.reruns.reused_tasks.copy_left", lambda *_: None),
    "reused calls keep versions": ("runs.apply.reruns.offers.copy_left", lambda *_: None),
    "latest": ("runs.graph.latest_of", lambda _: set()),
    "retention": ("datasets.expiry.read_expected", lambda *_: set()),
    "warnings": ("runs.dataset_flow.selection._why_mixed", lambda *_: ""),
    "turns": ("datasets.turns._take", lambda *_: set()),
}


@pytest.mark.teeth
@pytest.mark.parametrize("rule", REMOVALS)
def test_the_model_fails_without_a_rule(rule, monkeypatch):
    function, replacement = REMOVALS[rule]
    monkeypatch.setattr(f"grampus.ledger.{function}", replacement)
    monkeypatch.setattr("grampus.ledger.runs.graph_cache._shared", {})  # Graphs cache their order.
    with pytest.raises(AssertionError):
        [History(seed).play() for seed in SEEDS]
