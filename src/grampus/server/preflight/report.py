"""Weighs all that a preflight has found, and puts it into words. It does no I/O."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

from grampus.datasets.records.listing import Difference
from grampus.domain.service import (
    FINDINGS_SEPARATOR,
    HOLDOUT_METRIC,
    WARNING_PREFIX,
)
from grampus.ledger.services.queries.preflights import Preflight
from grampus.server.preflight.comparison.contract import (
    ENOUGH_ROWS,
    check_declared_labels,
    check_second_output,
)
from grampus.server.preflight.comparison.findings import (
    Finding,
    Weight,
    excuse_disagreement,
    texts_of,
    warn_of_difference,
)
from grampus.server.preflight.comparison.summary import compare
from grampus.server.preflight.holdout.outcome import Trial
from grampus.server.preflight.recorded import Answered, name_requests
from grampus.server.preflight.rules import Verdict, hold_back

MAX_EXAMPLES = 5


class Report(NamedTuple):
    verdict: Verdict
    findings: str = ""
    #: The version's score on its own holdout.
    metrics: tuple[tuple[str, float], ...] = ()
    examples: tuple[Difference, ...] = ()
    #: The score in words.
    score: str = ""


class Evidence(NamedTuple):
    recorded: Sequence[Answered]
    #: The live version's example, or rows that were made up.
    example: Sequence[Answered]
    holdout: Trial
    #: The labels that the models themselves declare, if they do.
    live_labels: Sequence[Any]
    new_labels: Sequence[Any]
    #: The number of requests whose answers were cut off.
    too_long: int
    #: True if the live version has returned plain values at /invocations.
    has_plain_callers: bool


def describe(findings: Sequence[Finding]) -> str:
    warnings = [WARNING_PREFIX + text for text in texts_of(findings, Weight.WARNING)]
    return FINDINGS_SEPARATOR.join(texts_of(findings, Weight.NOTE) + warnings)


def describe_score(trial: Trial) -> str:
    """For the model's page, where there is no rollout to hold back."""
    return describe([Finding(min(weight, Weight.WARNING), text) for weight, text in trial.findings])


def metrics_of(trial: Trial) -> tuple[tuple[str, float], ...]:
    if trial.new is None or not trial.is_own:
        return ()
    return ((HOLDOUT_METRIC + trial.new.metric, trial.new.value),)


def weigh(preflight: Preflight, verdict: Verdict, evidence: Evidence) -> Report:
    """`verdict` says that the version handles the requests."""
    holdout, limit = evidence.holdout, preflight.max_disagreement
    known = {*evidence.live_labels, *holdout.live_labels}
    replayed = [each.read() for each in evidence.recorded]
    example = [each.read() for each in evidence.example]
    recorded = compare(replayed, known, holdout.pairs)
    sources = {
        name_requests(each.request for each in evidence.recorded): recorded,
        "holdout rows": compare(holdout.pairs, known, replayed),
    }
    if all(each.rows < ENOUGH_ROWS for each in sources.values()):
        sources["example requests"] = compare(example, known)
    findings = [
        Finding(Weight.NOTE, each.describe(preflight.live.model, what))
        for what, each in sources.items()
        if each.requests
    ]
    findings += check_declared_labels(evidence.live_labels, evidence.new_labels)
    findings += [each for each in holdout.findings if each.weight is Weight.NOTE]
    for source in sources.values():
        findings += source.findings
        if texts_of(source.findings, Weight.FAULT):
            break  # The others would say the same in other words.
    findings += holdout.findings
    if evidence.too_long:
        text = f"{evidence.too_long} of its answers weren't compared, because they exceed 1 MiB"
        findings.append(Finding(Weight.WARNING, text))
    if not replayed:
        findings += check_second_output(
            holdout.pairs or example, has_plain_callers=evidence.has_plain_callers
        )
    largest = max(sources.values(), key=lambda each: each.rows)
    if largest.rows < ENOUGH_ROWS and (holdout.pairs or not holdout.scores):
        findings.append(Finding(Weight.NOTE, _explain_lack(preflight)))
    if limit is not None:
        findings += (recorded if recorded.rows >= ENOUGH_ROWS else largest).check_limit(limit)
    if not holdout.is_better:
        findings += warn_of_difference(findings)
    if limit is None and not holdout.scores and not texts_of(findings, Weight.WARNING):
        findings += recorded.check_unscored()
    if limit is not None or holdout.is_better:
        findings = excuse_disagreement(findings)
    if faults := texts_of(findings, Weight.FAULT) or texts_of(findings, Weight.DISAGREEMENT)[:1]:
        verdict = hold_back(preflight.service, FINDINGS_SEPARATOR.join(faults[:3]))
        findings = [each for each in findings if each.weight is Weight.NOTE]
    examples = tuple(
        evidence.recorded[id.request].show(id.row, preflight)
        for id in recorded.examples[:MAX_EXAMPLES]
        if not replayed[id.request].is_private
    )
    return Report(
        verdict, describe(findings), metrics_of(holdout), examples, describe_score(holdout)
    )


def weigh_score(preflight: Preflight, trial: Trial) -> Report:
    """For a version that gets no requests in its preflight."""
    why = "it isn't clearly worse on the holdout" if trial.scores else "it has no score to compare"
    verdict = Verdict(True, why)
    if faults := texts_of(trial.findings, Weight.FAULT):
        verdict = hold_back(preflight.service, faults[0])
    return Report(verdict, describe(trial.findings), metrics_of(trial), score=describe_score(trial))


def _explain_lack(preflight: Preflight) -> str:
    if preflight.live.answers_since is None:
        return f"its answers couldn't be compared, because {preflight.live.model} isn't running"
    return (
        f"to judge its values closely, Grampus needs a holdout or {ENOUGH_ROWS} different requests"
    )
