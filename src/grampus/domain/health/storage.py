"""Says whose files fill the servers, and which teams have to wait for the others' sake."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from typing import Literal

from msgspec.structs import replace

from grampus.domain.health.condition import Condition
from grampus.domain.health.disks import LARGEST
from grampus.domain.resources.quota import TeamRules
from grampus.domain.scalars.size import describe_size

#: A kind of thing that has stored files, and its name.
Holder = tuple[Literal["workflow", "dataset", "model"], str]

_CURES = {
    "workflow": "grampus run delete --workflow {}",
    "dataset": "grampus dataset delete {}",
    "model": "grampus model delete {}",
}
_MAX_NAMED, _MAX_REMEDY = 3, 400


def is_tight(spare: int, reserve: int, total: int) -> bool:
    """Returns True while what is left should be saved for the teams that have little. Tasks that
    are already running will use some of it."""
    return spare < max(2 * reserve, total // 20)


def sizes_of_teams(sizes: Mapping[Holder, int], rules: TeamRules) -> dict[str, int]:
    """Includes the teams that have nothing."""
    teams = Counter(dict.fromkeys((*(each.pattern for each in rules.quotas), *rules.authored), 0))
    for (_, name), size in sizes.items():
        if team := rules.owner_of(name, ""):
            teams[team] += size
    return dict(teams)


def find_waiting(teams: Mapping[str, int], spare: int, reserve: int) -> frozenset[str]:
    """Returns the teams that have more than twice the average of the others. If they have less
    than is left, or than the reserve, something else has filled the disk."""
    total, others = sum(teams.values()), len(teams) - 1
    return frozenset(
        team
        for team, size in teams.items()
        if others and size * others > 2 * (total - size) and size > max(spare, reserve)
    )


def teams_wait(server: str, spare: int) -> Condition:
    cause = (
        f"server {server} only has room for {describe_size(spare)} of results and files, so the"
        " tasks of the team that has most of them wait"
    )
    return Condition("low_disk", server, cause, "delete old runs, or enlarge its disk")


def with_largest(
    condition: Condition,
    sizes: Mapping[Holder, int],
    teams: Mapping[str, int],
    waiting: frozenset[str],
) -> Condition:
    """Adds the largest team and holders to the remedy, as far as they fit."""
    named = [
        f"{kind} {name} ({describe_size(size)}: {_CURES[kind].format(name)})"
        for (kind, name), size in Counter(sizes).most_common(_MAX_NAMED)
    ]
    if teams and teams[team := max(teams, key=teams.__getitem__)]:
        waits = ", its tasks wait" if team in waiting else ""
        named.insert(0, f"team {team} ({describe_size(teams[team])}{waits})")
    while named and len(remedy := condition.remedy + LARGEST + ", ".join(named)) > _MAX_REMEDY:
        named.pop()
    return replace(condition, remedy=remedy) if named else condition
