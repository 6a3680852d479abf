"""The stories of apply version 13: partitions, windows, kept events, batches and repeated steps."""

from contextlib import suppress

from msgspec.structs import replace

from grampus.domain import workflow as w
from grampus.domain.datasets.options import partition_templates, with_normal_folders
from grampus.domain.datasets.partitions import Partition, PartitionChange
from grampus.domain.flow.conditions import Scope
from grampus.domain.flow.elements import FIRST_ELEMENT, element_index
from grampus.domain.flow.partitions import name_partitions
from grampus.domain.schedules.window import Window
from grampus.errors import Refused
from grampus.ledger.datasets import commands as d
from grampus.ledger.datasets.undo_plan import plan_undo
from grampus.ledger.deployments.commands import FileChanges, RecordFileChanges
from grampus.ledger.pools.commands import SetPoolRate
from grampus.ledger.run_warnings import commands as warnings
from grampus.ledger.runs import commands as c
from grampus.ledger.runs import flow_commands as f
from grampus.ledger.runs.apply.datasets.partition_stages import attempt_stage
from grampus.ledger.runs.dataset_rows import read_selectors
from grampus.ledger.services.commands import RepeatSteps
from grampus.ledger.topics.commands import FireEvent, FireInGroup, PublishEvent, SettleEvents
from grampus.ledger.topics.queries import next_events
from grampus.ledger.windows.commands import AcceptWindows, FireTickWindow
from tests.promises.generated.data_stories import Datasets, hash_of
from tests.promises.generated.definitions import MINUTE, OVERLAPS, valid
from tests.promises.generated.stories import Backfills, Graphs, Services

_DAYS = ("d=0", "d=1", "d=2", "d=3")
_OF_DATE = "shop/d={{ params.day }}"


