"""A gateway measures the load of each service that follows it."""

import pytest
from msgspec.structs import replace

from grampus.domain.workflow import Scaling
from grampus.gateway.core.load import LEAST_LOAD, LoadMeter, update_meters
from grampus.gateway.core.replica_selection import Replica
from grampus.gateway.core.waiting_room import MAX_WAITING, WaitingRoom
from grampus.ledger.services.queries.views import EndpointView, ScaledService

WEB = ScaledService("web", Scaling(max=4), 2, ready_within=90_000)


def replica(run, service="web", open=0):
    made = Replica(EndpointView(run, service, 1, run, "w", 1, 1, 80, "", 1))
    made.open = open
    return made


def test_the_load_is_the_mean_of_open_and_waiting_requests_since_the_last_report():
    meter = LoadMeter(WEB)
    meter.replicas = {replica("y", open=2), replica("x", open=3)}
    meter.sample()
    meter.room.enter()
    meter.sample()
    assert meter.read() == ("web", 5.5, ("x", "y"))
    meter.room.leave()
    meter.sample()
    assert meter.read().concurrent == 5


@pytest.mark.parametrize("has_waited", [False, True])
def test_a_request_between_two_samples_counts_once(has_waited):
    meter, used = LoadMeter(WEB), replica("x")
    meter.replicas = {used, replica("idle")}
    assert meter.read().concurrent == 0
    if has_waited:
        meter.room.enter()
        meter.room.leave()
    else:
        used.used = 12.0
    meter.sample()
    assert [meter.read().concurrent for _ in range(2)] == [LEAST_LOAD, 0]


@pytest.mark.parametrize(("cannot_start", "patience"), [(False, 90), (True, 0)])
def test_requests_wait_as_long_as_a_start_may_take(cannot_start, patience):
    meter = LoadMeter(WEB)
    meter.wait()
    meter.service = replace(WEB, cannot_start=cannot_start)
    assert meter.wait().room is meter.room
    assert meter.room.patience == patience


def test_a_new_table_keeps_what_was_measured_and_gives_each_meter_its_own_replicas():
    old, new, other = replica("old"), replica("new"), replica("other", "api")
    before = update_meters({}, {"web": WEB, "gone": replace(WEB, name="gone")}, [old])
    wanted = {"web": replace(WEB, replicas=3), "api": replace(WEB, name="api")}
    meters = update_meters(before, wanted, [new, other, replica("fixed", "fixed")])
    assert meters["web"] is before["web"]
    assert {name: each.service for name, each in meters.items()} == wanted
    assert [each.replicas for each in meters.values()] == [{old, new}, {other}]


def test_a_full_room_has_one_place_after_one_has_left():
    room = WaitingRoom("web")
    assert all(room.enter() for _ in range(MAX_WAITING))
    assert not room.enter()
    room.leave()
    assert [room.enter(), room.enter()] == [True, False]
    assert room.arrivals == MAX_WAITING + 3
