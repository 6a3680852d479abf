"""A ledger and a scheduler whose tests play the workers of tasks with datasets."""

from __future__ import annotations

import pytest

from grampus.api.reruns.repair_plan import propose_repair
from grampus.domain.datasets.options import DatasetUse
from grampus.domain.datasets.versions import Change, Content, pack_hashes
from grampus.domain.flow.elements import FIRST_ELEMENT
from grampus.domain.run import AttemptState
from grampus.domain.workflow import Shell, Task, Workflow
from grampus.ids import BACKFILL_PREFIX, content_hash
from grampus.ledger.backfills.commands import FireBackfill, StartBackfill
from grampus.ledger.backfills.repair_commands import Scope
from grampus.ledger.commands import RaiseVersion
from grampus.ledger.datasets.commands import (
    ExpireEarly,
    ExpireVersions,
    OfferChange,
    PutDataset,
    RestoreDataset,
)
from grampus.ledger.datasets.queries import read_version, read_versions
from grampus.ledger.ledger import Ledger
from grampus.ledger.links.commands import FoundLink, LinkWait
from grampus.ledger.links.queries import read_outdated
from grampus.ledger.runs.commands import (
    ApplyWorkflow2,
    ReportAttempt,
    SubmitRun,
    SubmitTrial,
    pack_definition,
)
from grampus.ledger.runs.flow_commands import (
    AddItems,
    CollectMap,
    DecideTasks,
    DecideWaits,
    Decision,
    FillMap,
    NewRun,
    SubmitPart,
    WaitDecision,
)
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.versions import newest
from grampus.scheduler.core.inputs import WorkerConnected
from grampus.scheduler.core.scheduler import Scheduler
from grampus.scheduler.state_loader import StateLoader
from grampus.scheduler.workers.given_datasets import read_datasets
from tests.support.worlds.dates_world import ADMIN, by_date
from tests.support.worlds.world import World

WRITES_SHOP = {"shop": [DatasetUse("writes", "shop", "data")]}


def writer(name="load", dataset="shop", **options):
    return Task(name, Shell("true"), writes={dataset: "data"}, **options)


def reader(name="report", dataset="shop", **options):
    return Task(name, Shell("true"), reads={dataset: "data"}, **options)


def blob(word):
    return content_hash(word.encode())


def change(text, dataset="shop"):
    """Returns a version whose index is `text`, and which needs one blob for each of its words."""
    content = Content(blob(text), text.encode(), len(text), 1)
    return Change(dataset, content, pack_hashes(map(blob, text.split())), added=7)


@pytest.fixture
def without_undo(monkeypatch):
    """Shows the other rules of retention without ten further runs or puts."""
    monkeypatch.setattr("grampus.ledger.datasets.expiry.read_undo_points", lambda *_: set())


