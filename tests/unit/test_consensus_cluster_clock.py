"""What a server's clock concludes between two messages, and how much it tells its peers."""

from __future__ import annotations

from types import SimpleNamespace

from grampus.consensus.health.cluster_clock import FRESH_MS, ClusterClock
from grampus.domain.health.disks import DiskSpace
from grampus.protocol import HELLO_FRAME, Message, Stamp, Vitals, Welcome
from grampus.rpc.wire.codec import Codec, OneWay

LARGE = 2**62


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


def test_the_largest_welcome_fits_its_frame():
    clock = clock_among({LARGE + id: LARGE for id in range(64)})
    clock.machine.now = clock.machine.ticks = lambda: 2**41
    vitals = Vitals(*clock.share(), True, LARGE, DiskSpace(LARGE, LARGE), 0.1)
    stamp = Stamp(LARGE, LARGE)
    welcome = Welcome(1, "n" * 255, "c" * 64, 11, True, stamp, "", 0, LARGE, LARGE, vitals)
    assert len(Codec(Message).encode(OneWay(0, welcome))) <= HELLO_FRAME
