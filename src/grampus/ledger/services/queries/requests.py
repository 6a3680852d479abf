"""Queries for the leader's decisions that depend on the requests to services."""

from __future__ import annotations

from grampus.domain.service import drain_time
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.services.queries.preflights import checks_answers, compares_answers
from grampus.ledger.services.queries.second_opinions import (
    has_repeated_steps,
    may_repeat_steps,
    may_warn_of_refusals,
)
from grampus.ledger.services.queries.standbys import (
    STANDBY_MS,
    STANDBY_RULES,
    list_comparisons,
    list_standbys,
)
from grampus.ledger.services.queries.views import Probation, RetiringReplica, WatchedService

#: The newest version says how long replicas may take, so that a shorter `drain` applies at once.
_RETIRING = """
SELECT p.service, p.run, p.leaving, coalesce(s.version, p.version), p.ends_for FROM replica p
LEFT JOIN service s ON s.name = p.service
WHERE p.leaving IS NOT NULL AND (p.stopping IS NULL OR p.ends_for IS NOT NULL) ORDER BY p.run
"""
_WATCHED = """
SELECT name, live, coalesce(errors, ''), iif(step, version, 0) FROM service
WHERE live AND NOT stopped AND (replicas OR scaled_for IS NOT NULL) AND NOT instr(name, '.')
ORDER BY name
"""
_PROBATIONS = """
SELECT p.service, p.version, p.previous, p.version = s.live,
    s.version = s.live OR s.rejected IS NOT NULL
FROM service_probation p JOIN service s ON s.name = p.service WHERE NOT s.stopped
ORDER BY p.service, p.version
"""


def list_retiring(queries: RunQueries) -> list[RetiringReplica]:
    """Returns the replicas that get no new requests, and end after their open ones."""
    found, standbys = [], list_standbys(queries)
    for name, run, since, version, why in queries.database.query(_RETIRING):
        graph = queries.graph(name, version)
        service = None if graph is None else graph.workflow.service
        drain = 0 if service is None else drain_time(service.drain, is_exclusive=service.exclusive)
        is_standby = standbys.get(name) == run
        deadline = since + (STANDBY_MS if is_standby else drain)
        found.append(RetiringReplica(name, run, since, deadline, why is None, is_standby))
    return found


def list_watched(queries: RunQueries) -> list[WatchedService]:
    """Returns the users' services that should answer requests."""
    rows = queries.database.query(_WATCHED)
    return [
        WatchedService(
            name, live, errors, checks_answers(queries, name, following or live), following
        )
        for name, live, errors, following in rows
    ]


def list_probations(queries: RunQueries) -> list[Probation]:
    """Returns the versions that haven't had enough requests yet."""
    found, standbys = [], list_standbys(queries)
    for name, version, previous, is_live, is_settled in queries.database.query(_PROBATIONS):
        if not is_live and has_repeated_steps(queries, name, version):
            continue  # Its earlier requests must not end the probation now.
        graph = queries.graph(name, version)
        service = None if graph is None else graph.workflow.service
        if service is not None:
            rules, is_untried = service.update or STANDBY_RULES, service.update is None
            has_canary = len(rules.steps) > 1
            may_compare = name in standbys or (is_untried and not is_live)
            found.append(
                Probation(
                    name, version, previous, rules, is_live=bool(is_live),
                    may_roll_back=bool(is_live and is_settled),
                    sleeps=service.scaling is not None and not service.scaling.min,
                    compares_answers=compares_answers(queries, name, version),
                    may_repeat_steps=has_canary and may_repeat_steps(queries, name, version),
                    may_warn=not is_untried and may_warn_of_refusals(queries, name, version),
                    is_untried=is_untried, has_standby=name in standbys,
                    is_compared=may_compare and bool(list_comparisons(queries, name)),
                )
            )  # fmt: skip
    return found
