"""Plays histories on the ledger and the scheduler of whichever release Python imports.

As a program, it reads a list of [seed, loader] as JSON, and prints what the reports got.
"""

from typing import NamedTuple

from grampus.domain.datasets.versions import Change, Content, pack_hashes
from grampus.domain.run import AttemptState
from grampus.domain.workflow import Schedule, Shell, Task, Wait, Workflow
from grampus.ids import BACKFILL_PREFIX, content_hash
from grampus.ledger.backfills.commands import FireBackfill, StartBackfill
from grampus.ledger.commands import RaiseVersion, Refusal
from grampus.ledger.datasets.commands import OfferChange, PutDataset
from grampus.ledger.links.commands import FoundLink, LinkWait
from grampus.ledger.runs.commands import ApplyWorkflow2, SubmitRun, pack_definition
from grampus.ledger.runs.flow_commands import DecideTasks, DecideWaits, Decision, WaitDecision
from grampus.ledger.topics.commands import FireEvent, PublishEvent
from grampus.ledger.versions import newest
from grampus.scheduler.workers.given_datasets import read_datasets
from tests.promises.readers.histories import REPORTS, generate, load
from tests.promises.readers.model import Model
from tests.support.worlds.world import World

PARAMS, OTHER_PARAMS = b'{"region":"eu"}', b'{"region":"us"}'
AWAITED = {"waits": "load", "waits_for_task": "load/copy"}


class Report(NamedTuple):
    rows: list[str]
    warnings: list[str]


def change(rows):
    data = " ".join(rows).encode()
    return Change("stock", Content(content_hash(data), data, len(data), 1), pack_hashes([]))


class Player(World):
    def __init__(self, loader):
        super().__init__()
        self.loader_kind, self.db = loader, self.ledger.database
        self.do(RaiseVersion(self.now, newest()))
        nothing, reads = Shell("true"), {"stock": "data"}
        copy = Task("copy", nothing, writes=reads, when="{{ true }}")
        schedules = {"night": Schedule(cron="0 0 1 1 *"), "push": Schedule(event="stock")}
        self.publish("load", copy, Task("check", nothing, ("copy",)), schedules=schedules)
        self.publish("relay", Task("pass", nothing), schedule=Schedule(after=("load",)))
        for name, upstream in (("follows", "load"), ("follows_relay", "relay")):
            send = Task("send", nothing, reads=reads)
            self.publish(name, send, schedule=Schedule(after=(upstream,)))
        for name, awaited in AWAITED.items():
            send = Task("send", nothing, ("ready",), reads=reads)
            self.publish(name, Task("ready", Wait(after=awaited)), send)
        self.rows, self.relayed = ["opening"], set()
        self.do(PutDataset(self.now, "stock", change(self.rows), "ann", "seed"))

    def do(self, *commands):
        answer = self.propose(*commands)[-1]
        assert not isinstance(answer, Refusal), answer
        self.turn()
        return answer

    def publish(self, name, *tasks, **options):
        packed = pack_definition(Workflow(name, tasks, **options).content())
        self.do(ApplyWorkflow2(self.now, name, newest(), packed))

    def submit(self, run, workflow, date, params=b"{}"):
        self.do(SubmitRun(self.now, run, workflow, 1, params, run, 0, date or self.now))

    def finish(self, state=AttemptState.SUCCEEDED):
        (attempt,) = self.attempts
        self.report(*attempt, state)
        self.turn()

    def start_load(self, run, kind, date):
        leader = self.now, self.scheduler.epoch
        if kind == "backfill":
            id = BACKFILL_PREFIX + run
            what = "load/night", "load", 1, b"{}", "all", date, date, 1, 1, 9, "ann"
            self.do(StartBackfill(self.now, id, *what))
            self.do(FireBackfill(*leader, id, False, date, 0, date, None, run, PARAMS, ""))
        elif kind == "event":
            event, _ = self.do(PublishEvent(self.now, "stock", run, b"{}"))
            self.do(FireEvent(*leader, "load/push", 1, event, run, PARAMS, "run", ""))
        else:
            self.submit(run, "load", date, OTHER_PARAMS if kind == "other_params" else PARAMS)

    def write(self, number, kind, date):
        if kind != "skipped":
            self.rows = load(self.rows, number, self.loader_kind)
        if kind == "put":
            self.do(PutDataset(self.now, "stock", change(self.rows), "ann", str(number)))
            return
        self.start_load(f"run{number}", kind, date)
        work = self.db.one("SELECT run, idx, opened FROM work")
        decision = Decision(*work, "skip" if kind == "skipped" else "go")
        self.do(DecideTasks(self.now, self.scheduler.epoch, (decision,)))
        if kind != "skipped":
            self.do(OfferChange(self.now, *next(iter(self.attempts)), change(self.rows)))
            self.finish()
            fails = kind == "hand_that_fails"
            self.finish(AttemptState.FAILED if fails else AttemptState.SUCCEEDED)
        if date and date not in self.relayed:  # A follower only starts for the first success.
            self.relayed.add(date)
            self.submit(f"relay{number}", "relay", date)
            self.finish()

    def read(self, number, workflow, date):
        run = f"run{number}"
        self.submit(run, workflow, date)
        if workflow in AWAITED:
            opened = self.db.value("SELECT opened FROM work")
            link = LinkWait(self.now, FoundLink(run, 0, AWAITED[workflow], date, date), opened)
            decision = WaitDecision(run, 0, opened, "done")
            self.do(link, DecideWaits(self.now, self.scheduler.epoch, (decision,)))
        queries = self.queries()
        graph = queries.graph(workflow, 1)
        (given,), _ = read_datasets(queries, graph, run, graph.index["send"], {})
        self.finish()
        sql = "SELECT text FROM run_warning WHERE run = ? AND task = ?"
        warnings = [text for (text,) in self.db.query(sql, (run, graph.index["send"]))]
        return Report(given.content.data.decode().split(), warnings)


def play(seed, loader):
    """Returns what each report got, in the order of the model's."""
    actions, player, reports = generate(seed), Player(loader), []
    possible = Model(loader).play(actions)
    for number, (kind, date) in enumerate(actions):
        player.now += 1
        if kind not in REPORTS:
            player.write(number, kind, date)
        elif number in possible:
            reports.append(player.read(number, kind, date))
    player.ledger.close()
    return reports
