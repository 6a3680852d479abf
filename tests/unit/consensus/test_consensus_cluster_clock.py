"""What a server's clock concludes between two messages, and how much it tells its peers."""

from __future__ import annotations

from itertools import permutations
from types import SimpleNamespace

import pytest

from grampus.clock import SystemClock
from grampus.consensus.health import cluster_clock
from grampus.consensus.health.cluster_clock import FRESH_MS, ClusterClock
from grampus.consensus.health.peer_vitals import LAG_REQUESTS, PeerVitals
from grampus.domain.health.condition import Condition
from grampus.domain.health.disks import DiskSpace
from grampus.domain.health.upkeep import UpkeepReport
from grampus.protocol import HELLO_FRAME, Message, Stamp, Vitals, Welcome
from grampus.rpc.wire.codec import Codec, OneWay
from grampus.scheduler.health.board import HealthBoard
from grampus.scheduler.trusted_clock import TrustedClock

LARGE, HOUR = 2**62, 3_600_000


class Server:
    """One of three servers. It is also the clock of its machine."""

    def __init__(self, id: int, wall: int = 0) -> None:
        self.id, self.wall, self.uptime, self.has_ntp = id, wall, 0, False
        self.vitals = PeerVitals(id, self)
        self.vitals.set_peers({1, 2, 3} - {id})
        self.clock = TrustedClock(self.vitals.clock)
        self.vitals.clock.vouches = self.clock.vouches

    def now(self) -> int:
        return self.wall

    def ticks(self) -> int:
        return self.uptime

    def synchronised(self) -> bool:
        return self.has_ntp


def run(*servers: Server, ms: int = 2_000) -> None:
    """Lets time pass on these servers only, and then lets them exchange their vitals."""
    for each in servers:
        each.wall += ms
        each.uptime += ms
    for one, other in permutations(servers, 2):
        one.vitals.on_vitals(other.id, other.vitals.own(), one.uptime)


def clock_among(peers: dict[int, int]) -> ClusterClock:
    clock = ClusterClock(1, SimpleNamespace(now=lambda: 0, ticks=lambda: 0))
    clock.set_peers(peers)
    for id, now in peers.items():
        clock.on_vitals(id, Vitals(now), 0)
    return clock


def test_a_dispute_ends_when_the_other_server_is_gone():
    clock = clock_among({2: 60_000})
    assert clock.objection == "the clocks of the servers are 1m apart"
    clock.machine.now = clock.machine.ticks = lambda: FRESH_MS
    assert clock.objection == ""


@pytest.mark.parametrize("was_outvoted", [True, False])
def test_a_follower_whose_clock_was_corrected_holds_nothing_when_it_leads(was_outvoted):
    leader, late, other = Server(1), Server(2, -HOUR), Server(3)
    leader.clock.on_leadership_begin(None)
    if was_outvoted:
        run(leader, late, other)
    late.wall += HOUR
    run(leader, late, other)
    run(late, other, ms=FRESH_MS)
    late.clock.on_leadership_begin(leader.wall)
    assert late.clock.is_trusted()


@pytest.mark.parametrize("leader", range(3))
def test_every_server_holds_after_all_clocks_have_jumped_in_turn(leader):
    servers = [Server(1), Server(2), Server(3)]
    servers[leader].clock.on_leadership_begin(None)
    servers[2].has_ntp = True
    run(*servers)
    for each in servers:
        each.wall, each.has_ntp = each.wall + 48 * HOUR, False
        run(*servers)
        run(*servers)
    assert [each.clock.is_trusted() for each in servers] == [False] * 3
    servers[leader].clock.trust()
    run(*servers)
    assert [each.clock.is_trusted() for each in servers] == [True] * 3


@pytest.mark.parametrize("order", [1, -1])
def test_a_paused_machine_does_not_get_the_vote_of_a_dead_server(order):
    right, paused = Server(1), Server(2)
    run(right, paused, Server(3))
    run(right, ms=30_000)
    run(*[right, paused][::order])
    for each in (right, paused):
        assert (each.vitals.clock.verdict.outvoted, each.clock.now()) == ({2}, right.wall)


def test_a_jump_is_not_missed_while_another_thread_judges_it(monkeypatch):
    clock, seen = clock_among({2: 0, 3: 0}), []

    def interrupted(*arguments):
        monkeypatch.undo()
        seen.append(clock.now())
        return cluster_clock.judge(*arguments)

    monkeypatch.setattr(cluster_clock, "judge", interrupted)
    clock.machine.now = lambda: HOUR
    assert (clock.now(), seen) == (0, [0])


def test_the_largest_welcome_fits_its_frame():
    clock = clock_among({LARGE + id: LARGE for id in range(64)})
    clock.machine.now = clock.machine.ticks = lambda: 2**41
    vitals = Vitals(*clock.share(), True, LARGE, DiskSpace(LARGE, LARGE), 0.1)
    stamp = Stamp(LARGE, LARGE)
    welcome = Welcome(1, "n" * 255, "c" * 64, 11, True, stamp, "", 0, LARGE, LARGE, vitals)
    assert len(Codec(Message).encode(OneWay(0, welcome))) <= HELLO_FRAME


def test_the_vitals_of_a_welcome_leave_out_the_list_of_backups():
    vitals = PeerVitals(1, SystemClock())
    vitals.upkeep = lambda start: UpkeepReport()
    assert (vitals.own().upkeep, vitals.upkeep_of(1)) == (None, UpkeepReport())


def test_a_lagging_server_lists_the_conditions_of_its_leader():
    lagging = Condition("server_lagging", "b", "it lags", "check it")
    leader, late = PeerVitals(1, SystemClock()), PeerVitals(2, SystemClock())
    leader.replica = SimpleNamespace(commit_index=9, applied_index=9, sync_ms=None)
    late.replica = SimpleNamespace(commit_index=5, applied_index=5, sync_ms=None)
    leader.conditions = lambda: [lagging]

    def exchange():
        leader.on_vitals(2, late.own(""), leader.clock.ticks())
        late.on_vitals(1, leader.own(""), late.clock.ticks())
        return late.newer_conditions(1)

    assert [exchange() for _ in range(LAG_REQUESTS + 1)] == [None] * LAG_REQUESTS + [(lagging,)]
    board = HealthBoard("b", None, TrustedClock(SystemClock()))
    board.from_leader = exchange
    assert board.conditions() == [lagging]
    assert leader.own().conditions is None
    late.replica.applied_index = 9
    assert late.newer_conditions(1) is None


def test_deadlines_of_writes_follow_the_leader_even_if_nobody_is_outvoted():
    follower, leader = Server(1, HOUR + 3_000), Server(2, HOUR)
    run(follower, leader)
    assert follower.clock.leader_now() == follower.wall
    follower.vitals.clock.leader = lambda: leader.id
    assert follower.clock.leader_now() == leader.wall
    run(follower, ms=FRESH_MS)
    assert follower.clock.leader_now() == follower.wall
