"""Updates in steps over hours of virtual time: the real ledger and the real decisions of the
leader. Workers, gateway and clients are played here."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable

import pytest

from grampus.domain.cluster.latency import bucket_of
from grampus.domain.workflow import StepwiseUpdate
from grampus.ledger.runs.commands import BeginLeadership
from grampus.ledger.services.queries.services import list_endpoints, list_updates
from grampus.ledger.services.queries.views import EndpointView
from grampus.protocol import Traffic, VersionTraffic
from grampus.scheduler.core.service_update import decide_all
from grampus.scheduler.core.traffic import TrafficCounts
from tests.support.worlds.services_book import BROKEN, ServiceBook

STEPS = StepwiseUpdate(steps=(5, 25, 100), each=120_000, least=200, errors=0.01, p99=1.5)
#: Returns whether a request succeeds, and its duration in ms. It gets the share of the next
#: version, and for how many seconds its replica has answered.
Answer = Callable[[random.Random, int, int], tuple[bool, float]]


def good(rng: random.Random, share: int, age: int) -> tuple[bool, float]:
    return True, rng.lognormvariate(2.5, 0.3)


class World:
    """A service with two replicas, its clients, and one gateway."""

    def __init__(self, rate: float, following: Answer, seed: int = 1) -> None:
        """`rate`: requests a second. `following`: how the next version answers."""
        self.rng = random.Random(seed)
        self.rate, self.following = rate, following
        self.book = ServiceBook()
        self.book.apply(replicas=2, update=STEPS)
        self.book.settle()
        self.counts = TrafficCounts()
        self.traffic: dict[int, VersionTraffic] = {}
        self.gateway = 0
        #: Failures that clients saw.
        self.errors = 0
        self.answered: Counter[int] = Counter()
        self.due = 0.0
        self.since: dict[str, int] = {}

    def apply(self, text: str = "serve 2") -> None:
        self.book.apply(text=text, update=STEPS)

    def elect(self) -> None:
        """Another server leads from now on. It has counted nothing yet."""
        self.book.epoch = self.book.do(BeginLeadership(self.book.at, "n2", 1))
        self.counts = TrafficCounts()

    def second(self) -> None:
        """Plays one second: workers, requests, the report of the gateway, the leader."""
        book = self.book
        book.at += 1_000
        book.settle()
        views = list_endpoints(book.queries)
        self.since = {view.run: self.since.get(view.run, book.at) for view in views}
        self.due += self.rate
        while self.due >= 1:
            self.due -= 1
            self.request(views)
        self.counts.add(book.at, Traffic("g", list(self.traffic.values())))
        for command in decide_all(list_updates(book.queries), self.counts, book.at):
            book.do(command)

    def request(self, views: list[EndpointView]) -> None:
        """Sends a request as a gateway does: from the next version again to the live one."""
        following = [view for view in views if view.share is not None]
        live = [view for view in views if view.share is None]
        if following and self.rng.random() * 100 < (following[0].share or 0):
            view = self.rng.choice(following)
            age = (self.book.at - self.since[view.run]) // 1_000
            if self.count(view.version, *self.following(self.rng, view.share or 0, age)):
                return
        view = self.rng.choice(live or views)
        self.errors += not self.count(view.version, *good(self.rng, 0, 0))

    def count(self, version: int, is_good: bool, ms: float) -> bool:
        self.answered[version] += 1
        before = self.traffic.get(version, VersionTraffic("web", version))
        latency = before.latency | {bucket_of(ms): before.latency.get(bucket_of(ms), 0) + 1}
        self.traffic[version] = VersionTraffic(
            "web", version, before.requests + 1, failed=before.failed + (not is_good),
            latency=latency,
        )  # fmt: skip
        return is_good

    def run(self, seconds: int) -> None:
        for _ in range(seconds):
            self.second()

    def run_until_decided(self, seconds: int = 7_200) -> int:
        """Returns after how many seconds the update was complete, or its version rejected."""
        for second in range(1, seconds + 1):
            self.second()
            view = self.book.service()
            if view.rejected or not view.updating:
                return second
        raise AssertionError(self.book.service().note)


def test_a_good_version_gets_all_requests_after_its_steps() -> None:
    world = World(50, good)
    world.apply()
    assert 240 <= world.run_until_decided() <= 260
    view = world.book.service()
    assert (view.live, view.rejected, world.errors) == (2, "", 0)


@pytest.mark.rotates("rate")
@pytest.mark.parametrize("rate", [0, 1 / 600])
def test_a_service_that_few_use_finishes_its_update(rate: float) -> None:
    world = World(rate, good)
    world.apply()
    assert 2_400 <= world.run_until_decided() <= 2_500
    assert world.book.service().live == 2


def fails(rng: random.Random, share: int, age: int) -> tuple[bool, float]:
    return False, 1.0


def fails_with_a_quarter(rng: random.Random, share: int, age: int) -> tuple[bool, float]:
    return share < 25, good(rng, share, age)[1]


def fails_for_some_inputs(rng: random.Random, share: int, age: int) -> tuple[bool, float]:
    return rng.random() > 0.1, good(rng, share, age)[1]


def is_slow(rng: random.Random, share: int, age: int) -> tuple[bool, float]:
    return True, 2 * good(rng, share, age)[1]


def leaks(rng: random.Random, share: int, age: int) -> tuple[bool, float]:
    return True, good(rng, share, age)[1] * (1 + age / 100)


@pytest.mark.parametrize(
    ("answer", "most_seconds", "reason"),
    [
        (fails, 5, "100.0 % of "),
        (fails_with_a_quarter, 130, "100.0 % of "),
        (fails_for_some_inputs, 121, " requests failed, live 0.0 %"),
        (is_slow, 121, "p99 is "),
        (leaks, 245, "p99 is "),
    ],
)
def test_a_bad_version_is_rejected_and_no_client_notices(
    answer: Answer, most_seconds: int, reason: str
) -> None:
    world = World(50, answer)
    world.apply()
    assert world.run_until_decided() <= most_seconds
    assert reason in world.book.service().rejected
    # Another leader, an hour later, has not tried it again.
    world.elect()
    world.answered.clear()
    world.run(600)
    assert (world.errors, set(world.answered), len(world.book.live)) == (0, {1}, 2)
    world.following = good
    world.apply()
    world.run_until_decided()
    assert world.book.service().live == 2


def test_a_version_that_does_not_start_is_rejected() -> None:
    world = World(1, good)
    world.apply(BROKEN)
    for _ in range(60):
        world.second()
        for key in [key for key, run in world.book.live.items() if world.book.is_broken(run)]:
            world.book.end(key)
    assert world.book.service().rejected == "it ended 3 times in a row: exit code 1"
    assert world.answered[2] == 0


def test_a_version_that_ends_after_a_minute_is_rejected_in_its_first_step() -> None:
    world = World(20, good)
    world.apply()
    shares = set()
    for _ in range(400):
        world.second()
        shares |= {view.share for view in list_endpoints(world.book.queries)}
        for key, run in list(world.book.live.items()):
            is_next = any(m.run == run and m.version == 2 for m in world.book.service().members)
            if is_next and world.book.at - world.since.get(run, world.book.at) >= 60_000:
                world.book.end(key)
    assert world.book.service().rejected.startswith("it ended 3 times in a row")
    assert shares == {None, 5}


def test_a_new_leader_goes_on_with_the_step() -> None:
    world = World(20, good)
    world.apply()
    seen = []
    for second in range(2_000):
        if second % 50 == 49:
            world.elect()
        world.second()
        update = world.book.service().update
        if update is not None and seen[-1:] != [update.step]:
            seen.append(update.step)
        if not world.book.service().updating:
            break
    assert (seen, world.book.service().live, world.errors) == ([1, 2, 3], 2, 0)
