"""A reserved group and an approval on a cluster of real servers and workers."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from grampus.domain.run import RunState
from grampus.errors import Refused
from tests.support.processes.cluster import site
from tests.support.processes.node import until

pytestmark = pytest.mark.raft

PAY = """
workflow: hr_pay
defaults: {group: %s}
tasks:
  pay: {shell: "true"}
  ok: {approve: Pay?, after: pay}
"""


def test_a_team_has_its_own_workers_and_only_one_answer_counts(tmp_path):
    with site(tmp_path) as cluster:
        cluster.grow()
        with cluster.client() as client:
            client.apply(cluster.write("pay.yaml", PAY % "default"))
            with pytest.raises(Refused, match="hr_pay could no longer run"):
                client.reserve_groups("hr", "hr_*")
            client.apply(cluster.write("pay.yaml", PAY % "hr"))
            assert "hr has no worker yet" in client.reserve_groups("hr", "hr_*").notices[0]
            with pytest.raises(Refused, match="runs only in its reserved worker group hr"):
                client.apply(cluster.write("pay.yaml", PAY % "default"))

            stranger = cluster.launch_worker("stranger", "--group", "hr")
            log = tmp_path / "stranger.log"
            until(lambda: "takes only workers whose token" in log.read_text(), 60)
            stranger.kill()
            token = cluster.write("token", client.join_token("worker", group="hr").token)
            cluster.worker("own", "--group", "hr", "--token-file", str(token))
            assert "hr" in [each.group for each in client.join_tokens()]
            run = client.start("hr_pay").id
            until(lambda: client.questions(run), 60)
            assert client.task(run, "pay").attempts[0].worker == "own"

            def answer(server, verb):
                with cluster.client(servers=server) as other:
                    try:
                        return getattr(other, verb)(run, "ok").reason
                    except Refused as error:
                        return str(error)

            with ThreadPoolExecutor() as pool:
                told = list(pool.map(answer, "bc", ("approve", "decline")))
            is_yes = client.wait(run).state == RunState.SUCCEEDED
            won, lost = told if is_yes else told[::-1]
            assert lost.endswith(f" already: {won}")
            client.unreserve_groups("hr")
            assert client.reservations() == []
