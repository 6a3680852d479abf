"""How an update in steps goes on, for all kinds of next versions."""

from __future__ import annotations

import random

import pytest
from msgspec.structs import replace

from grampus.domain.cluster.latency import bucket_of
from grampus.domain.workflow import StepwiseUpdate
from grampus.ledger.services.queries.views import UpdateInStep
from grampus.protocol import VersionTraffic
from grampus.scheduler.core.service_update import decide, is_above

RULES = StepwiseUpdate(steps=(5, 25, 100), each=60_000, least=200, errors=0.01, p99=1.5)
UPDATE = UpdateInStep("web", 4, 3, 1, 0, False, RULES, 0)


def traffic(version: int, requests: int, failed: int = 0, ms: float = 10.0) -> VersionTraffic:
    latency = {bucket_of(ms): requests} if requests else {}
    return VersionTraffic("web", version, requests, failed=failed, latency=latency)


def told(now: int, live: VersionTraffic, following: VersionTraffic, **changes: object) -> str:
    """Returns what the leader proposes, as `action: reason`, or "" for nothing."""
    command = decide(replace(UPDATE, **changes), now, live, following)
    if command is None:
        return ""
    assert (command.version, command.step, command.since) == (4, changes.get("step", 1), 0)
    return f"{command.action}: {command.reason}"


def test_a_good_version_gets_the_next_step_after_its_time_and_enough_requests() -> None:
    live, good = traffic(3, 5_000, 5), traffic(4, 250)
    assert told(59_999, live, good) == ""
    assert told(60_000, live, traffic(4, 199)) == ""
    assert told(60_000, live, good) == "continue: 0.0 % of 250 requests failed, live 0.1 %"
    assert told(60_000, live, good, began=30_000) == ""
    assert told(60_000, live, good, began=None) == ""
    assert told(60_000, live, good, paused=True) == ""
    assert told(10**9, live, good, step=3) == ""


def test_a_service_that_few_use_finishes_after_ten_times_as_long() -> None:
    none = traffic(3, 0)
    assert told(599_999, none, traffic(4, 0)) == ""
    assert told(600_000, none, traffic(4, 0)) == "continue: no requests"
    assert told(600_000, none, traffic(4, 1)) == "continue: 0.0 % of 1 request failed, live 0.0 %"
    # One failure proves nothing. The live version has answered the same requests.
    assert told(600_000, traffic(3, 1), traffic(4, 2, 1)).startswith("continue")
    # But who has never answered well does not get more.
    assert told(600_000, traffic(3, 1), traffic(4, 1, 1)) == ""
    assert told(600_000, none, traffic(4, 2, 2)) == ""
    assert told(600_000, traffic(3, 2, 2), traffic(4, 2, 2)).startswith("continue")
    assert told(600_000, traffic(3, 3), traffic(4, 3, 3)).startswith("reject")
    assert told(1_000, traffic(3, 3), traffic(4, 3, 3)) == ""
    assert told(1_000, traffic(3, 6), traffic(4, 6, 6)).startswith("reject")


@pytest.mark.parametrize("step", [1, 2, 3])
def test_a_version_that_fails_is_rejected_at_once_in_every_step(step: int) -> None:
    found = told(1_000, traffic(3, 100), traffic(4, 6, 6), step=step)
    assert found == "reject: 100.0 % of 6 requests failed, live 0.0 %"


def test_failures_that_the_live_version_has_too_are_not_the_fault_of_the_next() -> None:
    assert told(60_000, traffic(3, 4_000, 800), traffic(4, 210, 42)).startswith("continue")
    assert told(60_000, traffic(3, 4_000, 800), traffic(4, 210, 70)).startswith("reject")


def refusing(version: int, requests: int, refused: int, failed: int = 0) -> VersionTraffic:
    return replace(traffic(version, requests, failed), refused=refused)


def test_wrong_requests_of_clients_are_not_the_fault_of_the_next() -> None:
    for live, following in (
        (refusing(3, 4_000, 10), refusing(4, 210, 209)),
        (refusing(3, 4_000, 4_000), refusing(4, 210, 210)),
        (traffic(3, 0), refusing(4, 210, 210)),
    ):
        assert told(60_000, live, following, compares_answers=True).startswith(
            "continue: 0.0 % of 210"
        )


def test_a_slow_version_is_rejected_at_the_end_of_its_step() -> None:
    live, slow = traffic(3, 5_000, ms=20), traffic(4, 300, ms=48)
    assert told(59_000, live, slow) == ""
    assert told(60_000, live, slow) == "reject: p99 is 51.2 ms, live 21.5 ms"
    assert told(60_000, live, traffic(4, 300, ms=24)).startswith("continue")
    # One slow answer of many is not a slow version, nor is one of few.
    one = replace(slow, latency={bucket_of(20): 299, bucket_of(900): 1})
    assert told(60_000, live, one).startswith("continue")
    # Nobody knows the p99 of 50 answers.
    assert told(60_000, traffic(3, 50, ms=20), slow).startswith("continue")
    without = replace(RULES, p99=None, errors=None)
    assert told(60_000, live, replace(slow, failed=300), rules=without).startswith("continue")


def test_chance_rarely_rejects_a_version_that_is_as_good_and_a_bad_one_is_found() -> None:
    rng = random.Random(4)

    def outcome(rate: float) -> str:
        live = traffic(3, 10_000, 200)
        failed = 0
        for second in range(1, 61):
            failed += sum(rng.random() < rate for _ in range(10))
            found = told(second * 1_000, live, traffic(4, second * 10, failed))
            if found:
                return found.partition(":")[0]
        raise AssertionError("a step has no end")

    assert [outcome(0.02) for _ in range(200)].count("reject") <= 4
    assert [outcome(0.08) for _ in range(200)].count("reject") >= 196


def test_is_above() -> None:
    assert is_above(2, 2, 0.01, 0.001)
    assert not is_above(1, 100, 0.01, 0.5)
    assert not is_above(5, 5, 1.0, 0.5)
    assert is_above(1, 10, 0.0, 0.5)
    assert is_above(20_000, 1_000_000, 0.019, 1e-9)
    assert not is_above(19_100, 1_000_000, 0.019, 0.05)
