"""Refuses a read that breaks the rule of `own_partitions`, with a line for each meaning."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence

from msgspec import Struct
from msgspec.structs import replace

from grampus.domain.datasets.latest import LATEST
from grampus.domain.datasets.options import in_full
from grampus.domain.flow.own_partitions import (
    INSERTION,
    Dates,
    find_repeating,
    is_lookup,
    passes,
)
from grampus.domain.scalars.stored_reason import MAX_REASON_CHARS, storable_reason
from grampus.domain.templates.template import is_template, references_in
from grampus.domain.workflow import RESULT_CALL, DatasetRead, Python, Schedule, Task, Workflow

_ISO = "%Y-%m-%d"
#: The format of a level, by a pattern for the level. The first that matches counts.
_FORMATS = (
    (r"(.*=)?\d{4}-\d\d-\d\d", _ISO),
    (r"(.*=)?\d{4}-\d\d-\d\d[T _].*", f"{_ISO}*"),
    (r"(.*=)?(19|20)\d\d[01]\d[0-3]\d", "%Y%m%d"),
    (r"month=\d{4}-\d\d", "%Y-%m"),
    (r"year=.*", "%Y"),
    (r"month=0\d", "%m"),
    (r"month=.*", "%-m"),
    (r"day=0\d", "%d"),
    (r"day=\d\d?", "%-d"),
    (r"(day|date|dt|ds)=.*", _ISO),
)
_MONTH_SO_FAR = "tick.date | floor('mo') | through(tick.date)"


class DatedRead(Struct, frozen=True):
    """A read of a partitioned dataset, in runs with a date."""

    task: str
    dataset: str
    read: DatasetRead
    dates: list[Dates]
    #: The name of any partition, which shows the table's levels; "" if none is known.
    example: str = ""
    #: True if Python code of the workflow computes a name, so its author has never written the
    #: template.
    is_computed: bool = False
    #: The ticks of the dataset's writers, if somebody has looked for them.
    writers: Sequence[Schedule] = ()

    @classmethod
    def of(
        cls, workflow: Workflow, task: Task, dataset: str, dates: list[Dates], example: str
    ) -> DatedRead:
        read = in_full(task.reads[dataset])
        outputs = references_in(read.partitions).outputs
        actions = (
            [each.action for each in workflow.tasks if each.name in outputs] if outputs else []
        )
        is_computed = any(isinstance(x, Python) and x.call == RESULT_CALL for x in actions)
        return cls(task.name, dataset, read, dates, example, is_computed)

    def _is_allowed(self) -> bool:
        return passes(self.read, self.dates) or is_lookup(self.read, self.dates, self.writers)

    def refusal(self) -> str:
        """Returns "" if it passes."""
        if self._is_allowed():
            return ""
        return self._sentence(self._cures())

    def reason(self) -> str:
        """Like `refusal`, but leaves out the first cures while it is too long for a task's reason.
        A line that is cut off couldn't be pasted."""
        if self._is_allowed():
            return ""
        cures = self._cures()
        while len(cures) > 1 and len(self._sentence(cures)) > MAX_REASON_CHARS:
            del cures[next(each for each in ("list", "dated", "day") if each in cures)]
        return storable_reason(self._sentence(cures))

    def _sentence(self, cures: dict[str, str]) -> str:
        what = f"all of {self.dataset}"
        if names := find_repeating(self.read, self.dates):
            what = (
                f"{self.dataset}/{INSERTION.sub('…', names[0]) if self.is_computed else names[0]}"
            )
        return (
            f"{self.task} reads {what}, but each date must name its own partitions, or read"
            f" {LATEST}. In `reads`, write {'; '.join(cures.values())}"
        )

    def _cures(self) -> dict[str, str]:
        read, repeating = self.read, find_repeating(self.read, self.dates)
        others = tuple(name for name in read.partitions if name not in repeating)
        cures = {"day": "the tick into the partitions' names, if each date has its own"}
        # With several ticks a day, a day isn't a date's own.
        if passes(DatasetRead("", partitions=("{{ tick.date }}",)), self.dates):
            levels = _day_levels(self.example, repeating[0] if repeating else "")
            for cure, days, meaning in (
                ("day", "tick.date", "its own day"),
                ("list", _MONTH_SO_FAR, "the month so far"),
            ):
                name = _name_for(levels, days)
                if name and not (self.is_computed and references_in([name, others]).outputs):
                    entry = replace(read, partitions=tuple(dict.fromkeys((*others, name))))
                    cures[cure] = f"`{_line(self.dataset, entry)}` for {meaning}"
        latest = f"`{_line(self.dataset + LATEST, read)}`"
        dated = 'the partition and `"dated": True`'
        if self.is_computed:
            latest = f"`{LATEST}` after {self.dataset}"
            dated = f'`{{"folder": {_quoted(read.folder)}, "dated": True}}` in place of the folder'
        elif repeating and all(map(is_template, repeating)):
            dated = f"`{_line(self.dataset, replace(read, dated=True))}`"
        cures["latest"] = f"{latest} if today's data suits any date"
        cures["dated"] = f"or {dated} if a param, item or output gives the day"
        return cures


def _day_levels(example: str, name: str) -> list[tuple[str, bool]]:
    """Returns the levels that select a day, each with whether it is a format for `strftime`. The
    others keep what the reader's `name` has there."""
    # A template can contain slashes.
    masked = INSERTION.sub(lambda found: found[0].replace("/", "\0"), name)
    named = [level.replace("\0", "/") for level in masked.split("/")]
    levels = []
    for position, level in enumerate((example or INSERTION.sub("x", name)).split("/")):
        key = level[: level.find("=") + 1]
        format = next((x for pattern, x in _FORMATS if re.fullmatch(pattern, level)), "")
        kept = [each for each in named[position : position + 1] if key and each.startswith(key)]
        levels.append((key + format, True) if format else (kept[0] if kept else f"{key}*", False))
    return levels


def _name_for(levels: Sequence[tuple[str, bool]], days: str) -> str:
    """Returns the name that selects the result of the expression `days`, or "" if the levels don't
    tell days apart."""
    dated = [position for position, (_, is_format) in enumerate(levels) if is_format]
    if not dated:
        return ""
    texts, first, end = [text for text, _ in levels], dated[0], dated[-1] + 1
    format = "/".join(texts[first:end])
    if "%Y" not in format or not re.search("%-?d", format) or is_template(format):
        return ""
    if format.count("%") == _ISO.count("%") and _ISO in format:
        middle = format.replace(_ISO, f"{{{{ {days} }}}}")
    elif days == _MONTH_SO_FAR:
        middle = f"{{{{ {days} | map('strftime', '{format}') }}}}"
    else:
        middle = f"{{{{ {days} | strftime('{format}') }}}}"
    return "/".join([*texts[:first], middle, *texts[end:]])


def _line(dataset: str, read: DatasetRead) -> str:
    """Returns an entry of `reads`, in a form that is valid in both YAML and Python."""
    fields = [f'"folder": {_quoted(read.folder)}']
    if len(read.partitions) == 1:
        dataset += f"/{read.partitions[0]}"
    elif read.partitions:
        fields.append(f'"partitions": {_quoted(read.partitions)}')
    fields += (f'"{x}": True' for x in ("read_only", "allow_missing", "dated") if getattr(read, x))
    value = f"{{{', '.join(fields)}}}" if len(fields) > 1 else _quoted(read.folder)
    return f"{_quoted(dataset)}: {value}"


def _quoted(value: object) -> str:
    return json.dumps(value, ensure_ascii=False)
