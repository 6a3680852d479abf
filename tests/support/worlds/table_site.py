"""A `Site` with the partitioned dataset `sales`. A partition's text is its one blob."""

from __future__ import annotations

from grampus.domain.datasets.options import partition_templates
from grampus.domain.datasets.partitions import Partition, PartitionChange, decode_partitions
from grampus.domain.flow.conditions import Scope
from grampus.domain.flow.elements import FIRST_ELEMENT, element_index
from grampus.domain.flow.partitions import name_partitions
from grampus.domain.workflow import DatasetRead, DatasetWrite, Shell, Task
from grampus.ledger.datasets.commands import (
    DeletePartitions,
    OfferPartitions,
    PutPartitions,
    RestorePartitions,
    StagePartitions,
    UndoWrites,
    in_pieces,
)
from grampus.ledger.datasets.expiry import next_expiries
from grampus.ledger.datasets.undo_plan import plan_undo
from grampus.ledger.runs.apply.datasets.partition_stages import attempt_stage
from grampus.ledger.runs.dataset_flow.drafts import line_of
from grampus.ledger.runs.dataset_rows import latest_key
from grampus.ledger.runs.flow_commands import AddSelectors
from grampus.ledger.runs.partition_rows import read_partitions
from grampus.scheduler.workers.given_datasets import read_datasets
from tests.support.worlds.datasets_site import Site, blob, change

TODAY, YESTERDAY, ITEM = "day={{ params.date }}", "day={{ params.before }}", "day={{ item }}"


def writes(*selectors, name="load", **options):
    entry = DatasetWrite("out", selectors) if selectors else "out"
    return Task(name, Shell("true"), writes={"sales": entry}, **options)


def reads(*selectors, name="report", dataset="sales", **options):
    entry = DatasetRead("in", partitions=selectors, allow_missing=True) if selectors else "in"
    return Task(name, Shell("true"), reads={dataset: entry}, **options)


class TableSite(Site):
    def __init__(self, slots=40, version=None):
        super().__init__(slots, version)
        self.db, self.texts = self.ledger.database, {}

    def _work(self, key, kind, task, date):
        if kind == "decide" and key[1] < FIRST_ELEMENT and partition_templates(task):
            scope = Scope(key[0], "w", 1, self.params_of(date), date, "UTC", {}, {})
            own, *elements = map(bytes, name_partitions(task, scope).rows)
            rows = [(element_index(key[1], number), row) for number, row in enumerate(elements)]
            self.do(AddSelectors(self.now, self.scheduler.epoch, *key, ((key[1], own), *rows)))
        super()._work(key, kind, task, date)

    def params_of(self, date):
        return {"date": date, "before": date - 1}

    def stage(self, key, texts, dataset="sales"):
        changes = []
        for name, text in texts.items():
            partition = None
            if text is not None:
                self.texts[blob(text)] = text
                fingerprint = bytes.fromhex(blob(text.partition("~")[0]))
                partition = Partition(name, blob(text), len(text), int(bool(text)), fingerprint)
            changes.append(PartitionChange(name, partition))
        for piece in in_pieces(changes):
            self.propose(StagePartitions(self.now, dataset, key, piece))

    def put_some(self, texts, depth=1, dataset="sales", **options):
        key = f"put {len(self.log)}"
        self.stage(key, texts, dataset)
        put = PutPartitions(self.now, dataset, key, len(texts), depth, 0, "ann", key, **options)
        return self.do(put)

    def drop(self, *selectors):
        return self.do(DeletePartitions(self.now, "sales", selectors, "ann", ""))

    def take_back(self, version, *selectors):
        return self.do(RestorePartitions(self.now, "sales", version, selectors, "ann", ""))

    def undo(self, run):
        reversals = tuple(plan_undo(self.queries(), run))
        return self.do(UndoWrites(self.now, run, reversals, change("").content, "ann"))

    def succeed(self, key, texts=None, dataset="sales", depth=0):
        self.attempts.pop(key, None)
        if texts is not None:
            self.stage(attempt_stage(*key), texts, dataset)
            depth = depth or next(iter(texts), "").count("/") + 1
            self.propose(OfferPartitions(self.now, *key, dataset, len(texts), depth, 0))
        answer = self.report_on(key)
        self.lead()
        return answer

    def play(self, workflow, date, *outcomes):
        """Each outcome is what a writer changes, or None for a reader's success."""
        run = self.start(workflow, date)
        self.lead()
        for texts in outcomes:
            self.succeed(self.attempt_of(run), texts)
        return run

    def graph_of(self, run):
        return self.queries().graph(*self.queries().run_inputs(run)[:2])

    def seen_by(self, key):
        """Returns the texts that an attempt gets, and its warnings."""
        run, index, blobs = self.attempts[key].run, self.attempts[key].index, {}
        task = self.queries(), self.graph_of(run), run, index
        found, refusal = read_datasets(*task, blobs)
        assert not refusal
        listed = found[0].partitions
        partitions = decode_partitions(listed.data or blobs[listed.hash]) if listed else []
        warnings = self.warnings(run)
        return {each.name: self.texts[each.hash] for each in partitions}, " ".join(warnings)

    def seen(self, run):
        self.lead()
        return self.seen_by(self.attempt_of(run))

    def table(self, version=None, run="", dataset="sales"):
        key = latest_key(self.db, dataset, line_of(self.db, run))
        found = read_partitions(self.db, key._replace(version=version or key.version))
        return {each.name: self.text_of(each.partition) for each in found or ()}

    def text_of(self, partition):
        return self.texts[partition.hash] if partition.size else ""

    def tidy(self):
        for _ in range(1_000):
            if not (commands := next_expiries(self.queries(), self.now)):
                return
            self.do(*commands)
        raise AssertionError("retention never ends")
