"""Selects the state of each partition that a reader gets. `ledger/DESIGN.md` has the rules."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Container, Mapping, Sequence
from typing import NamedTuple

from msgspec import Struct

#: In place of a content's ID: the partition doesn't exist, or that state is no longer kept.
ABSENT, EXPIRED = 0, -1


class PartitionState(NamedTuple):
    """What one commit has made of a partition."""

    content: int
    #: The version that the commit has added, and when.
    first: int
    at: int
    #: The version that has written the content. That is an earlier one after going back.
    origin: int
    #: The writer's workflow and run. Both are "" for a put.
    workflow: str
    top: str
    #: The writer's date, or 0 for a put. A run without one takes it from the state before, and has
    #: None if the partition is new, or 0 if it fills a gap.
    date: int | None
    is_dated: bool
    #: False if it has the same data as the state before, or drops the partition.
    outdates: bool


#: The states of each partition, from the oldest.
Histories = Mapping[str, Sequence[PartitionState]]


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
    #: The partitions for which it gets the latest state instead of one that has expired.
    expired: list[str]


def select_states(view: Viewpoint, histories: Histories, named: Container[str]) -> Selected:
    """`named` has the partitions that the reader names without a pattern."""
    commits = defaultdict[int, list[tuple[str, PartitionState]]](list)
    for part, states in histories.items():
        for state in states:
            commits[state.first].append((part, state))
    hidden = _find_overwrites(view, commits)
    shown, expired = set(view.shown), list[str]()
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
            return Selected(chosen, shown, hidden - shown, expired)
        expired += lost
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


def find_mixed(view: Viewpoint, histories: Histories, selected: Selected) -> list[str]:
    """Returns the partitions in which the reader gets another date's write on top of its own."""
    mixed = []
    for part, chosen in selected.states.items():
        states = [each for each in histories[part] if each.first <= chosen.origin]
        if chosen.content != ABSENT and _is_mixed(view, states):
            mixed.append(part)
    return mixed


def _is_mixed(view: Viewpoint, states: list[PartitionState]) -> bool:
    has_meant, written_by = False, set[str]()
    for state in states:
        if not view.is_meant(state):
            if has_meant:
                return True
            continue
        has_meant = True
        if state.is_dated and (awaited := view.awaited.get(state.workflow)):
            if state.date == awaited.date:
                written_by.add(state.workflow)
            elif state.workflow in written_by and state.first > awaited.version:
                return True
    return False


def find_passed_over(view: Viewpoint, histories: Histories, selected: Selected) -> list[str]:
    """Returns the partitions with a correction that the reader doesn't get. Runs of one workflow
    that each write and then read may overlap, so that is left out."""
    return [
        part
        for part, states in histories.items()
        if any(
            each.first in selected.hidden and each.outdates and view.is_meant(each)
            for each in states
            if not (view.is_fresh and each.workflow == view.workflow)
        )
    ]
