"""Decides how an update in steps continues, from the results of the requests to both versions. It
does no I/O.

The next version is compared with the live one over the same period. A difference counts only if it
is statistically significant. So after few requests, a version is rejected only for a large
difference.

A version that goes live on too few requests stays on probation. If its predecessor has had too few
meanwhile, it is compared with that version's earlier requests. Only the predecessor can tell
whether a refused request was valid, so a model that refuses many on probation repeats its steps.
"""

from __future__ import annotations

from collections.abc import Sequence

from grampus.domain.cluster.latency import bucket_limit, quantile
from grampus.domain.cluster.significance import is_above
from grampus.domain.service import (
    MAX_STEP_TIMES,
    NO_PREDECESSOR,
    REJECT_FAILED,
    UNCHECKED_REFUSALS,
    finish_command,
    retry_advice,
)
from grampus.domain.workflow import StepwiseUpdate
from grampus.ledger.services.commands import (
    ControlUpdate,
    EndProbation,
    RecordFindings,
    RepeatSteps,
)
from grampus.ledger.services.queries.views import Probation, UpdateInStep
from grampus.protocol import VersionTraffic
from grampus.scheduler.core.answer_gate import (
    count_unchecked,
    count_valid,
    find_doubt,
    find_misses,
    is_in_doubt,
    is_unusual,
    lacks_opinions,
    without_pinned,
)
from grampus.scheduler.core.traffic import TrafficCounts

#: Maximum probability that a version is rejected by chance: at each check, of which there is one
#: per second, and at the end of a step.
EARLY_CHANCE, FINAL_CHANCE = 0.0001, 0.05
#: Minimum number of answers of the live version for which its p99 is computed.
MIN_ANSWERS = 100
#: Minimum number of failed requests for a rejection, because one failure alone proves nothing.
MIN_FAILED = 2
#: While a version's answers are in doubt, its step lasts for up to this many times `least`, and
#: its time limit is so many times as long.
DOUBT_TIMES = 3
#: A new or stalled leader counts for this long before it ends a step that has run out of time.
LEAST_WATCHED_MS = 30_000
#: A repeated step waits at least so long for its requests. With fewer than `MIN_CLEARING` of them,
#: it only passes if the live version has shared a refusal.
REPEATED_STEP_MS, MIN_CLEARING = 3_600_000, 20


def decide_all(
    updates: Sequence[UpdateInStep], counts: TrafficCounts, now: int, clock_trusted: bool = True
) -> list[ControlUpdate]:
    """Returns the commands that end present steps. While the clock is in doubt, versions are only
    rejected."""
    counts.end_steps(update.service for update in updates)
    commands = []
    for update in updates:
        name = update.service
        counted_since = 0
        if update.began is not None:
            step = update.version, update.step, update.began
            counted_since = counts.begin_step(name, step, now)
        live, following = counts.in_step(name, update.live), counts.in_step(name, update.version)
        command = decide(update, now, live, following, counted_since)
        if command is not None and (clock_trusted or command.action != "continue"):
            commands.append(command)
    return commands


