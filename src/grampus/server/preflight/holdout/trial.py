"""Scores the next version and the live one on the same rows."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Any

from grampus.domain.model import ModelFile
from grampus.ledger.services.queries.preflights import Revision
from grampus.server.preflight.comparison.findings import Finding, Weight
from grampus.server.preflight.comparison.outputs import Pair, as_answer
from grampus.server.preflight.holdout.outcome import Trial
from grampus.server.preflight.holdout.predictions import (
    Answers,
    Predictor,
    Question,
    find_holdout,
    load_holdout,
)
from grampus.server.preflight.holdout.ranking import score_rankings
from grampus.server.preflight.holdout.scores import Score, choose_output, score
from grampus.server.preflight.rules import MAX_MISSED
from grampus.tasks.models.holdout_rows import Unscorable


async def try_holdout(predictor: Predictor, new: Revision, live: Revision | None) -> Trial:
    """Uses the holdouts of both versions."""
    live = live if live is not None and predictor.can_compare(new, live) else None
    own = await find_holdout(predictor.read_blob, new)
    other = None if live is None else await find_holdout(predictor.read_blob, live)
    if (file := own or other) is None:
        return Trial()
    try:
        trial = await _run(predictor, file, new, live, is_own=file == own, is_lives=file == other)
    except Unscorable as error:
        return unscored(str(error))
    second = Trial()
    if trial.new is not None and other is not None and other != file:
        with suppress(Unscorable):
            second = await _run(predictor, other, new, live, is_own=False, is_lives=True)
    if live is not None:
        trial.conclude(second, live.model)
    return trial


def unscored(why: str) -> Trial:
    return Trial([Finding(Weight.WARNING, f"it wasn't scored on the holdout: {why}")])


async def _run(
    predictor: Predictor,
    file: ModelFile,
    new: Revision,
    live: Revision | None,
    *,
    is_own: bool,
    is_lives: bool,
) -> Trial:
    holdout = await load_holdout(predictor.read_blob, file)
    if not predictor.sends_rows:
        holdout = holdout._replace(x=[])  # Many runs may wait for a worker.
    question = Question(file, holdout, new, live, is_own)
    answers = await predictor.predict(question)
    trial = await asyncio.to_thread(_judge, holdout.y, answers)
    trial.is_own, trial.live_labels = is_own, frozenset(holdout.y if is_lives else ())
    if trial.new is not None:
        whose = "its holdout" if is_own else f"the holdout of {question.owners[0].model}"
        text = f"on {len(trial.new.losses)} rows of {whose}, it has {_show(trial.new)}"
        if live is not None:
            text += f", and {live.model} has {_show(trial.live) if trial.live else 'no score'}"
        if ranking := trial.ranking:
            text += f" ({_show(ranking.new)} and {ranking.live.value:.3f})"
        trial.findings.append(Finding(Weight.NOTE, text))
    if live is not None and answers.live_error:
        text = f"{live.model} can't be scored beside it: {answers.live_error}"
        trial.findings.append(Finding(Weight.WARNING, text))
    return trial


def _show(found: Score) -> str:
    return f"{found.metric} {found.value:.3f}"


def _judge(y: list[Any], answers: Answers) -> Trial:
    """Raises Unscorable if neither version takes the rows."""
    live = {at: row for at, row in enumerate(answers.live) if row}
    new = {at: row for at, row in enumerate(answers.new) if row and (at in live or not live)}
    missed = len(live.keys() - new.keys())
    if missed > max(1, MAX_MISSED * len(live)):
        text = f"it fails on {missed} of {len(live)} holdout rows that the live version handles"
        return Trial([Finding(Weight.FAULT, text)])
    if not new:
        raise Unscorable("the model fails on its rows")
    trial, labels = Trial(), [y[at] for at in new]
    repeated = {at: as_answer([row]) for at, row in enumerate(answers.again or ()) if row}
    for at in new if live and answers.again is not None else ():
        trial.pairs.append(Pair(as_answer([live[at]]), as_answer([new[at]]), repeated.get(at)))
    rows, output = list(new.values()), None
    if live:
        before = [live[at] for at in new]
        trial.ranking = score_rankings(rows, before, labels)
        with suppress(Unscorable):
            output = choose_output(before, labels)
            trial.live = score(before, output, labels)
    try:
        trial.new = score(rows, output or choose_output(rows, labels), labels)
    except Unscorable as error:
        weight = Weight.FAULT if trial.live else Weight.WARNING
        trial.findings.append(Finding(weight, f"it can't be scored on the holdout: {error}"))
    return trial
