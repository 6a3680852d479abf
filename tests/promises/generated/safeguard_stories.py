"""The stories of apply version 12: drafts, accepted dates, renames, teams and holdouts."""

import hashlib

from msgspec.structs import replace

from grampus.domain import workflow as w
from grampus.domain.access.roles import Grant, Role
from grampus.ledger.access.commands import AddPerson
from grampus.ledger.datasets.commands import ExpireEarly, ExpireTurns
from grampus.ledger.dates.commands import AcceptTicks
from grampus.ledger.holdouts.commands import RecordScore, SubmitHoldoutRun
from grampus.ledger.isolation.commands import SetIsolation
from grampus.ledger.models.commands import AddVersionWithHoldout
from grampus.ledger.runs.commands import ApplyWorkflow2
from grampus.ledger.services.commands import ApplyService, RecordFindings
from tests.promises.generated.data_stories import Datasets
from tests.promises.generated.definitions import MINUTE
from tests.promises.generated.stories import Backfills, Services


class Drafts(Datasets):
    """Atomic runs beside others, while turns expire and teams are isolated."""

    def moves(self):
        return super().moves() | {self.expire_turns: 2, self.expire_early: 2, self.isolate: 2}

    def definition(self):
        return replace(super().definition(), atomic=self.chance(0.6))

    def expire_turns(self):
        self.now += self.one_of(0, 25 * 60 * MINUTE)
        self.do(ExpireTurns)

    def expire_early(self):
        self.do(ExpireEarly, *self.pick("SELECT name FROM dataset_version"))

    def isolate(self):
        self.do(AddPerson, self.new_id(), (Grant(Role.AUTHOR, self.one_of("t*", "top", "c*")),))
        self.do(SetIsolation, self.one_of("on", "off", "required"))


class Dates(Datasets, Backfills):
    """Ticks and backfills use datasets, while users accept dates and rename the workflow."""

    def moves(self):
        return super().moves() | {self.accept: 3, self.rename: 0.5, self.try_out: 0}

    def accept(self):
        first = 1_800_000_000_000 - self.rng.randint(1, 7) * MINUTE
        ticks = (first, first + MINUTE)[: self.rng.randint(1, 2)]
        self.do(AcceptTicks, "load", first, ticks[-1], ticks, (), self.chance(0.5))

    def rename(self):
        renamed = replace(self.definition(), name=self.new_id(), renamed_from="load")
        self.do(ApplyWorkflow2, *self.packed(renamed))
        self.publish()


class Holdouts(Services):
    """A service follows a model's alias, and the leader scores the versions."""

    def moves(self):
        return super().moves() | {self.add_version: 8, self.score: 5, self.record_findings: 10}

    def publish(self):
        self.add_version()
        endpoint = w.Endpoint(repeat=self.chance(0.5))
        task = w.Task("main", w.Serve("m", alias="prod"), slots=0, lease=-1, endpoint=endpoint)
        service = w.Workflow("web", (task,), service=w.Service(compares=self.chance(0.8)))
        self.do(ApplyService, *self.packed(service), 1, "ann")

    def add_version(self):
        content = hashlib.sha256(b"%d" % self.rng.randrange(8))
        files = content.hexdigest(), "onnx", 1, 1, content.digest()
        self.do(AddVersionWithHoldout, "m", *files, None, False, {}, None, "prod", None, "ann")

    def _metrics(self):
        return self.one_of((), (("holdout_r2", self.rng.random()),))

    def score(self):
        trial = w.Workflow("m.holdout", (w.Task("a", w.Python(w.HOLDOUT_CALL)),))
        request = b"{}", self.new_id(), 0, self.now
        self.do(SubmitHoldoutRun, self.new_id(), *self.packed(trial), *request, "m")
        self.do(RecordScore, "m", self.rng.randint(1, 8), "scored", self._metrics())

    def record_findings(self):
        live, version, since = self.pick("SELECT live, version, step_since FROM service")
        revision = self.one_of((live, None), (version, since))
        self.do(RecordFindings, "web", *revision, "they agree", self._metrics(), "scored")
