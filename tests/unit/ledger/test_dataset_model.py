"""Random workflows and histories on the real ledger and scheduler, compared with plain Python."""

from __future__ import annotations

import random
from copy import deepcopy

import pytest
from msgspec.structs import replace

from grampus.domain.datasets.versions import Change, pack_hashes
from grampus.domain.flow.calls import Call, Changes, NewCall
from grampus.domain.reruns.selection import UNFINISHED
from grampus.domain.run import AttemptState
from grampus.domain.workflow import Python, Schedule, Shell, StartWorkflow, Task, Wait
from grampus.ledger.calls.commands import AddCalls
from grampus.ledger.runs.commands import Refusal, RetryRun
from grampus.ledger.runs.dataset_flow.turns import other_holders
from tests.support.examples import examples
from tests.support.worlds.dataset_oracle import Oracle, Step, execute
from tests.support.worlds.datasets_site import Site, blob, change, reader, writer

DATASETS, DATES = ("a", "b"), (1, 2, 3)
YEARLY = Schedule(cron="0 0 1 1 *")
STALE, OF_SUB_RUN = "read it. If this task relies", "its sub-run has warnings"
REPLACED_DRAFT = "it started over, without"
KINDS = "append", "append", "replace", "keep", "read", "read", "read"


class History:
    """Three dates of `load` run at once. `follows` follows it through `relay`, and `waits` waits
    for it. A trial runs beside them. In the end, a date is undone and repaired."""

    def __init__(self, seed):
        self.rng, self.site = random.Random(seed), Site(slots=32)
        self.db = self.site.ledger.database
        self.is_dynamic, self.is_calm = seed % 4 == 3, seed % 3 == 0
        self.is_atomic, self.is_backfill = seed % 5 in (1, 2), seed % 2 == 0
        self.is_restored, self.lacks_room = seed % 6 == 2, seed % 3 == 1
        self.program = []
        self.publish()
        self.oracle = Oracle(self.program, DATASETS)
        #: The newest run of each workflow and date, and what each live attempt has got.
        self.runs, self.seen = {}, {}
        #: The dates that have failed, and the reads and writes that have been compared.
        self.failed, self.compared = set(), set()
        self.has_put, self.refused = False, {}
        #: The dates whose present round is going to fail, and the atomic ones that have succeeded.
        self.failing, self.published = set(), set()
        #: What the trial's writers have left, by step and by dataset.
        self.private = {}
        self.is_repairing = False
        #: What each date's readers have seen before its first writer, and the dates whose writer
        #: has then got something else.
        self.early, self.stale = {}, set()
        self.warned = set()

    def generate(self, prefix, count, is_called=False):
        tasks, rng = [], self.rng
        for name in (f"{prefix}{number}" for number in range(count)):
            options = {"dynamic": "called"} if is_called else {}
            if tasks and not is_called and rng.random() < 0.3:
                options["after"] = (rng.choice(tasks).name,)
            if len(name) < 4 and rng.random() < 0.2:
                is_atomic = self.is_atomic and name.endswith("1")
                self.site.publish(name, *self.generate(name, 2), atomic=is_atomic)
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
        self.options = {
            "on_failure": self.rng.choice(["stop", "continue"]),
            "atomic": self.is_atomic,
        }
        self.all_tasks = *driver, *self.tasks
        site.publish("load", *self.all_tasks, schedule=YEARLY, **self.options)
        site.publish("relay", Task("pass", Shell("true")), schedule=Schedule(after=("load",)))
        newest = reader("newest", "a@latest")
        site.publish("follows", reader("a", "a"), newest, schedule=Schedule(after=("relay",)))
        site.publish("waits", Task("ready", Wait(after="load")), reader("b", "b", after=("ready",)))
        for name in DATASETS:
            site.put("seed", name)

    def play(self):
        if self.is_backfill:
            runs = self.site.backfill("load", DATES)
            self.runs |= {("load", date): run for date, run in zip(DATES, runs, strict=True)}
        else:
            self.site.trial("trial", *self.all_tasks, **self.options)
        for count in range(600):
            self.settle()
            if self.is_restored and count == 6:
                restore = self.take_snapshot()
            elif self.is_restored and count == 12:
                restore()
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
        assert self.is_backfill or self.site.state("trial") == "SUCCEEDED"
        if not self.lacks_room:
            self.undo("a", self.rng.choice(DATES))

    def take_snapshot(self):
        """Returns a function that takes the ledger, the workers and the oracle back to now."""
        names = "oracle", "runs", "seen", "failing", "published", "private", "early", "stale"
        known = deepcopy({name: getattr(self, name) for name in names})
        state = len(self.site.log), dict(self.site.attempts)

        def restore():
            self.site.restore(*state)
            vars(self).update(known, db=self.site.ledger.database)

        return restore

    def undo(self, name, date):
        site, self.is_repairing = self.site, True
        if (found := self.oracle.go_back(name, date)) is None:
            return
        (rows, undone), complete = found, self.oracle.latest(name)
        site.expire(name)
        sql = "SELECT version FROM dataset_version WHERE name = ? AND trial = '' AND data = ?"
        version = self.db.value(sql, (name, " ".join(rows).encode()))
        assert version is not None
        site.go_back(version, name)
        assert site.outdated() == sorted(key for key in self.runs if key[1] in undone)
        for each, tasks in site.repair_tasks("load").items():
            site.rerun(self.runs["load", each], f"{tasks},{UNFINISHED}")
            self.settle()
            while self.seen:
                self.finish(next(iter(self.seen)))
                self.settle()
        assert site.repair_tasks("load") == {}
        if not any(step[1:] == ("replace", name) for step in self.program):
            assert {row for row in complete if ":put" not in row} <= {*site.latest(name)[1].split()}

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
            self.compare_latest()
            for key, order in list(self.site.attempts.items()):
                if key not in self.seen:
                    self.compare_latest()
                    self.on_start(key, order)
        assert self.warned <= self.stale
        self.warned.clear()

    def compare_latest(self):
        for date in set(DATES) - self.published if self.is_atomic else ():
            if self.state("load", date) == "SUCCEEDED":
                self.published.add(date)
                self.oracle.publish(date)
        sql = "SELECT data, max(version) FROM dataset_version WHERE name = ? AND trial = ''"
        for name in () if self.is_repairing else DATASETS:
            assert self.db.value(sql, (name,)).decode().split() == self.oracle.latest(name)

    def on_start(self, key, order):
        sql = "SELECT workflow, tick FROM run WHERE id = ?"
        workflow, date = self.db.one(sql, (order.run,))
        graph = self.site.queries().graph(workflow, 1)
        label = graph.task(order.index).name if graph.is_dynamic else graph.label(order.index)
        if label == "main":
            self.drive(key, order.run)
            return
        if isinstance(given := self.site.given_to(key), str):
            # It would fail with that error. To get to the end, it goes on with the latest version.
            assert date in self.failed
            self.refused[self.runs["load", date]] = given
            given = [self.site.latest(*graph.task(order.index).writes)[1]]
        rows = " ".join(given).split()
        step = next((each for each in self.program if each.name == label), None)
        self.seen[key] = step, date, rows
        if label == "newest":
            assert rows == self.oracle.latest("a")
        elif label in DATASETS:
            assert rows == self.oracle.seen_after(label, date)
        elif step is not None and date not in DATES:
            self.check_trial(step, rows)
        elif step is not None and not self.is_repairing:
            self.check(step, date, rows)

    def check_trial(self, step, rows):
        if step.kind != "read":
            assert rows == self.private.get(step.dataset, self.oracle.latest(step.dataset))
        elif writers := self.oracle.writers_before(step):
            assert rows == self.private[writers[-1]]

    def check(self, step, date, rows):
        oracle = self.oracle
        self.compared.add((step, date))
        warnings = self.check_early_reads(step, date, rows)
        is_undisturbed = date not in self.failed
        assert not (warnings and not self.failed and not self.has_put)
        if step.kind != "read":
            assert self.is_atomic or rows == oracle.latest(step.dataset)
        elif step.name.endswith(".1") and not oracle.writers_before(step):
            return  # It shares the version that was the latest for the first element.
        if self.is_atomic:
            assert not warnings
            assert date in self.failing or rows == oracle.seen_by(step, date), (step, date)
        elif rows != oracle.seen_by(step, date):
            assert not is_undisturbed, (step, date)
            if not oracle.is_reordered(step, date):
                assert step.kind != "read" or oracle.has_gap(step.dataset, date), (step, date)
            elif date in self.failing:
                return
            assert warnings, (step, date)

    def check_early_reads(self, step, date, rows):
        """Returns the date's warnings, except those about early reads, which `settle` checks."""
        warnings = self.warnings(self.runs["load", date])
        others = [text for text in warnings if STALE not in text]
        if not self.oracle.writers_before(step):
            early = self.early.setdefault((date, step.dataset), [])
            if step.kind == "read":
                early.append(rows)
            elif any(each != rows for each in early):
                self.stale.add(date)
                if self.is_dynamic and date not in self.failed and len(step.name) == 2:
                    assert warnings != others, (step, date)
        if warnings != others and (self.is_atomic or not self.failed):
            self.warned.add(date)
        return others

    def warnings(self, run):
        found = [self.refused[run]] if run in self.refused else []
        for text in self.site.warnings(run):
            found += self.warnings(text.split()[-1]) if text.startswith(OF_SUB_RUN) else [text]
        return [text for text in found if not text.startswith(REPLACED_DRAFT)]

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
        may_fail = date in DATES and not (self.is_calm or self.is_repairing)
        if may_fail and self.rng.random() < (0.08 if self.is_atomic else 0.15):
            self.failing.update([date] if step else [])
            self.failed.update([date] if step else [])
            self.end(key, state=AttemptState.FAILED)
        elif step is None or step.kind == "read":
            self.end(key)
        else:
            left = execute(step, date, rows)
            if date not in DATES:
                self.private |= {step: left} | ({step.dataset: left} if left != rows else {})
            elif not self.is_atomic:
                self.oracle.record(step, date)
            new = replace(
                change(" ".join(left), step.dataset), blobs=pack_hashes([blob(str(left))])
            )
            self.end(key, new if left != rows else Change(step.dataset, None))

    def repair(self, key):
        if key[0] == "load":
            assert key[1] in self.failing
            self.failing.remove(key[1])
        if self.rng.random() < 0.5:
            self.site.do(RetryRun(self.site.now, self.runs[key], "", "ann"))
        else:
            self.runs[key] = self.site.rerun(self.runs[key], UNFINISHED)

    def disturb(self):
        site, name, luck = self.site, self.rng.choice(DATASETS), self.rng.random()
        if luck < 0.3:
            (site.expire_all if self.lacks_room else site.expire)(name)
            self.db.execute("DELETE FROM dataset_shortage")  # Its warning would hide missing ones.
        elif luck < 0.35:
            site.change_leader()
        elif luck < 0.45 and not self.is_calm:
            if any(self.oracle.is_midway(name, date) for date in self.failed):
                return  # Like another workflow's write, it would be meant for the next writer.
            if not self.is_atomic and other_holders(self.db, "", name):
                return  # So would this one.
            step = Step(f"put{len(site.log)}", "append", name)
            rows = execute(step, None, self.oracle.latest(name))
            if not isinstance(site.put(" ".join(rows), name), Refusal):
                self.oracle.record(step, None)
                self.has_put = True


