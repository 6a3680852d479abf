"""Finds out from a definition how a workflow uses its tick.

Whatever isn't recognized as coarser counts as the exact time, so that no tick is lost.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from grampus.domain.graph import templated_fields
from grampus.domain.schedules.tick_use import EVERY_TICK, Grain, TickUse, combine
from grampus.domain.templates.template import is_template, texts_in
from grampus.domain.workflow import Workflow

_EXPRESSION = re.compile(r"\{%-?\s*raw\s*-?%\}.*?endraw|(\{\{.*?\}\}|\{%.*?%\})", re.DOTALL)
_TICK = re.compile(
    r"""(?<![\w."'/-])tick(?=\s*[.\[])(?:\.(?P<end>start|end|covered)\b)?
    (?P<shifts>(?:\s*\|\s*shift\(\s*["'][-+\w]+["']\s*\))*)
    (?:\)?\.(?P<field>\w+)|\s*\|\s*(?P<filter>floor|strftime)\(\s*["'](?P<argument>[^"']*)["'])?""",
    re.VERBOSE,
)
_VARIABLE = re.compile(r"\bGRAMPUS_TICK(?:_(START|END|DATE|TZ))?\b")
_VARIABLES = {
    "": EVERY_TICK,
    "END": EVERY_TICK,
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
