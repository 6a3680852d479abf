"""Which teams wait when the servers' space is low, and what the condition says about them."""

import pytest

from grampus.domain.access.visible import Visible
from grampus.domain.health import storage
from grampus.domain.health.audience import visible_conditions
from grampus.domain.health.work_rules import WorkerReport, judge_report
from grampus.domain.resources.quota import TeamRules


@pytest.mark.parametrize(
    ("teams", "waiting"),
    [
        ({"a": 201, "b": 100}, "a"),
        ({"a": 200, "b": 100}, ""),
        ({"a": 400, "b": 400, "c": 0, "d": 0}, "ab"),
        ({"a": 900}, ""),
        ({"a": 50, "b": 0}, ""),
    ],
)
def test_only_a_team_with_far_more_than_the_others_waits(teams, waiting):
    assert storage.find_waiting(teams, spare=50, reserve=10) == set(waiting)


def test_only_admins_read_whose_files_they_are():
    sizes = {("workflow", "etl_raw"): 3 << 30, ("dataset", "etl_" + "x" * 200): 2 << 30}
    teams = storage.sizes_of_teams(sizes, TeamRules(authored=("etl_*", "ml_*")))
    assert teams == {"etl_*": 5 << 30, "ml_*": 0}
    plain = storage.teams_wait("a", 1)
    named = storage.with_largest(plain, sizes, teams, frozenset(["etl_*"]))
    assert named.remedy.endswith(
        "team etl_* (5 GiB, its tasks wait), workflow etl_raw (3 GiB: grampus run delete"
        " --workflow etl_raw)"
    )
    (worker,) = judge_report(WorkerReport("w", "g", 1, short_of=1, largest="/etl (team etl_*)"))
    assert worker.remedy.endswith("The largest: /etl (team etl_*)")
    assert "etl" not in str(visible_conditions([named, worker], Visible(patterns=("ml_*",))))
