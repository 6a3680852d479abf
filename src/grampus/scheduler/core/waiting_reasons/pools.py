"""Explains why a task waits for a place in a pool, or for a dataset."""

from __future__ import annotations

from grampus.domain.airflow.tasks import describe_limit, run_limit_of
from grampus.domain.datasets.claims import dataset_of
from grampus.domain.scalars.duration import format_duration
from grampus.domain.workflow import PoolClaim
from grampus.ledger.runs.reason_codes import Reason
from grampus.ledger.runs.run_status import RivalStatus, RunStatus, TaskStatus
from grampus.ledger.runs.story import listed
from grampus.scheduler.core.placement.pools import Pools
from grampus.scheduler.core.ready_queue import ReadyQueue
from grampus.scheduler.core.waiting_reasons.workers import MAX_NAMES, plural


def waits_for_places(
    pools: Pools, queue: ReadyQueue, status: RunStatus, task: TaskStatus
) -> list[Reason]:
    """Returns a reason for each pool in which a task cannot have its places now."""
    found = (
        _lacks_places(pools, status, claim) or _kept_for_others(pools, queue, status, task, claim)
        for claim in task.claims
    )
    return [reason for reason in found if reason is not None]


def waits_for_turn(dataset: str, run: str) -> Reason:
    text = (
        f"runs take turns at dataset {dataset}, and run {run} keeps it until its last writer has"
        " ended, or until its own end if it is atomic"
    )
    return Reason(code="pool-full", text=text, names=(run,))


def waits_for_rival(rival: RivalStatus) -> Reason:
    whole = f"all of dataset {rival.dataset}"
    what = f"partition {rival.dataset}/{rival.partition}" if rival.partition else whole
    text = {
        "drain": f"needs {whole}, and {rival.task} is still writing {what}",
        "held": f"a partition has one writer at a time, and {rival.task} is writing {what}",
        "kept": f"{rival.task} keeps {what} until it is retried",
        "earlier": f"{rival.task} was called first, and writes {what}",
    }[rival.cause]
    return Reason(code="pool-full", text=text, names=(rival.task,))


def _kept_for_others(
    pools: Pools, queue: ReadyQueue, status: RunStatus, task: TaskStatus, claim: PoolClaim
) -> Reason | None:
    """Returns the reason if the free places are kept for tasks that wait for other pools, too."""
    mine, places, runs, others = (status.run.id, task.index), 0, dict[str, None](), set[str]()
    for key, claims in pools.kept.items():
        kept = sum(each.places for each in claims if each.pool == claim.pool)
        if kept and queue.is_before(key, mine):
            places += kept
            runs[key[0]] = None
            others.update(each.pool for each in claims if not pools.has_room(each))
    others.discard(claim.pool)
    if not others or pools.has_room(claim, places):
        return None
    kept_text = "{} is kept" if dataset_of(claim.pool) else "the free places of {} are kept"
    text = (
        f"{kept_text.format(_name(claim.pool))} for a task of run {listed(list(runs))},"
        f" which comes first and also waits for {listed(sorted(map(_name, others)))}"
    )
    return Reason(code="pool-full", text=text, names=tuple(runs)[:MAX_NAMES])


def _at_limit(status: RunStatus, pool: str) -> Reason:
    limit, (setting, where) = run_limit_of(pool), describe_limit(pool)
    runs = list(dict.fromkeys(o.run for o in status.occupants if pool in o.pools))
    if set(runs) - {status.run.id}:
        where = f"{'run' if len(runs) == 1 else 'runs'} {listed(runs, MAX_NAMES)}"
    return Reason(code="pool-full", text=f"{setting}: {limit} of {limit} active in {where}")


def _held_by_writer(status: RunStatus, pool: str) -> Reason:
    holders = [f"{o.run}/{o.task}" for o in status.occupants if pool in o.pools]
    by = holders[0] if holders else "another task"  # Its start may not be committed yet.
    text = f"dataset {dataset_of(pool)} has one writer at a time, and {by} is writing it"
    return Reason(code="pool-full", text=text, names=tuple(holders))


def _name(pool: str) -> str:
    if dataset := dataset_of(pool):
        return f"dataset {dataset}"
    return describe_limit(pool)[0] if run_limit_of(pool) else f"pool {pool}"


def _lacks_places(pools: Pools, status: RunStatus, claim: PoolClaim) -> Reason | None:
    """Returns the reason, or None if the places that a task needs are free."""
    name = claim.pool
    if dataset_of(name):
        return None if pools.has_room(claim) else _held_by_writer(status, name)
    if run_limit_of(name):
        return None if pools.has_room(claim) else _at_limit(status, name)
    places, used = pools.places.get(name), pools.used[name]
    command = f"grampus pool set {name}"
    if places is None:
        text = f"there is no pool {name} any more: {command} 3 creates it with three places"
        return Reason(code="pool-full", text=text, names=(name,))
    if not places:
        text = f"pool {name} has no places, so its tasks do not start: {command} 3 gives it three"
        return Reason(code="pool-full", text=text, names=(name,))
    if pools.is_too_large(claim):
        text = f"needs {claim.places} places in pool {name}, which has {places}"
        text += f": {command} {claim.places}"
        return Reason(code="pool-full", text=text, names=(name,))
    if pools.has_room(claim):
        return None
    if name in pools.rates and used + claim.places <= places:
        rate = pools.rates[name]
        gap = format_duration(rate.gap_ms)
        text = f"pool {name} has a rate of {rate}: one task starts every {gap}"
        return Reason(code="pool-full", text=text, names=(name,))
    holders = [f"{o.run}/{o.task}" for o in status.occupants if name in o.pools]
    by = listed(holders, MAX_NAMES) if holders else ""  # A start may not be committed yet.
    text = f"pool {name} is full: {used} of {plural(places, 'place')}{f', with {by}' if by else ''}"
    if used < places:
        text = f"needs {claim.places} places in pool {name}, where {used} of {places} are in use"
        text += f" by {by}" if by else ""
    return Reason(code="pool-full", text=text, names=tuple(holders[:MAX_NAMES]))
