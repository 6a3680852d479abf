"""From the requests at gateways to the leader's decisions about replicas."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from grampus.domain.workflow import Scaling
from grampus.gateway.core.load import LoadMeter
from grampus.gateway.core.request_queue import MAX_WAITING, RequestQueue
from grampus.ledger.services.queries.views import ScaledService
from grampus.protocol.traffic import ServiceLoad
from grampus.scheduler.core.scaling import Scaler

SERVICE = ScaledService("web", Scaling(min=0, max=4, target=2, down_after=3_000), 2)
LOADS = st.sampled_from([0, 0.01, 1, 3, 50])


def second(scaler, now, service, **loads):
    for server, load in loads.items():
        scaler.add(now * 1000, server, [ServiceLoad("web", load)])
    for command in scaler.decide(now * 1000, 0, [service], "ab"):
        service = replace(service, replicas=command.replicas, reason=command.reason)
    return service


@given(st.lists(st.tuples(LOADS, LOADS), max_size=30))
def test_replicas_cover_the_recent_load_and_end_at_the_minimum(loads):
    scaler, sums = Scaler(), []
    service = second(scaler, 0, SERVICE)
    for now, (a, b) in enumerate([*loads, *[(0, 0)] * 5], 1):
        service = second(scaler, now, service, a=a, b=b)
        sums.append(a + b)
        assert min(max(sums[-3:]) / 2, 4) <= service.replicas <= 4
    assert service.replicas == 0


@given(st.lists(st.tuples(LOADS, st.booleans()), max_size=30))
def test_a_silent_gateway_or_a_new_leader_never_scales_down(steps):
    scaler = Scaler()
    service = second(scaler, 1, second(scaler, 0, SERVICE), a=0, b=0)
    for now, (load, is_new_leader) in enumerate(steps, 2):
        if is_new_leader:
            scaler.clear()
        before, service = service, second(scaler, now, service, a=load)
        assert service.replicas >= before.replicas


@pytest.mark.parametrize("cause", ["wake-up", "stalled leader", "silent gateway"])
def test_quiet_time_starts_again_after_load_that_the_leader_has_not_seen(cause):
    rules = replace(SERVICE.rules, down_after=20_000)
    scaler, service = Scaler(), replace(SERVICE, rules=rules, replicas=int(cause != "wake-up"))
    for now in range(10):
        service = second(scaler, now, service, a=0, b=0)
    if cause == "silent gateway":
        for now in range(10, 16):
            service = second(scaler, now, service, a=0)
    elif cause == "wake-up":
        for now in range(10, 15):
            service = second(scaler, now, service, a=0, b=0)
        service = replace(service, replicas=1)
    for now in range(15 + (cause == "silent gateway"), 36):
        service = second(scaler, now, service, a=0, b=0)
        assert service.replicas == (now < 35), now


def test_waiting_requests_are_limited_and_count_as_load():
    meter = LoadMeter(SERVICE, RequestQueue("web"))
    assert sum(meter.queue.enter(object()) for _ in range(1000)) == MAX_WAITING
    meter.sample()
    assert meter.read().concurrent == MAX_WAITING
