"""The metrics of servers and conditions."""

from grampus.api.backend import ServerView
from grampus.api.metrics.cluster_metrics import render_conditions, render_server
from grampus.consensus.membership.status import ClusterStatus, MemberStatus
from grampus.domain.health.condition import Condition
from tests.support.manual.monitoring import samples

MEMBERS = (
    MemberStatus("a", "1", "", "voter", "leads", 0, "", free_disk=9, sync_ms=2, clock_offset=-500),
    MemberStatus("b", "2", "", "voter", "silent", None, ""),
    MemberStatus("c", "3", "", "lost", "silent", 9000, ""),
    MemberStatus("c", "4", "", "learner", "behind", 2000, ""),
)
COMMON = {
    "term": 7, "leader_changes_total": 3, "apply_lag_entries": 5,
    "members voter": 2, "members learner": 1, "members lost": 1,
}  # fmt: skip


def scrape(server, leader, can_lose):
    status = ClusterStatus("c", "h", server, leader, 0, 7, 25, 20, MEMBERS, can_lose, ())
    return samples(render_server(ServerView(status, 3)).decode())


def test_the_leader_reports_on_every_member():
    assert scrape("a", "a", 0) == COMMON | {
        "is_leader a": 1, "has_leader": 1, "can_lose": 0,
        "member_missing_files a": 0, "member_missing_files b": 0, "member_missing_files c": 0,
        "member_up a": 1, "member_up b": 0, "member_up c": 1,
        "member_lag_entries a": 0, "member_lag_entries c": 2000,
        "disk_free_bytes a": 9, "disk_sync_seconds a": 0.002, "clock_offset_seconds a": -0.5,
    }  # fmt: skip


def test_other_servers_leave_out_what_they_do_not_know():
    assert scrape("b", "a", None) == COMMON | {"is_leader b": 0, "has_leader": 1}
    assert scrape("b", None, -1) == COMMON | {"is_leader b": 0, "has_leader": 0, "can_lose": -1}


def test_each_condition_is_a_series():
    down = Condition("server_down", "b", "", "", since=5000)
    assert samples(render_conditions([down]).decode()) == {
        "conditions error": 1,
        "conditions warning": 0,
        "condition_start_timestamp_seconds server_down error b": 5,
    }
