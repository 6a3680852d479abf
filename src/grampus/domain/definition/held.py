"""Describes a version that an upgrade has held, because no option can say what it meant."""

from __future__ import annotations

from grampus.domain.workflow import Workflow


def describe_hold(workflow: Workflow) -> str:
    """Returns "" for a version that isn't held."""
    if not workflow.held:
        return ""
    return f"{workflow.name} is held since the upgrade: {workflow.held}. Then deploy it again"
