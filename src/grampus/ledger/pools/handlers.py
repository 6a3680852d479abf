"""Creates, changes and deletes pools, and records which versions of workflows use them.

`runs.apply.pool_places` takes and returns the places when attempts start and end.
"""

from __future__ import annotations

from collections.abc import Sequence

from grampus.domain.workflow import Workflow
from grampus.ledger.pools.commands import DeletePool, SetPool, SetPoolRate
from grampus.ledger.pools.events import PoolChanged
from grampus.ledger.runs.apply import pool_places
from grampus.ledger.runs.apply.pool_places import describe_batch, put_pool, read_rate, set_rate
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.apply.workflows.trials import stored_version
from grampus.ledger.runs.commands import (
    ApplyWorkflow2,
    Refusal,
    SubmitTrial,
)
from grampus.ledger.runs.story import listed

MAX_POOLS = 1_000
#: Maximum number of names in a refusal.
_MAX_NAMES = 3

#: The newest versions of workflows, and those of unfinished runs.
_USERS = """
SELECT u.workflow FROM pool_version u JOIN workflow w ON w.name = u.workflow
WHERE u.pool = ?1 AND w.version = u.version AND w.deleted = 0
UNION SELECT u.workflow FROM pool_version u JOIN run r ON r.workflow = u.workflow
    AND r.state IN ('QUEUED', 'RUNNING', 'PAUSED', 'CANCELLING') AND r.version = u.version
WHERE u.pool = ?1 ORDER BY 1
"""
_BATCHED = """
SELECT u.workflow, u.batched FROM pool_version u JOIN workflow w ON w.name = u.workflow
WHERE u.pool = ? AND w.version = u.version AND w.deleted = 0 AND u.batched != '' ORDER BY 1
"""


def set_pool(tx: RunTransaction, command: SetPool) -> bool | Refusal:
    is_new = tx.db.one("SELECT 1 FROM pool WHERE name = ?", (command.name,)) is None
    if is_new and tx.db.value("SELECT count(*) FROM pool") >= MAX_POOLS:
        return Refusal("too-many", f"there are {MAX_POOLS} pools, which is the limit: delete some")
    put_pool(tx.db, command.name, command.places, command.at, command.by)
    _emit(tx, command, command.places)
    return is_new


def set_pool_rate(tx: RunTransaction, command: SetPoolRate) -> bool | Refusal:
    at, name, places, by = command.at, command.name, command.places, command.by
    if command.rate and (user := tx.db.one(_BATCHED, (name,))):
        workflow, task = user
        return Refusal("conflict", f"task {task} of {workflow}: {describe_batch(name)}")
    if isinstance(answer := set_pool(tx, SetPool(at, name, places, by)), Refusal):
        return answer
    set_rate(tx.db, command.rate, name)
    tx.emit(PoolChanged, at=at, keep=False, pool=name, places=places, by=by, rate=command.rate)
    return answer


def delete_pool(tx: RunTransaction, command: DeletePool) -> str | Refusal:
    name = command.name
    if tx.db.one("SELECT 1 FROM pool WHERE name = ?", (name,)) is None:
        return Refusal("not-found", f"there is no pool {name}")
    users = [workflow for (workflow,) in tx.db.query(_USERS, (name,))]
    if users:
        more = f" and {len(users) - _MAX_NAMES} more" if len(users) > _MAX_NAMES else ""
        text = f"tasks of {', '.join(users[:_MAX_NAMES])}{more} use pool {name}: change them first"
        return Refusal("conflict", f"{text}. `grampus pool set {name} 0` only stops their start")
    pool_places.delete_pool(tx.db, name)
    _emit(tx, command, None)
    return "deleted"


def _emit(tx: RunTransaction, command: SetPool | DeletePool, places: int | None) -> None:
    tx.emit(PoolChanged, at=command.at, keep=False, pool=command.name, places=places, by=command.by)


def refuse_pools(tx: RunTransaction, workflow: Workflow) -> Refusal | None:
    """Refuses a definition with an unknown pool, or with batches in a pool that has a rate."""
    if refusal := _refuse_unknown(tx, workflow, _pools_of(workflow)):
        return refusal
    for pool, task in _batched(workflow).items():
        if read_rate(tx, pool):
            return Refusal("conflict", f"tasks.{task}.batch: {describe_batch(pool)}")
    return None


def record_pools(
    tx: RunTransaction, command: ApplyWorkflow2 | SubmitTrial, workflow: Workflow
) -> None:
    """Records which pools the version names that `command` has stored."""
    if not (pools := _pools_of(workflow)):
        return
    if isinstance(command, SubmitTrial):
        version = stored_version(tx, command)
    else:
        version = tx.db.value("SELECT version FROM workflow WHERE name = ?", (command.name,))
    tx.db.executemany(
        "INSERT OR IGNORE INTO pool_version (pool, workflow, version) VALUES (?, ?, ?)",
        [(pool, workflow.name, version) for pool in pools],
    )
    for pool, task in _batched(workflow).items():
        sql = "UPDATE pool_version SET batched = ? WHERE (pool, workflow, version) = (?, ?, ?)"
        tx.db.execute(sql, (task, pool, workflow.name, version))


def _pools_of(workflow: Workflow) -> list[str]:
    return list(dict.fromkeys(claim.pool for task in workflow.tasks for claim in task.claims))


def _batched(workflow: Workflow) -> dict[str, str]:
    """Returns a task with `batch` for each pool that has one."""
    return {claim.pool: x.name for x in workflow.tasks if x.batch for claim in x.claims}


def _refuse_unknown(tx: RunTransaction, workflow: Workflow, pools: Sequence[str]) -> Refusal | None:
    sql = "SELECT 1 FROM pool WHERE name = ?"
    missing = [pool for pool in pools if tx.db.one(sql, (pool,)) is None]
    if not missing:
        return None
    pool, *others = missing
    task = next(task.name for task in workflow.tasks for claim in task.claims if claim.pool == pool)
    text = f"tasks.{task}.pool: there is no pool {pool}. Create it first, such as with"
    text += f" `grampus pool set {pool} 3`"
    if others:
        commands = [f"`grampus pool set {each} 3`" for each in others]
        text += f". The workflow also needs {listed(commands, _MAX_NAMES)}"
    return Refusal("conflict", text)


def forget_trials(tx: RunTransaction) -> None:
    """Deletes the records of versions of trials, which are deleted with their runs."""
    tx.db.execute(
        "DELETE FROM pool_version WHERE NOT EXISTS (SELECT 1 FROM workflow_version v"
        " WHERE v.name = pool_version.workflow AND v.version = pool_version.version)"
    )
