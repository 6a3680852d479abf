"""Which conditions a newcomer and the files of a dead server have."""

from msgspec.structs import replace

from grampus.consensus.health.member_health import MemberHealth
from grampus.consensus.membership.conditions import RESTART_MS, ClusterView, lasting_conditions
from grampus.consensus.membership.status import MemberStatus
from grampus.domain.health.condition import Condition

LEADER = MemberStatus("a", "1", "a:1", "voter", "leads", 0, "")
NEW = MemberStatus("b", "2", "b:1", "learner", "behind", 5000, "")


def found(row=NEW, silent_ms=0, **more):
    view = ClusterView((LEADER, row), 1, "a", 0, **more)
    conditions = lasting_conditions(view, {"b": silent_ms} if silent_ms else {})
    return [(each.kind, each.severity) for each in conditions if isinstance(each, Condition)]


def test_a_newcomer_has_time_for_its_first_snapshot():
    lagging, new = {"health": {"b": MemberHealth(lags=True)}}, {"newcomers": frozenset("b")}
    assert found(**lagging) == [("server_lagging", "error")]
    assert found(**lagging, **new) == []
    assert found(replace(NEW, complaint="no room"), **lagging, **new) == found(**lagging)
    silent = replace(NEW, state="silent")
    assert found(silent, RESTART_MS - 1) == [("server_down", "error")]
    assert found(silent, RESTART_MS - 1, **new) == []
    assert found(silent, RESTART_MS, **new) == [("server_down", "error")]


def test_files_that_only_a_dead_server_has_are_an_error():
    assert found(scarce_files=37) == [("few_copies", "warning")]
    assert found(scarce_files=37, unreachable_files=37) == [("few_copies", "error")]
