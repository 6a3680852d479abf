"""The stories of apply version 11: datasets, outdated dates, Airflow's assets, and health."""

import hashlib

import msgspec
from msgspec.structs import replace

from grampus.domain import workflow as w
from grampus.domain.airflow.assets import AssetEvent
from grampus.domain.airflow.facts import DagFacts, FileFacts, Settings, TaskFacts
from grampus.domain.airflow.requests import HandOver
from grampus.domain.datasets.versions import Change, Content, pack_hashes
from grampus.domain.health.condition import Condition
from grampus.domain.health.tracker import Notice, Record
from grampus.ledger.airflow.commands import HandOverTry
from grampus.ledger.assets.commands import OfferAssetEvents, PostAssetEvent
from grampus.ledger.backfills.commands import StartRepair
from grampus.ledger.datasets import commands as d
from grampus.ledger.dependents.commands import DependentTick, RepairOutdated, pack_ticks
from grampus.ledger.health.commands import RecordConditions
from grampus.ledger.homes.commands import PlaceHome
from grampus.ledger.homes.queries import read_home
from grampus.ledger.links import commands as links
from grampus.ledger.run_warnings.commands import WarnRun
from grampus.ledger.runs import commands as c
from grampus.sdk.deploying.airflow.translation import Folder, translate
from tests.promises.generated.definitions import MINUTE, valid
from tests.promises.generated.stories import Backfills, Graphs

_DATASETS = ("shop", "pages")
_ASSETS = tuple(w.Asset(f"s3://{name}", name) for name in "ab")


def hash_of(text):
    return hashlib.sha256(text.encode()).hexdigest()


class Datasets(Graphs):
    """Runs and trials read and write two datasets, while users put, restore and delete versions."""

    def moves(self):
        own = {self.offer: 35, self.put: 6, self.use_version: 20, self.store_records: 3}
        return super().moves() | own | {self.try_out: 3, self.warn: 2, self.record_condition: 5}

    def definition(self):
        def with_dataset(task):
            if not isinstance(task.action, w.Shell) or self.chance(0.4):
                return task
            option = "reads" if task.map else self.one_of("reads", "writes", "writes")
            return replace(task, **{option: {self.one_of(*_DATASETS): "data"}})

        plain = super().definition()
        return replace(plain, tasks=tuple(map(with_dataset, plain.tasks)))

    def _change(self, name):
        """Each letter stands for a blob, so versions share some."""
        text = "".join(self.rng.sample("abcd", 2))
        content = Content(hash_of(text), text.encode(), 2, 1)
        return Change(name, content, pack_hashes(map(hash_of, text)), added=1)

    def offer(self):
        name, session, n = self.pick("SELECT name, session, n FROM dataset_writer")
        change = self._change(name) if self.chance(0.9) else Change(name, None)
        self.do(d.OfferChange, session, n, change)

    def put(self):
        name = self.one_of(*_DATASETS)
        self.do(d.PutDataset, name, self._change(name), "ann", self.new_id())

    def use_version(self):
        name, trial, version = self.pick("SELECT name, trial, version FROM dataset_version")
        match self.one_of("read", "restore", "expire", "expire", "delete"):
            case "read":
                (run,) = self.pick("SELECT id FROM run WHERE ended IS NULL")
                self.do(d.RecordDatasetRead, run, name, trial, version)
            case "restore":
                self.do(d.RestoreDataset, name, version, "ann", self.new_id())
            case "expire":
                self.now += self.one_of(0, 3 * 24 * 60 * MINUTE)
                self.do(d.ExpireVersions, name, trial)
            case "delete":
                self.do(d.DeleteDataset, name)

    def store_records(self):
        name = "web.records"
        latest = "SELECT coalesce(max(version), 0) FROM dataset_version WHERE name = ?"
        (base,) = self.pick(latest, name)
        content, has_deleted = self._change(name).content, self.chance(0.3)
        new = pack_hashes([hash_of(str(base + 1))])
        old = pack_hashes([hash_of(str(base))] if has_deleted else [])
        self.do(d.StoreRecords, name, base, content, new, old, 1, has_deleted)

    def warn(self):
        (run,) = self.pick("SELECT id FROM run")
        self.do(WarnRun, run, self.one_of(None, 0), (self.one_of("empty", "zero"),))

    def record_condition(self):
        key = "worker_unreachable", self.one_of("w1", "w2")
        incident, is_over = "/".join(key), self.chance(0.4)
        record = Record(Condition(*key, "silent", "start it", since=self.now), True, incident, 1)
        changed, forgotten = ((), (key,)) if is_over else ((record,), ())
        notice = Notice(incident, is_over, "silent", "")
        self.do(RecordConditions, self.epoch, changed, forgotten, (notice,))