def decide(
    update: UpdateInStep,
    now: int,
    live: VersionTraffic,
    following: VersionTraffic,
    counted_since: int = 0,
) -> ControlUpdate | None:
    """Returns the command that ends the present step, or None. `live` and `following` have the
    requests of both versions since the step began, or since this leader began to count them."""

    def command(action: str, reason: str) -> ControlUpdate:
        return ControlUpdate(
            now, update.service, update.version, update.step, update.since, action, reason, ""
        )

    def reject_answers(why: str) -> ControlUpdate:
        reason = f"{why}. To serve it anyway, run {finish_command(update.service)}"
        return command(REJECT_FAILED, reason)

    live, following = without_pinned(live), without_pinned(following)
    if update.compares_answers and (why := find_misses(live, following, EARLY_CHANCE)):
        return reject_answers(why)
    if _fails_more(update, live, following, EARLY_CHANCE):
        return command("reject", describe_errors(live, following))
    if update.began is None or update.step == len(update.rules.steps):
        return None
    elapsed, each = now - update.began, update.rules.each
    watched = now - max(update.began, counted_since)
    limit = max(MAX_STEP_TIMES * each, REPEATED_STEP_MS if update.is_repeated else 0)
    is_overdue = elapsed >= limit and watched >= min(limit, LEAST_WATCHED_MS)
    may_give_up = is_overdue and not update.paused
    if update.awaits_live:
        return command("continue", NO_PREDECESSOR) if may_give_up else None
    is_cleared = following.predictions >= MIN_CLEARING or following.repeated > following.missed
    if update.is_repeated and may_give_up and not is_cleared:
        return reject_answers("it refused requests, and too few came to check that")
    counted = following.requests
    if update.compares_answers and following.predictions and not update.is_repeated:
        counted = count_valid(following) + following.failed
    if elapsed < each or not (counted >= update.rules.least or is_overdue):
        return None
    if update.compares_answers:
        if why := find_misses(live, following, FINAL_CHANCE):
            return reject_answers(why)
        if following.missed == count_valid(following) == 1:
            return None  # With the next miss it is rejected.
        if update.has_second_opinions and lacks_opinions(live, following):
            if update.paused or watched < DOUBT_TIMES * limit:
                return None
            why = _describe_unchecked(count_unchecked(live, following), following)
            return reject_answers(f"{why}, which the live version couldn't check")
        may_wait = counted < DOUBT_TIMES * update.rules.least and not is_overdue
        if may_wait and is_in_doubt(live, following):
            return None
        if may_give_up and counted < DOUBT_TIMES * update.rules.least:
            doubt = find_doubt(live, following, update.rules.steps[update.step - 1] / 100)
            if doubt is not None and watched < DOUBT_TIMES * limit:
                return None
            if doubt:
                return reject_answers(f"its step ran out of time, and {doubt}")
    if _fails_more(update, live, following, FINAL_CHANCE):
        return command("reject", describe_errors(live, following))
    if update.rules.errors is not None and _has_only_failed(live, following):
        return None  # With the next failure it is rejected.
    if _is_slower(update.rules, live, following):
        return command("reject", _describe_latency(live, following))
    return None if update.paused else command("continue", describe_errors(live, following))


def judge_probations(
    probations: Sequence[Probation], counts: TrafficCounts, now: int
) -> list[EndProbation | RepeatSteps | RecordFindings]:
    """Returns the commands that end probations, repeat their steps, or warn of refusals."""
    counts.follow_probations((each.service, each.version) for each in probations)
    commands: list[EndProbation | RepeatSteps | RecordFindings] = []
    for each in probations:
        its, before = (
            counts.in_probation(each.service, each.version, version)
            for version in (each.version, each.previous)
        )
        may_act = each.may_repeat_steps or each.may_warn
        unchecked = count_unchecked(without_pinned(before), its) if may_act else 0
        # The same period is the fairer comparison, because an outage hits both versions.
        if _count_telling(before) < each.rules.least / 2:
            before = counts.total(each.service, each.previous)
        command = judge_probation(each, now, before, its)
        has_failed = command is not None and not command.has_passed
        is_unproven = counts.compared[each.service, each.version] < each.rules.least
        if each.is_compared and is_unproven and not has_failed:
            continue
        chance = EARLY_CHANCE if command is None else FINAL_CHANCE
        if not has_failed and is_unusual(unchecked, its, before, chance):
            if each.is_live and each.may_repeat_steps:
                why = f"{_describe_unchecked(unchecked, its)} on probation, so it is compared again"
                commands.append(RepeatSteps(now, each.service, each.version, why))
            elif each.may_roll_back:
                commands.append(
                    RecordFindings(now, each.service, each.version, None, UNCHECKED_REFUSALS, ())
                )
        elif command is not None:
            commands.append(command)
    return commands


def _describe_unchecked(unchecked: int, its: VersionTraffic) -> str:
    return f"it refused or returned NaN for {unchecked} of {its.predictions} requests"