class Site(World):
    def __init__(self, slots=8, version=None):
        super().__init__(slots=slots)
        self.do(RaiseVersion(self.now, version or newest()))

    def do(self, *commands):
        answer = self.propose(*commands)[-1]
        self.turn()
        return answer

    def publish(self, name, *tasks, **options):
        packed = pack_definition(Workflow(name, tasks, **options).content())
        assert self.do(ApplyWorkflow2(self.now, name, self.ledger.apply_version, packed))[1]

    def submit(self, run, workflow):
        command = SubmitRun(self.now, run, workflow, 1, b"{}", run, 0, self.now)
        assert self.do(command) == "created"

    def start(self, workflow, date):
        """Starts a run for a date, which is a small number, and returns its ID."""
        run = f"{workflow}-{date}-{len(self.log)}"
        assert self.do(SubmitRun(self.now, run, workflow, 1, b"{}", run, 0, date)) == "created"
        return run

    def rerun(self, source, selection):
        sql, run = "SELECT workflow, tick FROM run WHERE id = ?", f"rerun-{len(self.log)}"
        workflow, date = self.ledger.database.one(sql, (source,))
        command = SubmitPart(self.now, run, workflow, 1, b"{}", run, 0, date, source, selection)
        assert self.do(command) == "created"
        return run

    def lead(self):
        """Does the leader's work for maps, sub-workflows and waits for the same date."""
        sql = (
            "SELECT run, idx, opened, kind, workflow, version, tick FROM work JOIN run ON id = run"
        )
        entries = None
        while entries != len(self.log):
            entries = len(self.log)
            for *key, kind, workflow, version, date in self.ledger.database.query(sql):
                self._work(key, kind, self.queries().graph(workflow, version).task(key[1]), date)

    def _work(self, key, kind, task, date):
        head = self.now, self.scheduler.epoch
        if kind == "wait":
            sql, used = "SELECT 1 FROM data WHERE name = ? AND tick = ?", task.action.after
            if self.ledger.database.one(sql, (used, date)):
                link = LinkWait(self.now, FoundLink(*key[:2], used, date, date), key[2])
                self.do(link, DecideWaits(*head, (WaitDecision(*key, "done"),)))
        elif kind != "decide":
            self.do(FillMap(*head, *key) if kind == "fill" else CollectMap(*head, *key, None))
        elif task.map and key[1] < FIRST_ELEMENT:
            items = AddItems(*head, *key, 0, ((len(task.map), str(task.map).encode()),))
            self.do(items, DecideTasks(*head, (Decision(*key, "go", total=len(task.map)),)))
        else:
            outcome = "skip" if task.when else "go"
            self.do(DecideTasks(*head, (Decision(*key, outcome, start=NewRun(1, b"{}")),)))

    def expire(self, dataset="shop"):
        self.do(ExpireVersions(self.now, dataset, ""))

    def expire_all(self, dataset="shop"):
        """Also gives up the versions that are kept for undoing runs."""
        self.do(ExpireEarly(self.now, dataset), ExpireVersions(self.now, dataset, ""))

    def go_back(self, version, dataset="shop"):
        return self.do(RestoreDataset(self.now, dataset, version, "ann", ""))

    def outdated(self):
        return sorted(read_outdated(self.queries()).dates())

    def repair_tasks(self, workflow):
        """Returns the tasks from which `--only outdated` reruns each date."""
        view = self.queries().workflow(workflow)
        plan = propose_repair(self.queries(), view, Scope(workflow), ADMIN, self.now)
        dates = by_date(plan.answer.dates)
        return {tick: ",".join(x.tasks) for (name, tick), x in dates.items() if name == workflow}

    def backfill(self, workflow, dates):
        """Starts consecutive dates all at once, and returns their runs."""
        id, count = f"{BACKFILL_PREFIX}{len(self.log)}", len(dates)
        schedule, workflow = workflow, workflow.partition("/")[0]
        what = schedule, workflow, 1, b"{}", "all", dates[0], dates[-1], count, count, count + 99
        assert self.do(StartBackfill(self.now, id, *what, "ann")) == (id, True)
        runs = [f"{workflow}-{date}-{len(self.log)}" for date in dates]
        for date, following, run in zip(dates, [*dates[1:], None], runs, strict=True):
            head = self.now, self.scheduler.epoch, id, False
            assert self.do(FireBackfill(*head, date, 0, date, following, run, b"{}", "")) == "run"
        return runs

    def restore(self, entries, attempts):
        """Continues with a new ledger, as it was after so many entries."""
        self.ledger, self.log, self.attempts = Ledger(None), self.log[:entries], attempts
        for index, data in enumerate(self.log, 1):
            self.ledger.apply(index, 1, data)
        self.loader = StateLoader(self.ledger.database, GraphCache())
        self.change_leader()

    def change_leader(self):
        self.scheduler = Scheduler(self.scheduler.epoch)
        connected = WorkerConnected(self.session, definitions=newest())
        self.pending += [self.loader.load_state(), connected]
        self.turn()

    def trial(self, run, *tasks, name="tried", **options):
        packed = pack_definition(Workflow(name, tasks, **options).content())
        command = SubmitTrial(self.now, run, name, newest(), packed, b"{}", run, 0, self.now)
        assert self.do(command) == "created"

    def put(self, text, dataset="shop", request=None, sender=""):
        request = request or f"put {len(self.log)}"
        return self.do(PutDataset(self.now, dataset, change(text, dataset), "ann", request, sender))

    def running(self):
        return [order.run for order in self.attempts.values()]

    def attempt_of(self, run):
        return next(key for key, order in self.attempts.items() if order.run == run)

    def given(self, run):
        """Returns the texts that the attempt of a run gets, or why it has to fail."""
        return self.given_to(self.attempt_of(run))

    def given_to(self, key):
        queries, run, index = self.queries(), self.attempts[key].run, self.attempts[key].index
        workflow, version, *_ = queries.run_inputs(run)
        graph = queries.graph(workflow, version)
        found, refusal = read_datasets(queries, graph, run, index, {})
        return refusal or [each.content and each.content.data.decode() for each in found]

    def end(self, run, *changes, state=AttemptState.SUCCEEDED, error=""):
        key = self.attempt_of(run)
        del self.attempts[key]
        return self.report_on(key, *changes, state=state, error=error)

    def report_on(self, key, *changes, state=AttemptState.SUCCEEDED, error=""):
        offers = [OfferChange(self.now, *key, each) for each in changes]
        report = ReportAttempt(self.now, *key, state, self.now, 0, error, (), None, 0, 0)
        return self.do(*offers, report)

    def latest(self, dataset="shop", sender=""):
        found = read_version(self.queries(), dataset, None, sender=sender)
        return found and (found.view.version, found.content.data.decode())

    def versions(self, dataset="shop"):
        return [each.version for each in reversed(read_versions(self.queries(), dataset)[1])]

    def state(self, run):
        return self.queries().run(run).state

    def warnings(self, run):
        sql = "SELECT text FROM run_warning WHERE run = ?"
        return [text for (text,) in self.ledger.database.query(sql, (run,))]

    def kept(self, *words):
        """Returns those of the words whose blobs the ledger refers to."""
        named = self.queries().referenced_blobs([blob(word) for word in words])
        return [word for word in words if blob(word) in named]
