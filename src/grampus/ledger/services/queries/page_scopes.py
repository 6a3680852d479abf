"""Tells gateways whose authors can change the pages of each replica."""

from __future__ import annotations

from msgspec.structs import replace

from grampus.domain.access.roles import EVERYTHING
from grampus.ledger.access.queries import has_users
from grampus.ledger.access.scopes import read_task_rights
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.services.queries.services import list_endpoints
from grampus.ledger.services.queries.views import EndpointView


def list_scoped_endpoints(queries: RunQueries) -> list[EndpointView]:
    """Returns all endpoints, with a `scope` for the replicas of teams. A version from before the
    upgrade has none, so that its pages stay open until it is deployed again."""
    views = list_endpoints(queries)
    for at, view in enumerate(views if has_users(queries) else ()):
        pattern, is_earlier = read_task_rights(queries, view.run)
        if not (is_earlier or pattern == EVERYTHING or view.owner):
            views[at] = replace(view, scope=pattern)
    return views
