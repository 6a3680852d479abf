"""Reads and stores definitions while they may have the marks of 0.8."""

from __future__ import annotations

import msgspec

from grampus.domain.previous_release import schedules_in
from grampus.domain.workflow import Workflow, read_workflow
from grampus.ledger.apply_versions import CONVERTED_VERSION
from grampus.ledger.runs.graph import Graph


def read_unconverted(content: bytes) -> Workflow:
    """Reads a version of a ledger that is still at apply version 15."""
    from grampus.ledger.migrations.definitions import convert  # Most processes never need it.

    return convert(content)


def keep_earlier_rules(graph: Graph, content: bytes) -> None:
    """Gives the graph of such a version what `apply` has to decide as 0.8 does."""
    from grampus.ledger.migrations.definitions import read_earlier_usages

    graph.usages = graph.usages | read_earlier_usages(content)
    if not any(each.get("tick_rules") for each in schedules_in(msgspec.json.decode(content))):
        graph.runs_alone = False


def form_to_store(apply_version: int, content: bytes) -> bytes:
    """A definition that was proposed just before the raise arrives with marks."""
    if apply_version >= CONVERTED_VERSION and b'"data_rules":' in content:
        return read_workflow(content).content()
    return content
