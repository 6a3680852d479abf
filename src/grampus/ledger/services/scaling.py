"""Keeps a service that follows its load within its bounds, and sets surplus replicas aside.

Such a replica is *leaving*: gateways send it no new requests, and the plan doesn't see it. It ends
as a retiring replica does (`retiring.py`), or returns if the service needs it first.
"""

from __future__ import annotations

from grampus.domain.service import WORKBENCH
from grampus.domain.workbench import NOTEBOOK_SERVER_SCALING
from grampus.domain.workflow import Scaling, Service
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.services.history import record_change
from grampus.ledger.services.plan import Replica

SCALED_DOWN = "the service was scaled down"


def read_scaling(tx: RunTransaction, name: str) -> Scaling | None:
    version = tx.db.value(
        "SELECT CASE WHEN rejected IS NULL THEN version ELSE live END FROM service WHERE name = ?",
        (name,),
    )
    service = tx.graph(name, version).workflow.service if version else None
    return None if service is None else scaling_of(tx, name, service)


def scaling_of(tx: RunTransaction, name: str, service: Service) -> Scaling | None:
    """The notebook server follows its load, unless an admin has asked for none or for several."""
    if name != WORKBENCH:
        return service.scaling
    is_single = tx.db.value(
        "SELECT replicas = 1 OR scaled_for IS NOT NULL FROM service WHERE name = ?", (name,)
    )
    return NOTEBOOK_SERVER_SCALING if is_single else None


def set_replicas(tx: RunTransaction, at: int, name: str, replicas: int, why: str | None) -> None:
    before = tx.db.value("SELECT replicas FROM service WHERE name = ?", (name,))
    tx.db.execute(
        "UPDATE service SET replicas = ?, scaled_for = ? WHERE name = ?", (replicas, why, name)
    )
    if replicas != before:
        record_change(tx, at, name, "scaled", reason=why or "it no longer follows its load")


def keep_bounds(tx: RunTransaction, at: int, name: str, scaling: Scaling | None) -> int:
    """Returns how many replicas are wanted. An update wakes the service, so that a broken version
    is found at once and not by the next request."""
    replicas, stopped, updating, why = tx.db.one(
        "SELECT replicas, stopped, updating, scaled_for FROM service WHERE name = ?", (name,)
    )
    if stopped:
        return 0
    wanted: int = replicas
    if scaling is not None:
        wanted = min(max(replicas, scaling.min, updating), scaling.max)
        if wanted != replicas or why is None:
            set_replicas(tx, at, name, wanted, "a revision was started")
    elif why is not None:
        wanted = max(replicas, 1)
        set_replicas(tx, at, name, wanted, None)
    return wanted


def set_aside(
    tx: RunTransaction, at: int, name: str, wanted: int, replicas: list[Replica], has_scaling: bool
) -> list[Replica]:
    """Updates which replicas are leaving, and returns the others."""
    rows = tx.db.query(
        "SELECT run FROM replica WHERE service = ? AND leaving IS NOT NULL AND ends_for IS NULL",
        (name,),
    )
    before = {run for (run,) in rows}
    leaving: set[str] = set()
    if has_scaling and not tx.db.value("SELECT stopped FROM service WHERE name = ?", (name,)):
        leaving = choose_leaving(wanted, replicas, before)
    for run in sorted(before ^ leaving):
        tx.db.execute(
            "UPDATE replica SET leaving = ? WHERE service = ? AND run = ?",
            (at if run in leaving else None, name, run),
        )
    return [each for each in replicas if each.run not in leaving]


def choose_leaving(wanted: int, replicas: list[Replica], before: set[str]) -> set[str]:
    """Returns the runs that are leaving from now on. `replicas` are in order of creation."""
    usable = [r for r in replicas if not (r.stopping or r.draining or r.unreachable)]
    usable.sort(key=lambda r: (not r.ready, not r.placed))
    staying = [r for r in usable if r.run not in before]
    leaving = [r for r in usable if r.run in before]
    while leaving and sum(r.ready for r in staying) < wanted and leaving[0].ready:
        staying.insert(0, leaving.pop(0))
    while leaving and len(staying) < wanted:
        staying.append(leaving.pop(0))
    # Replacing one version with another is up to the plan.
    for kind in {(r.version, r.outdated) for r in staying}:
        leaving += [r for r in staying if (r.version, r.outdated) == kind][wanted:]
    return {r.run for r in leaving if r.placed}