class Links(Backfills):
    """Each tick uses earlier ones. Reruns make it outdated, and users repair or accept that."""

    def moves(self):
        return super().moves() | {self.link: 80, self.accept: 3, self.repair_outdated: 3}

    def definition(self):
        wait = w.Task("a", w.Wait(after="load", tick="previous"))
        workflow = replace(super().definition(), tasks=(wait,))
        return valid(lambda: workflow, self.version)

    def link(self):
        run, index, opened, tick = self.pick(
            "SELECT run, idx, opened, tick FROM work JOIN run ON id = run WHERE work.kind = 'wait'"
        )
        first = tick - self.one_of(1, 1, 3) * MINUTE
        used = links.FoundLink(run, index, self.one_of("load", "load/a"), first, tick - MINUTE)
        self.do(links.LinkWait, used, opened, self.one_of("", "outdated"), self.chance(0.8))

    def accept(self):
        tick, used, revision = self.pick("SELECT tick, used, stale FROM tick_link WHERE stale > 0")
        self.do(links.AcceptDates, "load", (tick,), revision, self.one_of((), ((tick, used),)))

    def repair_outdated(self):
        (tick,) = self.pick("SELECT tick FROM tick_link WHERE stale > 0")
        what = f"bf-{self.new_id()}", "load", "load", self.version_of("load"), b"{}"
        start = StartRepair(self.now, *what, "all", tick, tick, 1, 1, 1, "ann", "")
        self.do(RepairOutdated, (start,), pack_ticks([[DependentTick(tick, "", "", ())]]))


class Assets(Graphs):
    """One DAG's events start another. Their tasks defer themselves, and their home moves."""

    def moves(self):
        own = {self.offer: 25, self.post: 5, self.pause: 5, self.hand_over: 12, self.place_home: 2}
        return super().moves() | own

    def definition(self):
        outlets = _ASSETS if self.chance(0.5) else ()
        task = TaskFacts("t", decides=True, outlets=outlets, retries=1, retry_delay=0)
        condition = w.AssetCondition(
            of=tuple(map(w.AssetCondition, _ASSETS)), is_any=self.chance(0.5)
        )
        dag = DagFacts("make", (task,)) if outlets else DagFacts("use", (task,), assets=condition)
        (verdict,) = translate([FileFacts("dags.py", (dag,))], Folder(Settings(3)))
        return verdict.workflow

    def params(self):
        return b"{}"

    def _attempt(self):
        return self.pick("SELECT run, 't', attempt FROM attempt WHERE ended IS NULL")

    def _event(self):
        return AssetEvent(self.one_of(*_ASSETS), {"at": self.now})

    def offer(self):
        self.do(OfferAssetEvents, *self._attempt(), msgspec.json.encode([self._event()]))

    def post(self):
        event = self._event()
        self.do(PostAssetEvent, "", event.asset.name, msgspec.json.encode(event))

    def pause(self):
        self.do(c.PauseSchedule, "use", self.chance(0.2), "ann")

    def hand_over(self):
        phase = self.one_of("", "start", "trigger", "resume")
        self.do(HandOverTry, *self._attempt(), HandOver(phase, due=self.now + 1_000))

    def place_home(self):
        (run,) = self.pick("SELECT id FROM run WHERE ended IS NULL")
        worker = self.one_of("w1", "w2")
        number = read_home(self.ledger.database, "dags").number + self.one_of(0, 1, 1)
        self.apply(c.encode_command(PlaceHome("dags", number, f"f-{worker}", worker, True, run)))
