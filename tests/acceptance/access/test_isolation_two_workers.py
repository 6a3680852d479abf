"""Two workers of a cluster on one machine, as with one worker for each GPU."""

import pytest

from tests.support.processes.cluster import Site
from tests.support.waiting import PATIENCE, until

pytestmark = pytest.mark.raft

FLOW = """
workflow: etl_ranks
tasks:
  first: {group: one, shell: touch /dev/shm/rank}
  second: {group: two, after: [first], shell: rm /dev/shm/rank}
"""


def test_they_share_a_teams_memory_and_report_their_own_settings(tmp_path):
    site = Site(tmp_path, "a")
    try:
        site.found()
        one = site.worker("one", "--group=one")
        (settings := tmp_path / "settings/grampus").mkdir(parents=True)
        (settings / "grampus.toml").write_text('[team_paths]\nlog_dir = "/logs"')
        prefix = ["env", f"XDG_CONFIG_HOME={settings.parent}"]
        two = site.worker("two", "--group=two", prefix=prefix)
        with site.client(PATIENCE) as client:
            until(lambda: "on two, the setting `log_dir`" in str(client.health()))
            client.users.add("anna", "author", "etl_*")
            run = client.start(site.write("ranks.yaml", FLOW)).id
            assert client.wait(run, PATIENCE).state == "SUCCEEDED"
        one.stop()
        two.stop()
    finally:
        site.end()
