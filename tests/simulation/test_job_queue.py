"""Random GPU jobs on the real core, with changes of the leader; and bugs that must be found."""

import random

import pytest

from grampus.domain.resources.needs import SHORT_TIMEOUT_MS, Needs
from grampus.scheduler.core.booking.booked_walk import BookedWalk
from grampus.scheduler.core.placement.bookings import NOTHING, Bookings
from tests.support.simulators.job_queue import GIB, Job, JobQueue
from tests.support.simulators.node.invariants.scheduler_core import check

MINUTE = 60_000
#: Members, and thousandths of GPUs for each.
SHAPES = [*((1, gpu) for gpu in (0, 250, 500, 1000, 1000, 1000, 2000, 4000)), (2, 4000)]


def play(seed, jobs=150):
    rng, queue = random.Random(seed), JobQueue(workers=3, gpus=4)
    for number in range(jobs):
        queue.run_until(queue.now + rng.randint(1, 12 * MINUTE))
        nodes, gpu = rng.choice(SHAPES)
        kind = rng.choice(("firm", "firm", "preemptible", "short"))
        needs = Needs(
            memory=rng.choice((1, 1, 100, 300)) * GIB, gpu=gpu, nodes=nodes,
            preemptible=kind == "preemptible", short=kind == "short",
        )  # fmt: skip
        takes = rng.randint(1, SHORT_TIMEOUT_MS if needs.short else 90 * MINUTE)
        queue.submit([Job(f"r{number}", queue.now, needs, takes, int(rng.random() < 0.05))])
        check(queue.scheduler)
        if rng.random() < 0.03:
            queue.change_leader()
    queue.run_until(queue.now + jobs * 90 * MINUTE)
    assert not queue.waiting
    assert not queue.running
    return queue


@pytest.mark.parametrize("seed", range(2))
def test_all_jobs_end_and_the_invariants_hold(seed):
    assert play(seed).preemptions > 0


def test_finds_a_gpu_that_is_given_out_twice(monkeypatch):
    choose = Bookings.choose_gpus
    monkeypatch.setattr(
        Bookings, "choose_gpus", lambda self, needs, *_: choose(self, needs, NOTHING, NOTHING)
    )
    with pytest.raises(AssertionError, match="a GPU is booked above 1"):
        play(0)


def test_finds_a_first_job_that_reserves_nothing(monkeypatch):
    monkeypatch.setattr(BookedWalk, "_reserve", lambda *_: None)
    with pytest.raises(AssertionError, match="the first in the order does not start"):
        play(0)