def judge_probation(
    probation: Probation, now: int, before: VersionTraffic, its: VersionTraffic
) -> EndProbation | None:
    """Returns the command that ends a probation, or None. `before` and `its` have the requests to
    the predecessor and to the version."""
    rules = probation.rules
    before, its = without_pinned(before), without_pinned(its)
    answered = _count_telling(its)
    has_enough = answered >= rules.least
    reason = describe_errors(before, its, "before")
    has_failed = False
    chance = FINAL_CHANCE if has_enough else EARLY_CHANCE
    if rules.errors is not None and its.failed >= MIN_FAILED:
        # A predecessor without requests counts as failing 5 % of them.
        allowed = rules.errors + (before.failed + 1) / (_count_telling(before) + 20)
        has_failed = is_above(its.failed, answered, allowed, chance)
    if probation.compares_answers and (why := find_misses(before, its, chance)):
        has_failed, reason = True, why
    # The latency of a service that sleeps depends on how often it had to wake up.
    if not has_failed and has_enough and not probation.sleeps and _is_slower(rules, before, its):
        has_failed, reason = True, _describe_latency(before, its, "before")
    is_due = probation.may_roll_back if has_failed else has_enough
    if probation.is_untried and has_failed and is_due:
        reason += f". {retry_advice(probation.service)}"
    elif probation.is_untried and probation.is_live and not probation.has_standby:
        has_failed, is_due = False, True
    if not is_due:
        return None
    return EndProbation(now, probation.service, probation.version, not has_failed, reason)


def _count_telling(traffic: VersionTraffic) -> int:
    """Leaves out refused requests and callers who left, because they prove nothing either way."""
    return traffic.requests - traffic.refused - traffic.left


def _fails_more(
    update: UpdateInStep, live: VersionTraffic, following: VersionTraffic, chance: float
) -> bool:
    """Returns True if the next version fails more often than the gate allows."""
    gate = update.rules.errors
    if gate is None or following.failed < MIN_FAILED:
        return False
    # The live version is treated as if it had one more failure in two more requests, because a few
    # good answers do not prove that it never fails.
    allowed = gate + (live.failed + 1) / (live.requests + 2)
    return is_above(following.failed, following.requests, allowed, chance)


def _has_only_failed(live: VersionTraffic, following: VersionTraffic) -> bool:
    """Returns True if all requests to the next version have failed, but not all to the live one, if
    it got any. Without this check, a version that nobody has tried before could continue, such as a
    function without an example."""
    is_live_good = live.failed < live.requests or not live.requests
    return 0 < following.requests == following.failed and is_live_good


def _is_slower(rules: StepwiseUpdate, live: VersionTraffic, following: VersionTraffic) -> bool:
    """Returns True if more than 1 % of the answers of the next version took longer than the gate
    allows."""
    usual = quantile(live.latency, 0.99)
    if rules.p99 is None or usual is None or sum(live.latency.values()) < MIN_ANSWERS:
        return False
    slow = sum(
        count
        for bucket, count in following.latency.items()
        if bucket_limit(bucket) > usual * rules.p99
    )
    return is_above(slow, sum(following.latency.values()), 0.01, FINAL_CHANCE)


def describe_errors(live: VersionTraffic, following: VersionTraffic, word: str = "live") -> str:
    """Returns, for example, `0.1 % of 830 requests failed, live 0.0 %`."""
    if not following.requests:
        return "no requests"
    requests = "1 request" if following.requests == 1 else f"{following.requests} requests"
    return f"{error_rate(following)} of {requests} failed, {word} {error_rate(live)}"


def error_rate(traffic: VersionTraffic) -> str:
    """Returns the share of failed requests, such as `0.1 %`."""
    return f"{100 * traffic.failed / max(1, traffic.requests):.1f} %"


def _describe_latency(live: VersionTraffic, following: VersionTraffic, word: str = "live") -> str:
    ours, its = quantile(following.latency, 0.99), quantile(live.latency, 0.99)
    assert ours is not None
    assert its is not None
    return f"p99 is {ours:.3g} ms, {word} {its:.3g} ms"
