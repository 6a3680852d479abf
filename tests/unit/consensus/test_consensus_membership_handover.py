"""When a leader hands over to a follower that hears workers which it does not."""

from __future__ import annotations

import pytest

from grampus.consensus.membership.handover import (
    COOL_DOWN_MS,
    QUIET_MS,
    CoolDown,
    CutOffWorkers,
    advice_on_cut_off,
)

FOLLOWER, OTHER = 2, 3
#: A failed connection to the leader takes this long, and is followed by a complaint.
ROUND = 1_500
START = 100_000


def handed_over_after(cut_off, connected, each_round=lambda known, now: None):
    """The ms from the first complaint to the handover; None if there is none within a minute."""
    known = CutOffWorkers()
    for now in range(START, START + 60_000, ROUND):
        known.on_complaints(FOLLOWER, cut_off, now)
        if known.hands_over(FOLLOWER, connected, now):
            return now - START
        each_round(known, now)
    return None


@pytest.mark.parametrize(
    ("cut_off", "connected", "after"),
    [
        ("ab", "ab", 3_000),  # The leader has not noticed yet that the connections are dead.
        ("ab", "c", 3_000),  # One worker is on the machine of the leader.
        ("a", "", 4_500),
        ("a", "b", None),
        ("ab", "cd", None),
    ],
)
def test_the_lead_moves_only_if_the_cluster_gains_workers(cut_off, connected, after):
    assert handed_over_after(cut_off, connected) == after


@pytest.mark.parametrize("every", [1, 2, 3])
def test_a_flapping_worker_never_moves_the_lead(every):
    def get_through(known, now):
        if (now - START) // ROUND % every == every - 1:
            known.on_registered("a", now + 100)

    assert handed_over_after("a", "", get_through) is None


def test_a_leader_that_is_only_busy_keeps_the_lead():
    many = [f"w{n}" for n in range(500)]
    assert (
        handed_over_after(many, "", lambda known, now: known.on_registered(many.pop(), now)) is None
    )


def test_a_worker_that_registers_again_and_again_does_not_prevent_the_handover():
    assert handed_over_after("ab", "c", lambda known, now: known.on_registered("c", now)) == 3_000


def test_late_and_old_complaints_do_not_add_up():
    known = CutOffWorkers()
    known.on_registered("a", START)
    for now in (START + 200, START + 6_000, START + 6_001 + QUIET_MS):
        known.on_complaints(FOLLOWER, "a", now)
        assert known.cut_off(now) == []


def test_only_one_follower_takes_over_and_only_for_the_workers_that_it_hears():
    known, later = CutOffWorkers(), START + 5_000
    for now in (START, later):
        known.on_complaints(FOLLOWER, "abc", now)
        known.on_complaints(OTHER, "a", now)
    assert known.hands_over(OTHER, "d", later) == []
    assert known.hands_over(FOLLOWER, "d", later) == ["a", "b", "c"]
    assert known.hands_over(OTHER, "", later) == []


def test_a_server_takes_the_lead_back_only_if_its_handover_has_helped():
    cool_down = CoolDown()
    cool_down.on_handed_over(START)
    for now in range(START, START + COOL_DOWN_MS, 5_000):
        cool_down.on_complaint(now)
        assert not cool_down.offers(now)
    now = START + COOL_DOWN_MS
    assert cool_down.offers(now)
    cool_down.on_handed_over(now)
    cool_down.on_complaint(now + QUIET_MS + 1)
    assert cool_down.offers(now + QUIET_MS + 1)


def test_the_advice_names_some_workers_and_the_command():
    text = advice_on_cut_off(list("abcde"), "s1", "10.0.0.1:8471", "s2", False)
    assert "firewall" in text
    assert "workers a, b, c and 2 more" in text
    assert text.endswith("grampus cluster transfer s2")


@pytest.mark.parametrize(("gets_through", "after"), [(True, None), (False, 3_000)])
def test_hundreds_of_workers_that_reconnect_slowly_do_not_move_the_lead(gets_through, after):
    def one_in_six_seconds(known, now):
        if gets_through and (now - START) % (4 * ROUND) == 0:
            known.on_registered(f"other{now}", now)

    assert handed_over_after([f"w{n}" for n in range(400)], [], one_in_six_seconds) == after


def test_a_starved_server_offers_to_lead_only_after_lasting_complaints():
    cool_down = CoolDown()
    for began in (100_000, 200_000):
        offers = []
        for now in range(began, began + 12_000, 3_000):
            cool_down.on_complaint(now)
            assert cool_down.offers(now)
            offers.append(cool_down.offers(now, is_starved=True))
        assert offers == [False, False, False, True]
