"""Applies the pools and alert rules of a deployment.

Rule: what the cluster has already needs no rights. So a token for a pattern of names can deploy a
project whose pools and rules an admin has deployed once.
"""

from __future__ import annotations

from collections.abc import Iterator

from grampus.domain.scalars.rate import NO_RATE
from grampus.ledger.alerts.commands import RemoveAlertRule
from grampus.ledger.commands import Refusal
from grampus.ledger.deployments.commands import Changed, Deployment
from grampus.ledger.pools.commands import DeletePool, SetPoolRate
from grampus.ledger.runs.apply.pool_places import read_rate
from grampus.ledger.runs.apply.transaction import RunTransaction

#: The rules that a source has declared before, and that no other source declares.
_ONLY_OWN = """
SELECT r.id FROM source_rule s JOIN alert_rule r ON r.id = s.rule
WHERE s.source = ?1
AND NOT EXISTS (SELECT 1 FROM source_rule o WHERE o.rule = r.id AND o.source != ?1) ORDER BY r.id
"""


def set_pools(tx: RunTransaction, deployment: Deployment) -> Iterator[Changed | Refusal]:
    """A rate excludes tasks with `batch`. So an old one goes here, before the workflows change,
    and `set_rates` adds a new one after them."""
    for pool in deployment.pools:
        before = tx.db.value("SELECT places FROM pool WHERE name = ?", (pool.name,))
        old_rate, rate = read_rate(tx, pool.name), (deployment.rates or {}).get(pool.name, "")
        if old_rate and not rate:
            tx.apply(SetPoolRate(pool.at, pool.name, pool.places, pool.by, ""))
        if (before, old_rate) == (pool.places, rate):
            yield Changed("pool", pool.name, "same")
        elif isinstance(answer := tx.apply(pool), Refusal):
            yield answer
        elif before is None:
            note = f"places: {pool.places}" + (f", rate: {rate}" if rate else "")
            yield Changed("pool", pool.name, "new", note)
        else:
            notes = [f"places: {pool.places} ({before} before)"] if before != pool.places else []
            if rate != old_rate:
                notes.append(f"rate: {rate or NO_RATE} ({old_rate or NO_RATE} before)")
            yield Changed("pool", pool.name, "changed", ", ".join(notes))


def set_rates(tx: RunTransaction, deployment: Deployment) -> Iterator[Refusal]:
    for pool in deployment.pools:
        rate = (deployment.rates or {}).get(pool.name)
        if rate and rate != read_rate(tx, pool.name):
            command = SetPoolRate(pool.at, pool.name, pool.places, pool.by, rate)
            if isinstance(answer := tx.apply(command), Refusal):
                yield answer


def prune_pools(tx: RunTransaction, at: int, deployment: Deployment) -> Iterator[Changed]:
    """Records which pools the source declares, and prunes those that no source declares any more.
    It comes after the pruning of workflows, because a pool stays while one of them uses it."""
    db, source = tx.db, deployment.source
    declared = [pool.name for pool in deployment.pools]
    db.executemany(
        "INSERT OR IGNORE INTO source_pool (pool, source) SELECT name, ? FROM pool WHERE name = ?",
        [(source, name) for name in declared],
    )
    own = db.query("SELECT pool FROM source_pool WHERE source = ? ORDER BY pool", (source,))
    for name in (name for (name,) in own if name not in declared):
        if db.one("SELECT 1 FROM source_pool WHERE pool = ? AND source != ?", (name, source)):
            db.execute("DELETE FROM source_pool WHERE pool = ? AND source = ?", (name, source))
        elif not deployment.prune:
            yield Changed("pool", name, "gone")
        elif not deployment.is_admin:
            yield Changed("pool", name, "gone", "it stays until an admin prunes it")
        elif isinstance(tx.apply(DeletePool(at, name, deployment.by)), Refusal):
            yield Changed("pool", name, "gone", "it stays, because workflows or runs still use it")
        else:
            yield Changed("pool", name, "pruned")


def set_rules(tx: RunTransaction, at: int, deployment: Deployment) -> Iterator[Changed | Refusal]:
    db, source = tx.db, deployment.source
    earlier = db.query(_ONLY_OWN, (source,))
    db.execute("DELETE FROM source_rule WHERE source = ?", (source,))
    own, declared = "INSERT OR IGNORE INTO source_rule (source, rule) VALUES (?, ?)", set[object]()
    for rule in deployment.rules:
        events = len(tx.batch.events)
        answer = tx.apply(rule)
        if isinstance(answer, Refusal):
            yield answer
        elif isinstance(answer, int) and answer not in declared:
            declared.add(answer)
            db.execute(own, (source, answer))
            name = _describe(tx, answer)
            yield Changed("alert", name, "new" if len(tx.batch.events) > events else "same")
    for (id,) in earlier:
        if id in declared:
            continue
        name = _describe(tx, id)
        if deployment.prune:
            tx.apply(RemoveAlertRule(at, id, deployment.by))
        else:
            db.execute(own, (source, id))
        yield Changed("alert", name, "pruned" if deployment.prune else "gone")


def _describe(tx: RunTransaction, rule: int) -> str:
    sql = "SELECT events, scope, channel, tags, owners FROM alert_rule WHERE id = ?"
    events, scope, channel, tags, owners = tx.db.one(sql, (rule,))
    labels = f" tagged {tags}" * bool(tags) + f" owned by {owners}" * bool(owners)
    return f"{events} of {scope}{labels} to {channel}"
