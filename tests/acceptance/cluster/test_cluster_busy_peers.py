"""With real kernels and TLS, servers tell a busy peer from one that is gone."""

import re
import time

import pytest

from grampus.domain.cluster.pace import MAX_BUSY_S
from tests.support.processes.lan import machines
from tests.support.waiting import until

pytestmark = [pytest.mark.raft, pytest.mark.timeout(300)]
FLOW = "workflow: flow\ntasks: {it: {shell: sleep 1000, lease: 10s}}\n"
#: Far beyond the longest election timeout.
PAUSE_S = 2.0


def term(site):
    return site.settled(3).term


def survives_pause(site, names):
    """Returns None if the machine has stretched the pause so much that it proves nothing."""
    before, began = term(site), time.monotonic()
    for name in names:
        site.hold(name)
    time.sleep(PAUSE_S)
    for name in names:
        site.go_on(name)
    if time.monotonic() - began > PAUSE_S + 0.3:
        return None
    assert term(site) == before
    return True


def replace_leader(site, fault):
    """Returns the causes that the followers have logged."""
    old = site.leader()
    logged = {name: len(site.servers[name].said()) for name in site.others(old)}
    fault(old)
    site.leader(among=site.others(old))
    logs = "".join(site.servers[name].said()[start:] for name, start in logged.items())
    site.go_on(old)
    site.lan.plug(old)
    return "\n".join(re.findall(r"asks for votes: (.*)", logs))


def silence_s(site, fault):
    causes = replace_leader(site, fault)
    site.settled(3)
    return min(map(float, re.findall(r"silent for ([\d.]+) s", causes)))


def is_noticed_early(site, fault):
    """A slow machine can delay one election, but waiting for the leader would delay them all."""
    return any(silence_s(site, fault) < MAX_BUSY_S for _ in range(5))


def test_servers_wait_for_a_frozen_leader_but_not_for_a_cut_link(tmp_path):
    with machines(tmp_path) as site:
        site.grow()
        assert silence_s(site, site.hold) >= MAX_BUSY_S
        assert is_noticed_early(site, site.lan.pull)


@pytest.mark.peers
def test_the_shortest_lease_survives_every_kind_of_silence(tmp_path):
    with machines(tmp_path, workers="w") as site:
        site.grow()
        site.worker("w")
        with site.client() as client:
            client.apply(site.write("flow.yaml", FLOW))
            run = client.start("flow").id
            until(lambda: client.tasks(run)[0].state == "RUNNING")

        def lose_link_during_a_block(name):
            site.hold(name)
            time.sleep(0.7)
            site.lan.pull(name)

        for check in (
            lambda: until(lambda: survives_pause(site, site.leader())),
            lambda: until(lambda: survives_pause(site, site.others(site.leader()))),
            lambda: silence_s(site, site.hold) >= MAX_BUSY_S,
            lambda: is_noticed_early(site, site.lan.pull),
            lambda: is_noticed_early(site, lose_link_during_a_block),
            lambda: "has ended" in replace_leader(site, site.kill),
        ):
            assert check()
            time.sleep(6)  # Without a new confirmation, the task is fenced by then.
            with site.client() as client:
                assert [each.state for each in client.tasks(run)[0].attempts] == ["RUNNING"]
