"""The problem for each line whose effect happens only when a workflow is published."""

from __future__ import annotations

from collections.abc import Iterable

from grampus.errors import Problem
from grampus.system.text_files import display_path
from grampus.tasks.effects.kinds import Effect, Kind, Place

_ORDER = list(Kind)
_MOVE = "Move it into a function with @task"
_ADVICE = {
    Kind.DATASET: f"That is your local folder, not the dataset. {_MOVE} and `reads`",
    Kind.CLOCK: _MOVE + ', or add a param for the day of each run: day: date = "{{ tick.date }}"',
    Kind.SLEEP: 'To wait in each run, use grampus.sleep("1m") with `after`',
}
#: These give the graph no value.
_ACTIONS = (Kind.WRITE, Kind.FOLDER, Kind.SIGNAL, Kind.SLEEP)


def problems_for(effects: Iterable[Effect], workflow: Place) -> list[Problem]:
    """Returns one problem for each line. Effects without a line get that of the `workflow`."""
    first: dict[Place, Effect] = {}
    for effect in sorted(effects, key=lambda each: _ORDER.index(each.kind)):
        first.setdefault(effect.place or workflow, effect)
    return [
        Problem(_describe(first[place]), display_path(place.file), place.line)
        for place in sorted(first)
    ]


def _describe(effect: Effect) -> str:
    result = "runs won't repeat it" if effect.kind in _ACTIONS else "every run gets the same value"
    return (
        f"this code {effect.what}, but it runs once, when you publish the workflow, so {result}."
        f" {_ADVICE.get(effect.kind, _MOVE)}. If you mean it to run once, put it in a"
        " `with grampus.at_publish():` block"
    )
