"""Decides which keys belong to a team.

Rule: a key's first segment is a name, as a workflow's is. For a lock, an election or a
registration, it is the segment after `/locks/` or `/members/`. A team is a pattern other than `*`
on which somebody is an author. It has the names that it covers and, as with folders of notes,
`etl_*` also has `etl`. A name of no team is shared.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable
from typing import NamedTuple

from grampus.domain.access.roles import EVERYTHING, Grant, Role, covers
from grampus.domain.cluster.key_names import LOCKS, MEMBERS


class KeyName(NamedTuple):
    text: str
    #: True if a slash follows, so that all longer keys have the same name.
    is_complete: bool


def name_of_key(key: bytes) -> KeyName:
    if key.startswith((LOCKS, MEMBERS)):
        key = key[1:].partition(b"/")[2]
    name, slash, _ = key.lstrip(b"/").partition(b"/")
    return KeyName(name.decode(errors="replace"), bool(slash))


def teams_of(grants: Iterable[Grant]) -> tuple[str, ...]:
    """Returns the teams that lie within no other, in the order that `is_of_team` needs."""
    patterns = {each.pattern for each in grants if each.role is Role.AUTHOR} - {EVERYTHING}
    teams: list[str] = []
    for pattern in sorted(patterns, key=lambda each: (_stem(each), not each.endswith("*"))):
        if not (teams and covers(teams[-1], pattern)):
            teams.append(pattern)
    return tuple(teams)


def is_of_team(teams: tuple[str, ...], name: str) -> bool:
    return bool(team_of(teams, name))


def team_of(teams: tuple[str, ...], name: str) -> str:
    """Returns a team that has a name, or ""."""
    if (place := bisect_right(teams, name, key=_stem)) and covers(teams[place - 1], name):
        return teams[place - 1]
    place = bisect_right(teams, f"{name}_", key=_stem)
    return teams[place - 1] if place and teams[place - 1] == f"{name}_*" else ""


def team_names_below(teams: tuple[str, ...], prefix: bytes) -> list[str]:
    """Returns the names and patterns of teams whose keys can begin with a prefix."""
    if LOCKS.startswith(prefix) or MEMBERS.startswith(prefix):
        return list(teams)
    name, is_complete = name_of_key(prefix)
    if is_complete:
        return [name] if is_of_team(teams, name) else []
    within = [each for each in teams if _stem(each).startswith(name)]
    return within or ([f"{name}*"] if is_of_team(teams, name) else [])


def _stem(pattern: str) -> str:
    return pattern.removesuffix("*")