SEEDS_OF_CI = 36
SEEDS = range(max(SEEDS_OF_CI, examples(SEEDS_OF_CI)))
MORE_SEEDS = [pytest.param(seed, marks=pytest.mark.more_seeds) for seed in SEEDS[SEEDS_OF_CI:]]


@pytest.mark.rotates("seed", every=4)
@pytest.mark.parametrize("seed", [*SEEDS[:SEEDS_OF_CI], *MORE_SEEDS])
def test_each_task_sees_what_plain_python_would_show_it(seed):
    History(seed).play()


#: For each rule: one of `SEEDS` that needs it, the function below `grampus.ledger` that carries it
#: out, and one that doesn't. If the histories change, the test goes on to the other seeds.
REMOVALS = {
    "readers follow writers": (2, "runs.dataset_flow.selection.find_expected", lambda *x: x[-1]),
    "the file's order": (0, "runs.dataset_flow.ordering.find_orders", lambda *_: ()),
    "dates hand on versions": (0, "succeeded_ticks.tick_links.hand_on", lambda *_: None),
    "dates advance": (5, "runs.dataset_flow.selection.advance", lambda *x: max(x[1]).key),
    "reruns keep versions": (5, "runs.apply.reruns.reused_tasks.copy_left", lambda *_: None),
    "reused calls keep versions": (23, "runs.apply.reruns.offers.copy_left", lambda *_: None),
    "latest": (0, "runs.graph.Graph.latest_of", lambda *_: set()),
    "retention": (25, "datasets.expiry.read_expected", lambda *_: set()),
    "warnings": (10, "runs.dataset_flow.selection._why_mixed", lambda *_: ""),
    "turns": (0, "datasets.turns._take", lambda *_: set()),
    "puts respect turns": (17, "datasets.handlers._refuse_during_turn", lambda *_: None),
    "late writers warn": (20, "runs.dataset_flow.selection._describe_order", lambda *_: ""),
    "drafts": (2, "runs.apply.runs.begin_drafts", lambda *_: None),
    "atomic runs keep their turn": (1, "datasets.turns._is_atomic", lambda *_: False),
    "stale drafts are dropped": (7, "runs.apply.reruns.drafts._why_unusable", lambda *_: ""),
    "trials are private": (3, "runs.apply.runs.record_trial", lambda *_, **__: None),
    "runs can be undone": (5, "datasets.expiry.read_undo_points", lambda *_: set()),
    "undone dates are outdated": (0, "datasets.handlers.update_undone", lambda *_: []),
}


@pytest.mark.teeth
@pytest.mark.parametrize("rule", REMOVALS)
def test_the_model_fails_without_a_rule(rule, monkeypatch):
    seed, function, replacement = REMOVALS[rule]
    monkeypatch.setattr(f"grampus.ledger.{function}", replacement)
    monkeypatch.setattr("grampus.ledger.runs.graph_cache._shared", {})  # Graphs cache their order.
    with pytest.raises(AssertionError):
        [History(each).play() for each in (seed, *SEEDS)]
