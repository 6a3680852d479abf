"""Scores the next version and the live one on the same rows."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Any

from grampus.domain.model import ModelFile
from grampus.ledger.services.queries.preflights import Revision
from grampus.server.preflight.calls import Calls
from grampus.server.preflight.comparison.findings import Finding, Weight
from grampus.server.preflight.comparison.outputs import Pair, as_answer
from grampus.server.preflight.holdout.outcome import Trial
from grampus.server.preflight.holdout.predictions import (
    BATCH_ROWS,
    Predictions,
    find_holdout,
    find_inputs,
    load_holdout,
    predict,
)
from grampus.server.preflight.holdout.ranking import score_rankings
from grampus.server.preflight.holdout.rows import Unscorable
from grampus.server.preflight.holdout.scores import Score, choose_output, score
from grampus.server.preflight.rules import MAX_MISSED


async def try_holdout(calls: Calls, new: Revision, live: Revision | None) -> Trial:
    """Uses the holdouts of both versions. `live` is None if none answers."""
    live = None if live is None or live.has_own_program else live
    own = await find_holdout(calls, new)
    other = None if live is None else await find_holdout(calls, live)
    if (file := own or other) is None:
        return Trial()
    try:
        if new.has_own_program:
            raise Unscorable("its program has its own API")
        trial = await _run(calls, file, new, live, is_own=file == own, is_lives=file == other)
    except Unscorable as error:
        return Trial([Finding(Weight.WARNING, f"it wasn't scored on the holdout: {error}")])
    second = Trial()
    if trial.new is not None and other is not None and other != file:
        with suppress(Unscorable):
            second = await _run(calls, other, new, live, is_own=False, is_lives=True)
    if live is not None:
        trial.conclude(second, live.model)
    return trial


async def _run(
    calls: Calls,
    file: ModelFile,
    new: Revision,
    live: Revision | None,
    *,
    is_own: bool,
    is_lives: bool,
) -> Trial:
    holdout = await load_holdout(calls, file)
    owners = [new] if live is None else [new, live] if is_own else [live, new]
    inputs = await find_inputs(calls, owners)
    # The live version goes first and last, so that even a timestamp is seen to vary by itself.
    repeated = min(len(holdout.y), 2 * BATCH_ROWS)
    again = await predict(calls, live, holdout, inputs, repeated) if live else []
    its = await predict(calls, new, holdout, inputs, len(holdout.y))
    usual = await predict(calls, live, holdout, inputs, len(its)) if live and any(again) else []
    trial = await asyncio.to_thread(_judge, holdout.y, its, usual, again)
    trial.is_own, trial.live_labels = is_own, frozenset(holdout.y if is_lives else ())
    if trial.new is not None:
        whose = "its holdout" if is_own else f"the holdout of {owners[0].model}"
        text = f"on {len(trial.new.losses)} rows of {whose}, it has {_show(trial.new)}"
        if live is not None:
            text += f", and {live.model} has {_show(trial.live) if trial.live else 'no score'}"
        if ranking := trial.ranking:
            text += f" ({_show(ranking.new)} and {ranking.live.value:.3f})"
        trial.findings.append(Finding(Weight.NOTE, text))
    return trial


def _show(found: Score) -> str:
    return f"{found.metric} {found.value:.3f}"


def _judge(y: list[Any], its: Predictions, usual: Predictions, again: Predictions) -> Trial:
    """Raises Unscorable if neither version takes the rows."""
    live = {at: row for at, row in enumerate(usual) if row}
    new = {at: row for at, row in enumerate(its) if row and (at in live or not live)}
    missed = len(live.keys() - new.keys())
    if missed > max(1, MAX_MISSED * len(live)):
        text = f"it fails on {missed} of {len(live)} holdout rows that the live version handles"
        return Trial([Finding(Weight.FAULT, text)])
    if not new:
        raise Unscorable("the model fails on its rows")
    trial, labels = Trial(), [y[at] for at in new]
    repeated = {at: as_answer([row]) for at, row in enumerate(again) if row}
    for at in new if live else ():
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
