"""Gates and health that go by what a model answers."""

import random
from collections import Counter

import pytest
from msgspec.structs import replace

from grampus.domain.cluster.significance import exceeds
from grampus.domain.workflow import StepwiseUpdate
from grampus.ledger.services.queries.views import Probation, UpdateInStep, WatchedService
from grampus.protocol import VersionTraffic
from grampus.scheduler.core.service_errors import ErrorWatch
from grampus.scheduler.core.service_update import decide, judge_probation
from tests.support.worlds.canary_simulation import BAD, GOOD, goes_live

RULES = StepwiseUpdate(each=1_000)
UPDATE = UpdateInStep("web", 2, 1, 1, 0, False, RULES, 0, compares_answers=True)
WATCHED = WatchedService("web", 1, checks_answers=True)


def answers(version, **counts):
    traffic = VersionTraffic("web", version, **counts)
    return replace(traffic, requests=traffic.predictions + traffic.pinned, refused=traffic.invalid)


def told(live, following, now=1_000, **changes):
    command = decide(replace(UPDATE, **changes), now, answers(1, **live), answers(2, **following))
    return "" if command is None else f"{command.action}: {command.reason}"


def test_fishers_test_gives_the_chance_of_the_tea_tasting_experiment():
    assert exceeds(3, 4, 1, 4, 17 / 70 + 1e-9)
    assert not exceeds(3, 4, 1, 4, 17 / 70 - 1e-9)
    assert not exceeds(1, 4, 3, 4, 1)
    assert not exceeds(4, 4, 0, 0, 1)


@pytest.mark.parametrize(
    ("kind", "text"),
    [("invalid", "refused"), ("non_finite", "returned NaN"), ("empty", "returned empty")],
)
def test_only_what_the_live_version_handles_counts(kind, text):
    live, following = {"good": 900}, {"good": 200, kind: 100}
    found = told(live, following | {"missed": 100}, now=1)
    assert found.startswith(f"reject-failed: it {text}")
    assert "100 of 300 requests" in found
    assert told(live, following).startswith("continue")
    assert told(live, following | {"missed": 100}, compares_answers=False).startswith("continue")


def test_bad_and_pinned_requests_neither_end_a_step_nor_reject():
    live = {"good": 900}
    assert told(live, {"good": 199, "invalid": 5_000}) == ""
    pinned = {"pinned": 500, "failed": 500, "pinned_failed": 500}
    assert told(live, {"good": 199, **pinned}) == ""
    assert told(live, {"good": 200, **pinned}).startswith("continue: 0.0 % of 200")
    probation = Probation("web", 2, 1, RULES, compares_answers=True)
    assert judge_probation(probation, 0, answers(1, **live), answers(2, **pinned)) is None


def test_a_quiet_service_does_not_pass_on_misses_alone():
    assert told({"good": 3}, {"invalid": 1, "missed": 1}, now=10_000) == ""
    assert told({"good": 3}, {"invalid": 2, "missed": 2}, now=10_000).startswith("reject")


def test_a_probation_adds_up_the_misses_of_all_steps():
    probation = Probation("web", 2, 1, RULES, compares_answers=True)
    before, its = answers(1, good=90), answers(2, good=5, invalid=4, missed=4)
    assert not judge_probation(probation, 0, before, its).has_passed
    assert judge_probation(probation, 0, before, replace(its, missed=0)) is None
    assert judge_probation(replace(probation, compares_answers=False), 0, before, its) is None


def test_a_probation_does_not_pass_on_the_requests_that_follow_its_misses():
    probation = Probation("web", 2, 1, replace(RULES, least=40), compares_answers=True)
    its = answers(2, good=40, invalid=40, missed=3)
    assert not judge_probation(probation, 0, answers(1, good=90), its).has_passed


def test_simulated_canaries():
    chance = random.Random(1)
    for cases, expected in ((GOOD, True), (BAD, False)):
        found = Counter(goes_live(case, chance) for case in cases.values() for _ in range(2))
        assert set(found) == {expected}


