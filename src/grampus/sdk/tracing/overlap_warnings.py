"""Warns about a workflow's `overlap` or `max_active_runs` that has no effect, or drops events.

A schedule's own `overlap` decides first. The workflow's only counts beyond `max_active_runs`.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator, Mapping

from grampus.domain.flow.used_ticks import use_in, use_in_definition
from grampus.domain.schedules.defaults import overlap_of
from grampus.domain.schedules.tick_use import combine
from grampus.domain.workflow import Schedule, Workflow
from grampus.sdk.notices import WarningNote
from grampus.sdk.tracing.field_reader import FieldReader

#: Returns an option with its value, as the user's file would have it.
Spell = Callable[[str, object], str]
_EFFECTS = {
    "skip": "are skipped while a run is active",
    "queue": "run one at a time",
    "allow": "wait at the limit",
}


def in_yaml(option: str, value: object) -> str:
    return f"`{option}: {value}`"


def in_python(option: str, value: object) -> str:
    return f'`{option}="{value}"`' if isinstance(value, str) else f"`{option}={value}`"


def warn_about_overlap(
    reader: FieldReader, workflow: Workflow, spell: Spell, *, has_overlap: bool
) -> None:
    """`has_overlap` says whether the user has written the workflow's `overlap`."""
    for field, text in _find(workflow, has_overlap, reader.chosen_overlaps, spell):
        file, line = reader.places.get(field) or reader.places.get("", (None, None))
        reader.notes.append(WarningNote(text, file, line, field))


def _find(
    workflow: Workflow, has_overlap: bool, chosen: Container[str], spell: Spell
) -> Iterator[tuple[str, str]]:
    overlap, limit = workflow.overlap, workflow.max_active_runs
    schedules = {f"schedule.{name}": each for name, each in workflow.schedules.items()}
    if workflow.schedule is not None:
        schedules["schedule"] = workflow.schedule
    if limit is None and has_overlap and overlap != "allow":
        yield "overlap", f"has no effect without a limit. {_advise(overlap, schedules, spell)}"
    if limit is not None and overlap == "allow":
        text = f"has no effect with {spell('overlap', overlap)}"
        yield "max_active_runs", f"{text}. To keep the limit, write {spell('overlap', 'queue')}"
    for place, schedule in schedules.items():
        starts = "events" if schedule.event else "ticks"
        if limit is not None and overlap == "skip" and not _is_planned(schedule):
            text = f"drops the {starts} that arrive at the limit of `max_active_runs`"
            yield "overlap", f"{text}. To run them later, write {spell('overlap', 'queue')}"
        use = combine([use_in_definition(workflow), use_in(schedule.params)])
        own = overlap_of(schedule, is_date=use.needs_its_dates or schedule.missed == "all")
        wanted = _find_wanted(workflow, has_overlap, schedule, place in chosen)
        if wanted and wanted != own:
            field = "overlap" if has_overlap and wanted == overlap else "max_active_runs"
            effect = _EFFECTS[own]
            text = f"doesn't apply to the {starts} of its schedule, which {effect}"
            yield field, f"{text}. To change that, write {spell('overlap', wanted)} in `{place}`"


def _advise(overlap: str, schedules: Mapping[str, Schedule], spell: Spell) -> str:
    """A limit is bad advice where it would drop events, or act across their groups."""
    for place, schedule in schedules.items():
        if schedule.overlap_by:
            return f"To apply it to each group, move {spell('overlap', overlap)} into `{place}`"
    if overlap == "skip" and not all(map(_is_planned, schedules.values())):
        return "Remove it, because with a limit it would drop runs of the schedule"
    return f"Add {spell('max_active_runs', 1)}"


def _find_wanted(workflow: Workflow, has_overlap: bool, schedule: Schedule, is_chosen: bool) -> str:
    """Returns the `overlap` with which a schedule would do what its workflow says, or ""."""
    overlap, limit = workflow.overlap, workflow.max_active_runs
    if _is_planned(schedule) and overlap == "cancel_old":
        return overlap if not is_chosen or schedule.overlap == "allow" else ""
    if is_chosen or schedule.overlap_by:
        return ""
    if overlap == "allow" or ((limit or 1) > 1 and len(workflow.schedules) < 2):
        return "allow"
    return overlap if has_overlap and overlap == "queue" and _is_planned(schedule) else ""


def _is_planned(schedule: Schedule) -> bool:
    return schedule.event is None and not schedule.after
