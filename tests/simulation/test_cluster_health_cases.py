"""Servers that are ill in a simulated cluster: work stays right, and a condition comes and goes."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

pytest.importorskip("grampus_raft", reason="the binding of Raft is not built")

from grampus.consensus.log_limits import LogLimits
from grampus.consensus.membership.conditions import RESTART_MS
from grampus.domain.health.condition import Condition, Unknown
from grampus.domain.health.disks import DiskSpace
from grampus.errors import Refused
from grampus.ledger.keys.commands import Written
from grampus.scheduler.core.clock_check import FIRING_DOUBT_MS
from grampus.scheduler.trusted_clock import TrustedClock
from grampus.server.node_port.peer_handler import PeerHandler
from grampus.storage.sqlite.errors import AFTER_DAMAGE, Damaged
from tests.simulation.cluster_ground import puts, roles, three
from tests.simulation.cluster_writer import agree, within
from tests.support.simulators.cluster.machine import Settings
from tests.support.simulators.cluster.server import SimServer
from tests.support.simulators.cluster.simulation import SimCluster

pytestmark = pytest.mark.raft

SETTINGS = Settings(LogLimits(inline_sync=0.0), automatic_membership=True)
HOUR = 3_600_000
#: Of the promised 30 s, the leader may need 5 s until it looks.
SHOWS_WITHIN_S = 25


@pytest.fixture
def cluster(tmp_path) -> Iterator[SimCluster]:
    with three(tmp_path, SETTINGS) as made:
        made.restart_soon = lambda id: None
        yield made


def wait(cluster: SimCluster, seconds: float) -> None:
    cluster.world.run(cluster.world.time + seconds, cluster.check_invariants)


def listed(cluster: SimCluster) -> list[Condition | Unknown]:
    if leader := cluster.leader():
        return leader.conditions.as_leader()
    return cluster.running_servers()[0].conditions.without_leader() or [Unknown("no_leader")]


def conditions(cluster: SimCluster) -> dict[tuple[str, str], str]:
    found = [each for each in listed(cluster) if isinstance(each, Condition)]
    return {(each.kind, each.subject): f"{each.cause}; {each.remedy}" for each in found}


def shows(cluster: SimCluster, *wanted: tuple[str, str]) -> str:
    """Waits until exactly these conditions are listed, and returns the text of the first."""
    for _ in range(SHOWS_WITHIN_S):
        wait(cluster, 1.0)
        if (found := conditions(cluster)).keys() == set(wanted):
            return found[wanted[0]]
    raise AssertionError(found)


def recovers(cluster: SimCluster) -> None:
    for id in cluster.machines:
        cluster.start_server(id)
    for _ in range(SHOWS_WITHIN_S):
        wait(cluster, 1.0)
        if not listed(cluster):
            break
    assert not listed(cluster)
    writes(cluster)
    agree(cluster)


def writes(cluster: SimCluster) -> None:
    outcomes = puts(cluster.leader(), 1)
    within(cluster, 5.0, lambda: bool(outcomes()))
    assert isinstance(outcomes()[0], Written)


def id_of(server: SimServer) -> int:
    return server.machine.member.id


def restart(cluster: SimCluster, server: SimServer) -> SimServer:
    cluster.kill(id_of(server))
    cluster.start_server(id_of(server))
    return cluster.servers[id_of(server)]


def has_true_time(cluster: SimCluster, server: SimServer) -> bool:
    return abs(server.vitals.clock.now() - cluster.world.now()) < 1_000


@pytest.mark.rotates("skew", "text")
@pytest.mark.parametrize(("skew", "text"), [(HOUR, "1h ahead of"), (-90_000, "1m30s behind")])
def test_a_leader_whose_clock_jumps_holds_at_once_and_hands_over(cluster, skew, text):
    odd, one, other = roles(cluster)
    clock = TrustedClock(odd.vitals.clock)
    assert clock.is_trusted()
    odd.machine.skew = skew
    assert has_true_time(cluster, odd)
    assert not clock.is_trusted()
    within(cluster, 3.0, lambda: cluster.leader() in (one, other))
    assert text in shows(cluster, ("clock_skew", odd.name))
    assert not clock.is_trusted(1), "its hold never runs out"
    assert TrustedClock(cluster.leader().vitals.clock).is_trusted()

    async def transfer() -> None:
        with pytest.raises(Refused, match="its clock disagrees"):
            await one.membership.request_action("transfer", odd.name)

    within(cluster, 5.0, one.loop.start_task(transfer()).done)
    odd.machine.skew = 0
    recovers(cluster)
    assert clock.is_trusted()


@pytest.mark.rotates("skew")
@pytest.mark.parametrize("skew", [HOUR, -HOUR])
def test_a_wrong_clock_is_known_after_a_server_has_died_and_the_others_restarted(cluster, skew):
    right, odd, dead = roles(cluster)
    cluster.kill(id_of(dead))
    odd.machine.skew = skew
    odd = restart(cluster, odd)
    within(cluster, 1.0, lambda: odd.vitals is not None)
    clock = TrustedClock(odd.vitals.clock)
    wait(cluster, 3.0)
    right = restart(cluster, right)
    within(cluster, 10.0, lambda: cluster.leader() is right)
    right.loop.start_task(right.replica.transfer_leadership(id_of(odd)))
    within(cluster, 5.0, lambda: cluster.leader() is odd)
    assert not clock.is_trusted()
    assert has_true_time(cluster, odd)
    within(cluster, 5.0, lambda: cluster.leader() is right)
    shows(cluster, ("clock_skew", odd.name), ("server_down", dead.name))
    assert TrustedClock(right.vitals.clock).is_trusted()
    assert right.membership.transfer_candidates() == [], "no other reason moves the lead back"
    right.vitals.clock.vouches = lambda: True
    wait(cluster, 3.0)
    odd.machine.skew = 0
    recovers(cluster)
    assert clock.is_trusted()


def test_without_a_majority_of_clocks_the_leader_stays_and_holds(cluster):
    leader, one, other = roles(cluster)
    clock, term = TrustedClock(leader.vitals.clock), cluster.newest_term()
    one.machine.skew, other.machine.skew = HOUR, -HOUR
    assert "are 2h apart" in shows(cluster, ("clock_skew", ""))
    assert clock.doubt == "the clocks of the servers are 2h apart; they wait for 10m more"
    wait(cluster, 3.0)
    assert (clock.is_trusted(2_000), clock.is_trusted(FIRING_DOUBT_MS)) == (True, False)
    clock.on_leadership_begin(None)
    assert not clock.is_trusted(2_000)
    clock.trust()
    assert clock.is_trusted()
    assert cluster.newest_term() == term
    one.machine.skew = other.machine.skew = 0
    recovers(cluster)
    assert clock.is_trusted()
    leader.machine.skew = HOUR
    assert not clock.is_trusted(), "the confirmation was for the earlier dispute"


def test_a_planned_stop_is_no_condition_until_the_server_stays_away(cluster):
    leader, stopped, _ = roles(cluster)
    stopped.stop()
    for _ in range(RESTART_MS // 10_000 - 1):
        wait(cluster, 10.0)
        assert not conditions(cluster)
    status = leader.membership.status()
    assert status.advice[0].startswith(f"Server {stopped.name} was shut down")
    assert status.advice_kinds == {status.advice[0]: "server_down"}
    assert "was shut down" in shows(cluster, ("server_down", stopped.name))
    recovers(cluster)
    cluster.kill(id_of(stopped))
    wait(cluster, 5.0)
    assert not conditions(cluster)
    assert "does not respond" in shows(cluster, ("server_down", stopped.name))


def test_a_disk_fills_up(cluster):
    full = roles(cluster)[0]
    full.machine.space = DiskSpace(5 << 29, 2 << 30)
    assert "less than 3 GiB" in shows(cluster, ("low_disk", full.name))
    full.machine.disk.writes_until_full = 0
    puts(full, 1)
    wait(cluster, 10.0)
    assert "free some space" in shows(cluster, ("server_down", full.name))
    assert Unknown("low_disk", full.name) in listed(cluster)
    writes(cluster)
    full.machine.disk.writes_until_full, full.machine.space = None, DiskSpace(3 << 30, 2 << 30)
    recovers(cluster)


def test_a_server_with_a_damaged_ledger_is_to_be_replaced(cluster):
    damaged = roles(cluster)[1]

    def apply(*args):
        damaged.machine.disk.was_full = True  # The simulation expects no other StorageFailed.
        raise Damaged(f"database {'/folder' * 90}: it is malformed; {AFTER_DAMAGE}")

    damaged.ledger.apply = apply
    writes(cluster)
    text = shows(cluster, ("server_down", damaged.name))
    assert "it is malformed; check its disk" in text
    assert text.endswith(f"grampus cluster replace {damaged.name}")


def test_a_leader_with_slow_syncs_is_found_even_if_idle_and_hands_over(cluster):
    slow, one, other = roles(cluster)
    slow.loop.thread_delay = 0.3
    writes(cluster)
    assert "a write takes 0.3 s" in shows(cluster, ("slow_disk", slow.name))
    within(cluster, 10.0, lambda: cluster.leader() in (one, other))
    assert 300 <= one.vitals.health_of(id_of(slow)).sync_ms < 350
    one.loop.start_task(one.membership.request_action("transfer", slow.name))
    wait(cluster, 8.0)
    assert cluster.leader() is slow, "it has only just handed over for this reason"
    slow.loop.thread_delay = 0.6
    within(cluster, 15.0, lambda: cluster.leader() in (one, other))
    slow.loop.thread_delay = 0.0
    recovers(cluster)


def test_a_server_whose_disk_hangs_does_not_advise_a_recovery(cluster):
    hung = roles(cluster)[0]
    hung.loop.threads_hang_until = cluster.world.time + 12.0
    puts(hung, 1)
    wait(cluster, 9.0)
    assert "Don't restart" in shows(cluster, ("hanging_disk", hung.name))
    assert [each.kind for each in hung.conditions.without_leader()] == ["hanging_disk"]
    recovers(cluster)


def test_a_server_that_gets_no_entries_lags(cluster):
    leader, late, _ = roles(cluster)
    step = late.replica.step
    late.replica.step = lambda messages: step([each for each in messages if len(each) < 1_000])
    puts(leader, 1, size=1_000)
    wait(cluster, 10.0)
    assert not conditions(cluster)
    shows(cluster, ("server_lagging", late.name))
    late.replica.step = step
    recovers(cluster)


def test_a_server_without_a_leader_says_so(cluster):
    leader, one, _ = roles(cluster)
    cluster.kill(id_of(leader))
    cluster.kill(id_of(one))
    wait(cluster, 2.0)
    assert not conditions(cluster)
    shows(cluster, ("no_leader", ""), ("server_down", leader.name), ("server_down", one.name))
    recovers(cluster)


def test_load_and_an_older_server_raise_nothing(cluster, monkeypatch):
    leader, old, _ = roles(cluster)
    init = PeerHandler.__init__
    monkeypatch.setattr(PeerHandler, "__init__", lambda *args, vitals, **rest: init(*args, **rest))
    old = restart(cluster, old)
    for second in range(24):
        leader.loop.thread_delay = 0.25 if second % 8 < 2 else 0.02
        puts(leader, 20)
        wait(cluster, 1.0)
        assert not conditions(cluster)
    assert leader.vitals.health_of(id_of(old)).space is None
    recovers(cluster)
