"""Tells gateways whose authors can change the pages of each replica."""

from __future__ import annotations

from msgspec.structs import replace

from grampus.domain.access.roles import EVERYTHING
from grampus.ledger.access.queries import has_users
from grampus.ledger.access.scopes import read_scope
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.services.queries.services import list_endpoints
from grampus.ledger.services.queries.views import EndpointView


def list_scoped_endpoints(queries: RunQueries) -> list[EndpointView]:
    """Returns all endpoints, with a `scope` for the replicas of teams."""
    views = list_endpoints(queries)
    for at, view in enumerate(views if has_users(queries) else ()):
        pattern = read_scope(queries, view.run).pattern
        if pattern != EVERYTHING and not view.owner:
            views[at] = replace(view, scope=pattern)
    return views
