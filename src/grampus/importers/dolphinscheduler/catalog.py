"""All workflows of an import, which refer to each other by codes."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import cached_property

from grampus.domain.schedules.schedule import check_schedule
from grampus.domain.workflow import Schedule
from grampus.errors import InvalidInput, Problem
from grampus.importers.dolphinscheduler.export import Export, Part, TaskDefinition
from grampus.importers.dolphinscheduler.graph import Graph
from grampus.importers.dolphinscheduler.params import Globals
from grampus.importers.dolphinscheduler.schedule import convert_quartz
from grampus.importers.dolphinscheduler.settings import Settings
from grampus.importers.draft import Names, Unconvertible

SUB_WORKFLOWS = ("SUB_PROCESS", "SUB_WORKFLOW")


class _SubWorkflow(Part, frozen=True):
    workflow_definition_code: int


class Entry:
    """One workflow."""

    def __init__(self, export: Export, name: str) -> None:
        self.export, self.name = export, name
        tasks = json.dumps(
            [task.task_params for task in export.task_definition_list], ensure_ascii=False
        )
        texts = [tasks, *(each.text for each in export.workflow_definition.global_params)]
        #: The names of the parameters that it uses, or that a workflow below it uses.
        self.uses = set(re.findall(r"[$!]\{([^{}]+)\}", "\n".join(texts)))
        for task in export.task_definition_list:
            if task.task_type == "DATAX":
                self.uses.update(re.findall(r"\$(\w+)", str(task.task_params)))
        #: The workflows that start it.
        self.parents: list[Entry] = []
        #: The global parameters of the workflows above it.
        self.offered: set[str] = set()

    @cached_property
    def graph(self) -> Graph:
        return Graph(self.export)

    @cached_property
    def globals(self) -> Globals:
        return Globals(self.export, sorted(self.offered & self.uses))


class Catalog:
    def __init__(self, exports: Sequence[Export], settings: Settings) -> None:
        """Raises InvalidInput."""
        _check_new_names(exports, settings)
        self.settings = settings
        #: Shared by the `Passwords` of all tasks.
        self.secrets: dict[str, tuple[str, str]] = {}
        self.entries: dict[int, Entry] = {}
        names = Names()
        for export in exports:
            definition = export.workflow_definition
            if known := self.entries.get(definition.code):
                text = f"{definition.name} has the code of a workflow in {known.export.source}"
                raise InvalidInput([Problem(f"{text}: import only one of them", export.source)])
            name = Names().add(definition.name, "workflow")
            if not definition.name.isascii() or name == "workflow":
                # What is left of such names is often the same.
                name = f"{name[:24]}_{definition.code}"
            name = settings.names.get(definition.name, name)
            name = settings.names.get(str(definition.code), name)
            self.entries[definition.code] = Entry(export, names.add(settings.prefix + name, name))
        self._share_params()

    def _share_params(self) -> None:
        """A sub-workflow sees the global parameters of all workflows above it."""
        pairs = [
            (entry, child) for entry in self.entries.values() for child in self._children(entry)
        ]
        for parent, child in pairs:
            child.parents.append(parent)
        has_changed = True
        while has_changed:
            has_changed = False
            for parent, child in pairs:
                own = {each.prop for each in parent.export.workflow_definition.global_params}
                if not (own | parent.offered <= child.offered and child.uses <= parent.uses):
                    child.offered |= own | parent.offered
                    parent.uses |= child.uses
                    has_changed = True

    def _children(self, entry: Entry) -> Iterator[Entry]:
        for task in entry.export.task_definition_list:
            if task.task_type in SUB_WORKFLOWS and task.flag == "YES":
                with suppress(Unconvertible):  # The conversion of the task reports it.
                    yield self.started_by(task)

    def started_by(self, task: TaskDefinition) -> Entry:
        return self.find(task.params(_SubWorkflow).workflow_definition_code)

    def find(self, code: int) -> Entry:
        if code not in self.entries:
            raise Unconvertible(
                f"it needs the workflow {code}: export it too, and import both together"
            )
        return self.entries[code]

    def inherited_ticks(self, entry: Entry) -> Schedule:
        """Like `ticks_of`, but a sub-workflow without a schedule has the ticks of its parents."""
        found = [entry]
        for each in found:  # The list grows during the loop.
            if each.export.schedule is None:
                found += [parent for parent in each.parents if parent not in found]
        schedules = {self.ticks_of(each) for each in found if each.export.schedule is not None}
        return schedules.pop() if len(schedules) == 1 else self.ticks_of(entry)

    def ticks_of(self, entry: Entry) -> Schedule:
        """Returns the schedule of a workflow, without its start and end. Raises Unconvertible."""
        timing = entry.export.schedule
        if timing is None:
            raise Unconvertible(f"a wait compares planned ticks, and {entry.name} has no schedule")
        tz = timing.timezone_id or self.settings.tz
        schedule = Schedule(cron=convert_quartz(timing.crontab), tz=tz)
        if any(check_schedule(schedule)):
            raise Unconvertible(f"the schedule of {entry.name} cannot be used")
        return schedule


def _check_new_names(exports: Sequence[Export], settings: Settings) -> None:
    definitions = [export.workflow_definition for export in exports]
    known = {key for each in definitions for key in (each.name, str(each.code))}
    taken = Names()
    for old, new in settings.names.items():
        if old not in known:
            raise InvalidInput([Problem(f"--rename: no workflow has the name or code {old}")])
        if taken.add(new, "workflow") != new:
            text = "use a unique name of up to 56 letters, digits and _, with a letter first"
            raise InvalidInput([Problem(f"--rename {old}={new}: {text}")])
