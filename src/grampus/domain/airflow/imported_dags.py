"""Decides which file a DAG belongs to when one DAG file imports another.

Airflow then lists the DAG under both. It even happens without an `import`: when Cosmos calls dbt,
dbt imports every module whose name begins with `dbt_` as a plugin.
"""

from __future__ import annotations

import ast
from collections.abc import Callable, Mapping, Sequence

from msgspec.structs import replace

from grampus.domain.airflow.facts import DagFacts, FileFacts, Finding


def count_siblings(name: str, dags: Mapping[str, object], origins: Mapping[int, str]) -> int:
    """Counts the DAGs that the same file creates. `origins` has the files by object identity."""
    files = [origins.get(id(dag), "") for dag in dags.values()]
    return files.count(origins.get(id(dags[name]), "")) if name in dags else 0


def has_logic(module: ast.Module) -> bool:
    """Returns False for a module that only imports, defines and assigns."""
    for statement in module.body:
        match statement:
            case ast.For() | ast.While() | ast.With() | ast.Try() | ast.Expr(value=ast.Call()):
                return True
            case ast.If(test) if not ast.unparse(test).startswith(("__name__", "TYPE_CHECKING")):
                return True
    return False


def with_findings(
    dags: Sequence[DagFacts], module: ast.Module, find: Callable[[ast.stmt], list[Finding]]
) -> list[DagFacts]:
    """Gives the findings of a statement to the DAGs that it creates or adds tasks to. Those of
    other code, such as a shared function, go to all DAGs of the file."""
    lines = {dag.id: {dag.line, *(task.line for task in dag.tasks)} for dag in dags}
    found = {dag.id: list(dag.findings) for dag in dags}
    for statement in module.body:
        if findings := find(statement):
            first = min(x.lineno for x in (statement, *getattr(statement, "decorator_list", ())))
            span = range(first, (statement.end_lineno or first) + 1)
            for id in [id for id in lines if not lines[id].isdisjoint(span)] or lines:
                found[id] += findings
    return [replace(dag, findings=tuple(found[dag.id])) for dag in dags]


def without_imported_dags(files: Sequence[FileFacts]) -> list[FileFacts]:
    """Leaves each DAG to the file that creates it. If the importing file changes its graph or its
    options, both stay, and `deploy` reports the conflict."""
    listed = {(file.path, x.id, x.graph, x.options) for file in files for x in file.dags}

    def is_copy(dag: DagFacts, path: str) -> bool:
        return dag.origin != path and (dag.origin, dag.id, dag.graph, dag.options) in listed

    return [
        replace(
            file,
            dags=tuple(dag for dag in file.dags if not is_copy(dag, file.path)),
            imported=tuple(dag.id for dag in file.dags if is_copy(dag, file.path)),
        )
        for file in files
    ]
