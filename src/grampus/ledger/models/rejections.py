"""Finds aliases whose version a service has rejected or rolled back. Batch jobs do not get such a
version by its alias.

The result is derived from the rows of the services, so it cannot disagree with them.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from grampus.domain.workflow import Serve, Workflow
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.storage.sqlite import Database

_REJECTED = (
    "SELECT name, version, live, rejected FROM service WHERE rejected IS NOT NULL ORDER BY 1"
)
_ROLLED_BACK = """
SELECT v.name, v.version, w.refused, w.author FROM service v
JOIN service_withdrawn w ON w.service = v.name AND w.restored = v.version
WHERE w.refused IS NOT NULL ORDER BY 1
"""


class Definitions(NamedTuple):
    """Reads the ledger, for handlers and for queries."""

    db: Database
    graph: Callable[[str, int], Graph | None]

    @classmethod
    def of(cls, source: RunTransaction | RunQueries) -> Definitions:
        if isinstance(source, RunQueries):
            return cls(source.database, source.graph)
        return cls(source.db, source.find_graph)

    def workflow(self, service: str, version: int) -> Workflow | None:
        """Returns a version of a service, or None if there is none."""
        graph = self.graph(service, version) if version else None
        return None if graph is None or graph.workflow.service is None else graph.workflow

    def serve(self, service: str, version: int) -> Serve | None:
        """Returns the model of a version of a service, or None."""
        return serve_of(self.workflow(service, version))

    def named_by(self, model: str, alias: str | None) -> int | None:
        """Returns the version that an alias names, or None."""
        found: int | None = self.db.value(
            "SELECT version FROM model_alias WHERE model = ? AND alias = ?", (model, alias)
        )
        return found


def serve_of(workflow: Workflow | None) -> Serve | None:
    return None if workflow is None else workflow.tasks[0].served


def model_text(action: Serve | None) -> str:
    """Returns, for example, `delay@3`, or "" without a model."""
    return "" if action is None else f"{action.model}@{action.version}"


class Rejection(NamedTuple):
    """A service does not serve the version that its alias names."""

    model: str
    alias: str
    version: int
    service: str
    #: Such as `churn_api rejected churn@3: ...`.
    text: str


def list_rejections(ledger: Definitions) -> list[Rejection]:
    """Returns the rejections of the versions that aliases name. A rejected change of a file does
    not count against the model that the service serves anyway."""
    found = []
    for name, version, live, reason in ledger.db.query(_REJECTED):
        new = ledger.serve(name, version)
        if new and new.alias and model_text(new) != model_text(ledger.serve(name, live)):
            text = f"{name} rejected {model_text(new)} ({reason})"
            found.append(Rejection(new.model, new.alias, new.version or 0, name, text))
    for name, version, refused, author in ledger.db.query(_ROLLED_BACK):
        if (new := ledger.serve(name, version)) and new.alias:
            text = f"{author} rolled {name} back from {new.model}@{refused}"
            found.append(Rejection(new.model, new.alias, refused, name, text))
    return [each for each in found if ledger.named_by(each.model, each.alias) == each.version]


def find_rejection(ledger: Definitions, model: str, alias: str | None) -> Rejection | None:
    """Returns why batch jobs must not use the version of an alias, or None."""
    if alias is None:
        return None
    return next((r for r in list_rejections(ledger) if (r.model, r.alias) == (model, alias)), None)
