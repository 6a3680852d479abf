"""Says which services may have a port that the network can reach."""

from __future__ import annotations

from grampus.domain.service import WORKBENCH
from grampus.domain.spark import is_spark_server
from grampus.domain.workflow import Serve, Workflow


def may_be_exposed(workflow: Workflow) -> bool:
    """Where a program of Grampus itself listens isn't the user's choice."""
    task, service = workflow.tasks[0], workflow.service
    is_own = workflow.name == WORKBENCH or isinstance(task.action, Serve) or is_spark_server(task)
    return is_own or service is None or service.exposed
