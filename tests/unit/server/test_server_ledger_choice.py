"""Which server migrates its ledger when a stopped cluster skips a release."""

from itertools import product

import pytest

from grampus.consensus.members import REMOVED, NotMember
from grampus.domain.cluster.member import Member
from grampus.errors import VersionMismatch
from grampus.protocol import Goodbye, LedgerRank, Vitals, Welcome
from grampus.protocol.vitals import CHECKED, DAMAGED
from grampus.server.repair.ledger_choice import Step, missing, next_step

A, B, C = (Member(id, name, "h", 1, 2) for id, name in enumerate("abc", 1))
NEWEST, HIGH, LOW = 20, LedgerRank(9, 9, 9, A.id), LedgerRank(1, 1, 1, B.id)


def waiting(rank):
    return Goodbye("waiting", rank=rank)


def running(version=NEWEST, ledger=CHECKED, applied=5):
    return Welcome(1, "", "", version, vitals=Vitals(0, applied=applied, ledger=ledger))


def test_one_server_migrates_and_it_has_the_newest_log_and_then_the_shortest_tail():
    for positions in product(product((1, 2), (5, 6), (4, 5)), repeat=3):
        ranks = {
            each: LedgerRank(*at, each.id) for each, at in zip((A, B, C), positions, strict=True)
        }
        steps = [
            next_step(own, {x: waiting(rank) for x, rank in ranks.items() if x != me}, NEWEST)
            for me, own in ranks.items()
        ]
        assert (steps.count(Step.MIGRATE), steps.count(Step.WAIT)) == (1, 2)
        assert positions[steps.index(Step.MIGRATE)] == max(positions)


@pytest.mark.parametrize("answer", [None, Goodbye("no"), waiting(LOW)])
def test_nobody_migrates_before_every_member_has_told_its_own_rank(answer):
    answers = {B: waiting(LOW), C: answer}
    assert next_step(HIGH, answers, NEWEST) is Step.WAIT
    assert [text[0] for text in missing(answers)] == ["c"]


@pytest.mark.parametrize("other", [None, waiting(LOW), running(NEWEST - 1)])
def test_a_ledger_that_is_in_use_is_always_fetched(other):
    assert next_step(HIGH, {B: other, C: running()}, NEWEST) is Step.FETCH


@pytest.mark.parametrize("answer", [running(ledger=DAMAGED), running(applied=0)])
def test_a_server_without_a_ledger_is_neither_a_source_nor_an_obstacle(answer):
    assert next_step(HIGH, {B: waiting(LOW), C: answer}, NEWEST) is Step.MIGRATE


def test_a_running_earlier_release_and_a_cluster_without_this_server_end_the_wait():
    with pytest.raises(VersionMismatch, match="still runs on c"):
        next_step(HIGH, {B: None, C: running(NEWEST - 1)}, NEWEST)
    with pytest.raises(NotMember, match="recovered without this server"):
        next_step(HIGH, {B: None, C: Goodbye("no", "wrong-history")}, NEWEST)
    with pytest.raises(NotMember, match="was removed"):
        next_step(HIGH, {B: None, C: Goodbye(REMOVED)}, NEWEST)
