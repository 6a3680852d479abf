"""Says how a workflow uses its tick, and so which of its ticks are dates that need a run.

Whatever isn't recognized as coarser counts as the exact time, so that no tick is lost.
"""

from __future__ import annotations

import datetime
import re
import zoneinfo
from collections.abc import Iterable, Iterator
from enum import IntEnum
from typing import NamedTuple

from grampus.domain.graph import templated_fields
from grampus.domain.schedules.planned_ticks import previous_tick
from grampus.domain.schedules.schedule import next_tick
from grampus.domain.templates.template import is_template, texts_in
from grampus.domain.workflow import Schedule, Workflow


class Grain(IntEnum):
    """The finest part of its tick that a workflow can see."""

    NOTHING = 0
    YEAR = 1
    MONTH = 2
    DAY = 3
    HOUR = 4
    EXACT = 5


class TickUse(NamedTuple):
    grain: Grain = Grain.NOTHING
    #: It uses `tick.start` or `tick.covered`, so its runs work on the time before their ticks.
    has_window: bool = False
    #: It uses `tick.covered`, so one run makes up for the ticks before it.
    catches_up: bool = False

    @property
    def is_dated(self) -> bool:
        return self.grain != Grain.NOTHING

    def is_date(self, schedule: Schedule, tick: int) -> bool:
        """Returns True if a planned tick is a date. Of consecutive ticks that render the same
        values, such as a poller's `tick.date`, only the last one is."""
        if self.grain in (Grain.NOTHING, Grain.EXACT):
            return self.is_dated
        neighbors = [next_tick(schedule, tick)]
        if self.has_window:
            neighbors.append(previous_tick(schedule, tick))
        own = self._seen(tick, schedule.tz)
        return any(each is None or self._seen(each, schedule.tz) != own for each in neighbors)

    def _seen(self, tick: int, tz: str) -> tuple[int, ...]:
        local = datetime.datetime.fromtimestamp(tick / 1000, zoneinfo.ZoneInfo(tz))
        return (local.year, local.month, local.day, local.hour)[: self.grain]


EVERY_TICK = TickUse(Grain.EXACT)

_EXPRESSION = re.compile(r"\{%-?\s*raw\s*-?%\}.*?endraw|(\{\{.*?\}\}|\{%.*?%\})", re.DOTALL)
_TICK = re.compile(
    r"""(?<![\w."'/-])tick(?=\s*[.\[])(?:\.(?P<end>start|end|covered)\b)?
    (?P<shifts>(?:\s*\|\s*shift\(\s*["'][-+\w]+["']\s*\))*)
    (?:\)?\.(?P<field>\w+)|\s*\|\s*(?P<filter>floor|strftime)\(\s*["'](?P<argument>[^"']*)["'])?""",
    re.VERBOSE,
)
_VARIABLE = re.compile(r"\bGRAMPUS_TICK(?:_(START|DATE|TZ))?\b")
_VARIABLES = {
    "": EVERY_TICK,
    "START": TickUse(Grain.EXACT, has_window=True),
    "DATE": TickUse(Grain.DAY),
    "TZ": TickUse(),
}
_FIELDS = {
    **dict.fromkeys(("date", "day", "weekday", "yesterday", "tomorrow"), Grain.DAY),
    **{"tz": Grain.NOTHING, "year": Grain.YEAR, "month": Grain.MONTH, "hour": Grain.HOUR},
}
_UNITS = {"y": Grain.YEAR, "mo": Grain.MONTH, "w": Grain.DAY, "d": Grain.DAY, "h": Grain.HOUR}
_FORMAT_CODES = {
    **dict.fromkeys("Yy", Grain.YEAR),
    **dict.fromkeys("mbB", Grain.MONTH),
    **dict.fromkeys("daAejuwFDGVUW", Grain.DAY),
    "H": Grain.HOUR,
}


def combine(uses: Iterable[TickUse]) -> TickUse:
    """Returns the use of something that has all of these."""
    grains, windows, catch_ups = zip(TickUse(), *uses, strict=True)
    return TickUse(max(grains), any(windows), any(catch_ups))


def use_in_definition(workflow: Workflow) -> TickUse:
    """Looks at the tasks and the defaults of params, but not at the schedules."""
    values = [part.value for task in workflow.tasks for part in templated_fields(task)]
    return use_in([values, [param.default for param in workflow.params]])


def use_in(value: object) -> TickUse:
    """Looks at all texts in a value."""
    return combine(use for text in texts_in(value) for use in _uses_in_text(text))


def _uses_in_text(text: str) -> Iterator[TickUse]:
    if "GRAMPUS_TICK" in text:
        yield from (_VARIABLES[name] for name in _VARIABLE.findall(text))
    if "tick" in text and is_template(text):
        for expression in _EXPRESSION.findall(text):
            for found in _TICK.finditer(expression):
                end = found["end"]
                yield TickUse(_grain_of(found), end in ("start", "covered"), end == "covered")


def _grain_of(found: re.Match[str]) -> Grain:
    if found["field"]:
        grains = [_FIELDS.get(found["field"], Grain.EXACT)]
    elif found["filter"] == "floor":
        grains = [_UNITS.get(found["argument"], Grain.EXACT)]
    elif found["filter"] == "strftime":
        codes = re.findall(r"%-?(.)", found["argument"])
        grains = [_FORMAT_CODES.get(code, Grain.EXACT) for code in codes]
    else:
        return Grain.EXACT
    # A shift by hours moves the moment at which the day changes, and so on.
    units = re.findall(r"\d([a-z]+)", found["shifts"])
    return max([Grain.NOTHING, *grains, *(_UNITS.get(unit, Grain.EXACT) for unit in units)])
