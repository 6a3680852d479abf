"""The stories of apply version 15: repairs, dates that queue, files of projects, and choices."""

from grampus.domain.schedules.tick_rules import with_tick_rules  # Only the release has it.
from msgspec.structs import replace

from grampus.domain.access.roles import Grant, Role
from grampus.domain.schedules.window import Window
from grampus.ledger.access.commands import AddPerson
from grampus.ledger.backfills.repair_commands import BeginRepair, Scope
from grampus.ledger.deployments.commands import ApplyFromProject
from grampus.ledger.keys.commands import BeginSession, BeginWithKey
from grampus.ledger.links.commands import CloseLinks
from grampus.ledger.runs import commands as c
from grampus.ledger.runs.date_commands import FireDate
from grampus.ledger.vault.commands import AddVaultKey, PutForAll, PutItem
from grampus.ledger.windows.commands import NoteTickRead
from grampus.scheduler.starts.repair_planner import RepairPlanner
from tests.promises.generated.data_stories import Datasets
from tests.promises.generated.definitions import MINUTE
from tests.promises.generated.ruled_stories import DataRules
from tests.promises.generated.stories import Schedules


class Repairs(DataRules):
    """The leader repairs the dates that have failed, are missing, or have read older rows."""

    def moves(self):
        # Expiring a version would skip days, and leave thousands of dates to plan.
        return super().moves() | {self.begin_repair: 4, self.repair: 15, self.use_version: 0}

    def begin_repair(self):
        scope = Scope("load", allowed=("load",), may_append=self.chance(0.5))
        self.do(BeginRepair, f"bf-{self.new_id()}", scope, "ann")

    def repair(self):
        for each in RepairPlanner().next_commands(self.queries, self.now, self.epoch):
            self.apply(c.encode_command(each))


class QueuedDates(Schedules):
    """Most versions have the rules for ticks, and tasks show that they depend on their dates."""

    def moves(self):
        return super().moves() | {self.read_tick: 3, self.close_links: 3}

    def definition(self):
        plain = super().definition()
        if self.chance(0.5):
            plain = replace(plain, schedule=replace(plain.schedule, overlap=None, missed=None))
        return with_tick_rules(plain) if self.chance(0.8) else plain

    def do(self, kind, *fields):
        if kind is not c.FireTick:
            return super().do(kind, *fields)
        end, repeats = fields[3], "it repeats a date" if self.chance(0.1) else ""
        return super().do(FireDate, *fields, Window(end, "UTC", end - MINUTE, "load"), repeats)

    def read_tick(self):
        attempt = self.pick("SELECT session, n FROM attempt WHERE ended IS NULL")
        self.do(NoteTickRead, *attempt, self.chance(0.5))

    def close_links(self):
        run, tick = self.pick("SELECT id, tick FROM run WHERE ended IS NULL")
        self.do(CloseLinks, run, tick - MINUTE, tick, {"other": (tick, tick)})


class Projects(Datasets):
    """Files of two projects are published, while users come, store secrets and register."""

    def moves(self):
        own = {self.publish_file: 8, self.add_user: 1, self.put_secret: 4, self.register: 4}
        return super().moves() | own

    def publish_file(self):
        member = c.ApplyWorkflow2(self.now, *self.packed(self.definition()))
        self.do(ApplyFromProject, member.name, self.one_of("shop", "mill"), "flows.py", member)

    def add_user(self):
        self.do(AddPerson, self.new_id(), (Grant(Role.AUTHOR, self.one_of("t*", "c*")),))

    def put_secret(self):
        self.do(AddVaultKey, "key", "root", b"wrapped", "")
        kind, scope = self.one_of((PutForAll, "*"), (PutItem, "*"), (PutItem, "t*"))
        name = f"secrets.{self.one_of(*'abc')}"
        self.do(kind, name, scope, "secret", {}, "key", b"sealed", None, "ann")

    def register(self):
        begin = BeginSession(self.now, self.new_id(), "search", 60_000)
        key = b"/members/search/%d" % self.rng.randrange(3)
        self.apply(c.encode_command(BeginWithKey(begin, key, b"a:1")))
