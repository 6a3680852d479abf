"""Decides whether a cluster is ready for a drill, and which server becomes the leader."""

from __future__ import annotations

from grampus.errors import Refused
from grampus.sdk.answers import ClusterInfo, ClusterMember

#: Minimum number of voters. With fewer of them the loss of one stops all writes, so a drill would
#: be useless.
MIN_VOTERS = 3


def choose_successor(found: ClusterInfo) -> ClusterMember:
    """Returns the voter that takes over: the one that lacks the fewest entries.

    Raises Refused with the reason and the remedy if any voter is missing or an update is under
    way."""
    if found.leader is None:
        raise Refused("the cluster has no leader to hand over: see grampus cluster status")
    voters = [each for each in found.members if each.role == "voter"]
    if len(voters) < MIN_VOTERS:
        servers = "one server votes" if len(voters) == 1 else f"{len(voters)} servers vote"
        raise Refused(
            f"{servers}, and a drill needs {MIN_VOTERS}: with fewer, the cluster cannot lose any."
            " See grampus cluster status"
        )
    for each in found.members:
        if problem := _describe_problem(each):
            raise Refused(f"no drill now: {problem}")
    if found.held_back:
        names = ", ".join(found.held_back)
        raise Refused(
            f"no drill now: an update of Grampus is under way, and {names} still runs the older"
            " version. Finish the update first"
        )
    # A drill stops no server, so one that is still fetching files is no obstacle.
    if (found.can_lose or 0) < 1 and all(each.complete for each in voters):
        raise Refused(
            "no drill now: if one more voter fails, no writes are possible. See grampus cluster"
            " status"
        )
    others = [each for each in voters if each.name != found.leader]
    return min(others, key=lambda each: (each.behind or 0, each.name))


def is_settled(found: ClusterInfo) -> bool:
    """Returns False while a new leader has not yet heard every member."""
    return all(each.behind is not None or each.state == "silent" for each in found.members)


def _describe_problem(each: ClusterMember) -> str:
    """Returns what is wrong with a member and what to do, or ""."""
    if each.role == "lost":
        return f"{each.name} is being replaced. Start its successor first"
    if each.role != "voter":
        return ""
    if each.state not in ("leads", "follows", "behind"):
        why = f" ({each.complaint})" if each.complaint else ""
        return f"{each.name} does not respond at {each.address}{why}. Start it first"
    if each.state == "behind":
        return f"{each.name} is {each.behind or 0:,} entries behind. Wait until it has caught up"
    if each.disk:
        return f"{each.name}: {each.complaint or 'its disk is slow'}. Check that disk first"
    return ""