class Health:
    def __init__(self, service=WATCHED):
        self.watch, self.service, self.now = ErrorWatch(), service, 0

    def after(self, traffic, **changes):
        """Returns the service's errors after a minute with this traffic."""
        self.service = replace(self.service, **changes)
        assert not self.watch.decide(self.now, 0, [self.service]) or changes
        self.now += 61_000
        self.watch.add(self.now, traffic)
        for command in self.watch.decide(self.now, 0, [self.service]):
            self.service = replace(self.service, errors=command.errors)
        return self.service.errors


@pytest.mark.parametrize(
    ("counts", "errors"),
    [
        ({"invalid": 60}, "60 of 60 requests were refused"),
        ({"non_finite": 60}, "60 of 60 requests got NaN, infinity or null"),
        ({"invalid": 30, "good": 30}, ""),
        ({"invalid": 3}, ""),
        ({"named": {2: 60}}, "60 of 60 requests got NaN, infinity or null"),
        ({"named": {3: 60}}, "60 of 60 requests were refused"),
        ({"named": {0: 50, 2: 10}}, ""),
        ({"empty": 60}, ""),
    ],
)
def test_a_first_version_is_unhealthy_if_most_answers_are_useless(counts, errors):
    health = Health()
    assert health.after(answers(1, **counts)) == errors
    assert health.after(answers(1, good=60)) == ""
    assert Health().after(answers(1, **counts), checks_answers=False) == ""


def test_a_rise_since_the_last_revision_outlasts_a_change_of_leader():
    health = Health()
    assert health.after(answers(1, good=190, empty=10)) == ""
    assert health.after(answers(2, good=185, empty=15), live=2) == ""
    worse = answers(2, good=140, empty=60)
    errors = "60 of 200 requests got empty values; before, 10 of 200"
    assert health.after(worse) == errors
    health = Health(health.service)
    assert health.after(worse) == errors
    assert health.after(answers(2, good=185, empty=15)) == ""


@pytest.mark.parametrize("missed", [0, 60])
def test_a_canary_is_unhealthy_only_if_its_callers_see_its_answers(missed):
    health = Health()
    health.after(answers(1, good=200))
    errors = health.after(answers(2, good=140, invalid=60, missed=missed), following=2)
    assert bool(errors) == (not missed)


def filling(count, *outputs):
    """Returns `filled` for answers with content. `outputs` says how many have each output."""
    return dict(enumerate((count, count, *outputs)))


def test_an_optional_output_raises_no_alert_and_hides_no_blank_one():
    plain = {"good": 200, "filled": filling(200, 200)}
    optional = {"empty": 200, "filled": filling(200, 200)}
    blanking = {"empty": 200, "filled": filling(200, 140)}
    assert told(optional, blanking | {"missed": 60}).startswith("reject-failed: it returned empty")
    assert told(blanking, blanking | {"missed": 30}).startswith("continue")
    health = Health()
    health.after(answers(1, **plain))
    assert health.after(answers(2, **optional), live=2) == ""
    errors = health.after(answers(3, **blanking), live=3)
    assert errors == "60 of 200 requests got empty values; before, 0 of 200"


def test_a_version_that_never_has_any_content_is_unhealthy():
    blank, health = answers(1, empty=50, filled={0: 50}), Health()
    assert health.after(blank) == ""
    assert health.after(blank) == "100 of 100 requests got empty values"
    new_leader = Health(health.service)
    assert new_leader.after(blank)
    assert new_leader.after(answers(1, good=1, filled=filling(1))) == ""
    assert health.after(blank)
    assert health.after(blank, errors="") == ""  # It was restarted.


def test_the_reports_of_several_gateways_add_up():
    watch = ErrorWatch()
    watch.decide(0, 0, [WATCHED])
    for now in range(20):
        watch.add(now, answers(1, invalid=3))
    assert [x.errors for x in watch.decide(20, 0, [WATCHED])] == ["60 of 60 requests were refused"]