class Partitions(Datasets, Backfills):
    """Dates write and read the days of a table, while users put, drop and take back some."""

    def moves(self):
        own = {self.put: 6, self.drop: 2, self.take_back: 3, self.undo: 3, self.sweep: 5}
        others = {self.tick: 10, self.use_version: 4, self.accept: 2, self.try_out: 1}
        return super().moves() | own | others | {self.store_records: 0, self.record_condition: 0}

    def definition(self):
        written = self.one_of(_OF_DATE, _OF_DATE, "shop/*")
        read = self.one_of(_OF_DATE, "shop/d=1", "shop", "shop@latest")
        shell, entry = w.Shell("true"), w.DatasetWrite("data", replace=self.chance(0.5))
        writers = (
            w.Task("a", shell, writes={written: entry}),
            w.Task("a", shell, writes={"shop/d={{ item }}": entry}, map=[1, 2]),
        )
        reader = w.Task("b", shell, after=("a",), reads={read: "data"})
        tasks = tuple(map(with_normal_folders, (self.one_of(writers[0], *writers), reader)))
        plain = Backfills.definition(self)
        params = (*plain.params, w.Param("day", "int", 0))
        workflow = replace(plain, tasks=tasks, params=params, atomic=self.chance(0.2))
        return valid(lambda: workflow, self.version)

    def do(self, kind, *fields):
        if kind is c.FireTick:
            end = fields[3]
            return super().do(FireTickWindow, *fields, Window(end, "UTC", end - MINUTE, "load"))
        return super().do(kind, *fields)

    def _decide(self, run, index, opened):
        task = self.graph_of(run).task(index)
        if index < FIRST_ELEMENT and partition_templates(task):
            (tick,) = self.pick("SELECT tick FROM run WHERE id = ?", run)
            params = {"day": tick // MINUTE % len(_DAYS)}
            scope = Scope(run, "load", 1, params, tick, "UTC", {}, {})
            own, *elements = map(bytes, name_partitions(task, scope).rows)
            rows = [(element_index(index, number), row) for number, row in enumerate(elements)]
            self.do(f.AddSelectors, self.epoch, run, index, opened, ((index, own), *rows))
        super()._decide(run, index, opened)

    def _stage(self, stage, days):
        """Returns the number of changes. A few of them delete their partition."""
        changes = []
        for day in days:
            root = hash_of(self.one_of(*"abcd"))
            blob = bytes.fromhex(root)
            partition = Partition(day, root, 2, 1, blob)
            kept, deleted = PartitionChange(day, partition, blob), PartitionChange(day, None)
            changes.append(kept if self.chance(0.9) else deleted)
        self.do(d.StagePartitions, "shop", stage, tuple(changes))
        return len(changes)

    def _some_days(self):
        return sorted(self.rng.sample(_DAYS, self.rng.randint(1, 2)))

    def offer(self):
        session, n, run, index = self.pick(
            "SELECT session, n, a.run, a.task FROM dataset_writer JOIN attempt a USING (session, n)"
        )
        named = read_selectors(self.ledger.database, run, index, "shop") or ()
        days = [each for each in named if each != "*"] or self._some_days()
        count = self._stage(attempt_stage(session, n), days)
        self.do(d.OfferPartitions, session, n, "shop", count, 1, 1)

    def put(self):
        stage = self.new_id()
        count = self._stage(stage, self._some_days())
        self.do(d.PutPartitions, "shop", stage, count, 1, 1, "ann", stage)

    def drop(self):
        self.do(d.DeletePartitions, "shop", (self.one_of(*_DAYS, "d=*"),), "ann", self.new_id())

    def take_back(self):
        (version,) = self.pick("SELECT version FROM dataset_version WHERE trial = ''")
        self.do(d.RestorePartitions, "shop", version, (self.one_of(*_DAYS),), "ann", self.new_id())

    def undo(self):
        (run,) = self.pick("SELECT id FROM run WHERE ended IS NOT NULL ORDER BY seq DESC LIMIT 4")
        with suppress(Refused):
            reversals = tuple(plan_undo(self.queries, run))
            self.do(d.UndoWrites, run, reversals, self._change("shop").content, "ann")

    def sweep(self):
        self.do(d.SweepPartitions)

    def accept(self):
        tick = 1_800_000_000_000 - self.rng.randint(1, 7) * MINUTE
        dates = "load", tick, tick, (tick,), (), self.chance(0.5)
        self.do(AcceptWindows, *dates, "", tick - MINUTE)


class KeptEvents(Graphs):
    """Pauses and errors stop the events of a few groups, and users replay or discard them."""

    def moves(self):
        own = {self.send: 30, self.fire: 50, self.pause: 5, self.settle: 6}
        return super().moves() | own | {self.submit: 0, self.try_out: 0}

    def definition(self):
        overlap, by = self.one_of(*OVERLAPS, "latest"), self.one_of("", "{{ event.boat }}")
        schedule = w.Schedule(event="boats", overlap=overlap, overlap_by=by)
        params, tasks = (w.Param("n", "int", 1),), (w.Task("a", w.Shell("true")),)
        return w.Workflow("moor", tasks, params=params, schedule=schedule)

    def send(self):
        self.do(PublishEvent, "boats", "", b"{}")

    def fire(self):
        event = self.one_of(*next_events(self.queries, "moor", 1))
        outcome = self.one_of("run", "run", "run", "skipped", "failed")
        start = (self.params(), outcome, "") if outcome == "run" else (None, outcome, "no boat")
        fields = self.epoch, "moor", event.version, event.event, self.new_id(), *start
        if event.schedule.overlap_by:
            self.do(FireInGroup, f"boat {event.event % 3}", FireEvent(self.now, *fields))
        else:
            self.do(FireEvent, *fields)

    def pause(self):
        self.do(c.PauseSchedule, "moor", self.chance(0.3), "ann")

    def settle(self):
        self.do(SettleEvents, "moor", 0, 10**9, self.chance(0.3), "ann")


class Batches(Graphs):
    """Maps run in batches, a pool has a rate, and attempts report what they share and move."""

    def moves(self):
        own = {self.mark: 20, self.record_use: 10, self.set_rate: 2, self.compare_bundles: 2}
        return super().moves() | own

    def definition(self):
        tasks = (
            w.Task("a", w.Python("flows:a"), map=[1, 2, 3], batch=2, max_failed=1),
            w.Task("b", w.Python("flows:b"), after=("a",), pool=w.PoolClaim("db")),
        )
        params = (w.Param("n", "int", 1),)
        return w.Workflow("top", tasks, params=params, bundle=hash_of(self.one_of(*"abc")))

    def mark(self):
        key = self.pick("SELECT run, idx, opened FROM work WHERE kind = 'collect'")
        outcome = self.one_of((b"", (), ""), (b"\0\1\0", ("element 1: bad",), "one has failed"))
        self.do(f.MarkBatches, self.epoch, *key, *outcome)

    def record_use(self):
        attempt = self.pick("SELECT session, n FROM attempt WHERE ended IS NULL")
        self.do(warnings.RecordProcess, *attempt, warnings.ProcessUse(("a",), 1))
        self.do(warnings.RecordTransfers, *attempt, warnings.Transfers(1, 2, 3, 4))

    def set_rate(self):
        self.do(SetPoolRate, "db", self.rng.randint(1, 2), "ann", self.one_of("", "2/m"))

    def compare_bundles(self):
        old, new = map(hash_of, self.rng.sample("abc", 2))
        self.do(RecordFileChanges, old, new, FileChanges(self.rng.randbytes(16), b""))


class Probations(Services):
    """A version on probation goes back to its first step."""

    def moves(self):
        return super().moves() | {self.repeat_steps: 10}

    def repeat_steps(self):
        on_probation = self.pick("SELECT service, version FROM service_probation")
        self.do(RepeatSteps, *on_probation, "it refuses requests")
