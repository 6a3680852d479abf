"""Refuses new runs of a version that an upgrade has held (`Workflow.held`)."""

from __future__ import annotations

from grampus.domain.definition.held import describe_hold
from grampus.ledger.apply_versions import CONVERTED_VERSION
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.graph import Graph


def why_held(tx: RunTransaction, graph: Graph) -> str:
    """Returns the cause and the cure, or "" if the version can run."""
    return describe_hold(graph.workflow) if tx.version >= CONVERTED_VERSION else ""
