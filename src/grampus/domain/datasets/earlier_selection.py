"""Selects the state of each partition that a reader gets under the earlier data rules.

1. It gets the newest state that is meant for it. All are, except those that later dates of the
   workflows before it, or later tasks of its run, have written since.
2. A partition that a later date has created is only shown if the reader names it exactly, or if one
   of its dates has written it too.
3. What its own run has just written, it gets exactly.
4. Among the partitions that it names, a commit is seen whole or not at all.
5. In place of an expired state, it gets the latest one.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Container, Mapping, Sequence
from typing import NamedTuple

from msgspec import Struct

from grampus.domain.datasets.partition_states import ABSENT, EXPIRED, Histories, PartitionState


class Awaited(NamedTuple):
    """The last date of a workflow that a reader comes after, and the version up to which all of
    that workflow's writes count."""

    date: int
    version: int


class Viewpoint(Struct, frozen=True, omit_defaults=True):
    """What a reader comes after."""

    awaited: dict[str, Awaited]
    workflow: str = ""
    #: If its run writes the dataset: that run, and those whose writers it reuses.
    own_runs: tuple[str, ...] = ()
    #: The last of their versions that comes before the reader.
    left: int = 0
    #: Its run has just written, as opposed to reusing a writer.
    is_fresh: bool = False
    is_dated: bool = True
    #: Commits that are settled for all elements of a map.
    shown: tuple[int, ...] = ()
    hidden: tuple[int, ...] = ()

    @property
    def floor(self) -> int:
        """Everything up to this version is meant for the reader."""
        return min(each.version for each in self.awaited.values())

    def is_meant(self, state: PartitionState) -> bool:
        """Returns False for what later dates, or later tasks of its own run, have written."""
        awaited = self.awaited.get(state.workflow)
        if awaited is None or state.first <= awaited.version:
            return True
        if state.top in self.own_runs:
            return state.first <= self.left
        return (state.date or 0) <= awaited.date


class Selected(NamedTuple):
    states: dict[str, PartitionState]
    #: The commits that the reader sees, and those that it must not see.
    shown: set[int]
    hidden: set[int]


def select_states(view: Viewpoint, histories: Histories, named: Container[str]) -> Selected:
    """`named` has the partitions that the reader names without a pattern."""
    commits = defaultdict[int, list[tuple[str, PartitionState]]](list)
    for part, states in histories.items():
        for state in states:
            commits[state.first].append((part, state))
    hidden = _find_overwrites(view, commits)
    shown = set(view.shown)
    for part, states in histories.items():
        visible = [each for each in states if each.first not in hidden]
        shown.update(each.first for each in _wanted(view, visible, part in named))
    while True:
        _add_foundations(shown, commits)
        chosen = {part: x for part, states in histories.items() for x in states if x.first in shown}
        lost = [
            part
            for part, state in chosen.items()
            if state.content == EXPIRED and state is not histories[part][-1]
        ]
        if not lost:
            return Selected(chosen, shown, hidden - shown)
        shown.update(histories[part][-1].first for part in lost)


_Commits = Mapping[int, Sequence[tuple[str, PartitionState]]]


def _find_overwrites(view: Viewpoint, commits: _Commits) -> set[int]:
    """Returns the commits on top of what the reader's own run has left for it."""
    hidden, own, covered = set(view.hidden), set[str](), set[str]()
    newest_input = max(view.left, *(each.version for each in view.awaited.values()))
    for version in sorted(commits):
        parts, writer = {part for part, _ in commits[version]}, commits[version][0][1]
        if version <= newest_input:
            own -= parts
            own.update(parts if writer.top in view.own_runs else ())
            continue
        # Without dates, nothing says that another run of the workflow corrects this one.
        is_rival = view.is_fresh or (not view.is_dated and writer.workflow == view.workflow)
        if version in hidden or parts & covered or (is_rival and parts & own):
            hidden.add(version)
            covered |= parts
    return hidden


def _wanted(view: Viewpoint, states: list[PartitionState], is_named: bool) -> list[PartitionState]:
    meant = [each for each in states if view.is_meant(each)]
    if not states or view.is_meant(states[0]):
        return meant
    if is_named and states[0].top not in view.own_runs:
        return meant or states
    return [each for each in meant if is_named or each.is_dated]  # A later date has created it.


def _add_foundations(shown: set[int], commits: _Commits) -> None:
    """A state contains those that it was built on, so their commits have to be seen whole."""
    built_on: dict[str, int] = {}
    for version in sorted(commits, reverse=True):
        if version in shown or any(built_on.get(x, 0) >= version for x, _ in commits[version]):
            shown.add(version)
            for part, state in commits[version]:
                if state.content != ABSENT:
                    built_on[part] = max(built_on.get(part, 0), state.origin)
