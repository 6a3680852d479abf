"""The stories of apply version 14: the five rules of data, pauses that end, and exports."""

import msgspec
from msgspec.structs import replace

from grampus.domain.values.export import export_workflow
from grampus.ledger.outputs.commands import SubmitExport
from grampus.ledger.pauses.commands import EndPause, PauseProject, PauseUntil
from grampus.ledger.runs import commands as c
from tests.promises.generated.definitions import MINUTE
from tests.promises.generated.growing_stories import Partitions
from tests.promises.generated.stories import Schedules


class DataRules(Partitions):
    """Most versions of the workflow follow the five rules, and some the earlier ones."""

    def definition(self):
        return replace(super().definition(), data_rules=self.one_of(3, 3, 3, 0))


class PauseEnds(Schedules):
    """Schedules, workflows and projects pause for a while, and users download results."""

    def moves(self):
        own = {self.pause_until: 8, self.end_pause: 8, self.pause_project: 4, self.export: 5}
        return super().moves() | own | {self.pause_workflow: 1}

    def _end(self):
        return self.now + self.rng.randint(1, 3) * MINUTE

    def pause_until(self):
        kind = self.one_of("schedule", "workflow")
        self.do(PauseUntil, kind, "load", self._end(), "ann", self.chance(0.5))

    def end_pause(self):
        kind, until = self.pick(
            "SELECT 'schedule', paused_until FROM schedule WHERE paused_until"
            " UNION SELECT 'workflow', paused_until FROM workflow WHERE paused_until"
        )
        self.do(EndPause, kind, "load", self.one_of(until, until, until - 1))

    def pause_project(self):
        paused = self.chance(0.5)
        until = self._end() if paused and self.chance(0.5) else None
        self.do(PauseProject, "shop", ("load",), paused, until, "ann")

    def pause_workflow(self):
        self.do(c.PauseWorkflow, "load", self.chance(0.3))

    def export(self):
        (source,) = self.pick("SELECT id FROM run WHERE workflow = 'load' AND state = 'SUCCEEDED'")
        flow, run = self.definition(), self.new_id()
        made = export_workflow(flow, flow.tasks[0], "default", "csv")
        params = msgspec.json.encode({"run": source, "task": "a"})
        definition = made.name, 14, c.pack_definition(made.content())
        self.do(SubmitExport, run, *definition, params, run, 0, self.now)
