"""Digests of a parsed DAG, which tell an attempt whether it still is the DAG that was deployed."""

from __future__ import annotations

import hashlib
from graphlib import TopologicalSorter
from typing import Any

import msgspec

from grampus.tasks.airflow.expansion import expansion_of


def rule_of(task: Any) -> str:
    return str(getattr(task.trigger_rule, "value", task.trigger_rule))


def graph_digest(dag: Any) -> str:
    return digest([_node(dag, id) for id in sorted(dag.task_dict)])


def task_digests(dag: Any) -> dict[str, str]:
    """A task's digest covers everything upstream of it, so that it never runs on half its input."""
    found: dict[str, str] = {}
    upstream = {id: sorted(task.upstream_task_ids) for id, task in dag.task_dict.items()}
    for id in TopologicalSorter(upstream).static_order():
        found[id] = digest([_node(dag, id), [found[each] for each in upstream[id]]])
    return found


def _node(dag: Any, id: str) -> tuple[object, ...]:
    task = dag.task_dict[id]
    return id, sorted(task.upstream_task_ids), rule_of(task), expansion_of(task)


def digest(value: object) -> str:
    return hashlib.sha256(msgspec.json.encode(value)).hexdigest()[:16]
