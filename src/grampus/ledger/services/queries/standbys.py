"""Finds the replicas that answer for a version which no preflight could try on real requests.

Such a version has no steps, and goes live on probation. The last replica that it replaces is its
*standby*: it is retiring, but stays in the gateways' table, and gets what the new version fails on.
It takes the room of `surge`, so it goes as soon as anything else may need that.
"""

from __future__ import annotations

from msgspec.structs import replace

from grampus.domain.scalars.duration import UNITS
from grampus.domain.workflow import StepwiseUpdate
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.services.queries.preflights import Preflight, read_preflights
from grampus.ledger.services.queries.second_opinions import has_second_opinions

#: The gates of that probation, and how long a standby waits for its requests, in ms.
STANDBY_RULES, STANDBY_MS = StepwiseUpdate(steps=(100,), least=100), UNITS["d"]
_STANDBY = """
SELECT p.run FROM service s JOIN service_probation b ON b.service = s.name AND b.version = s.version
JOIN replica p ON p.service = s.name AND p.version = b.previous AND p.ends_for IS NOT NULL
WHERE s.name = ?1 AND s.live = s.version AND s.replicas AND NOT s.updating AND NOT s.stopped
AND NOT EXISTS (
    SELECT 1 FROM replica o JOIN attempt a ON a.run = o.run AND a.ended IS NULL
    JOIN session w ON w.id = a.session WHERE o.service = ?1 AND w.draining
) ORDER BY p.leaving DESC, p.run LIMIT 1
"""
#: The second part is for a version that has failed, until its replicas are replaced.
_UNTRIED = """
SELECT 1 FROM service_probation b JOIN service s ON s.name = b.service AND s.version = b.version
WHERE s.name = ?1 AND b.version = ?2
UNION ALL SELECT 1 FROM service_withdrawn w JOIN service s ON s.name = w.service
WHERE s.name = ?1 AND w.version = ?2 AND w.restored = s.version AND w.author = 'Grampus'
"""
_ON_PROBATION = """
SELECT s.name, b.previous, b.version, s.step, s.step_since, s.token_number FROM service s
JOIN service_probation b ON b.service = s.name AND b.version = s.version WHERE s.name = ?
"""


def list_standbys(queries: RunQueries) -> dict[str, str]:
    """Returns the run of each standby, by service."""
    db = queries.database
    return {
        name: run
        for name, version in db.query("SELECT service, version FROM service_probation")
        if is_untried(queries, name, version) and (run := db.value(_STANDBY, (name,)))
    }


def list_comparisons(queries: RunQueries, *names: str) -> list[Preflight]:
    """Returns preflights in which the standby is the live version, for `names` or for all that have
    one. A version whose holdout needs a run is left out, because its score may excuse it."""
    return [
        replace(each, live=replace(each.live, answers_since=each.since))  # Although it is leaving.
        for name in names or list_standbys(queries)
        for each in read_preflights(queries, _ON_PROBATION, name)
        if each.is_replayed and each.compares and not each.is_scored_in_run
    ]


def is_untried(queries: RunQueries, name: str, version: int) -> bool:
    """Returns True if other replicas get the requests that this version fails on."""
    if not queries.database.one(_UNTRIED, (name, version)):
        return False
    graph = queries.graph(name, version)
    service = None if graph is None else graph.workflow.service
    has_steps = service is None or service.update is not None
    return not has_steps and has_second_opinions(queries, name, version)
