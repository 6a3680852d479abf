"""Reports problems with the workflows that tasks start or wait for. They are no errors, because the
other workflows may be published later."""

from __future__ import annotations

from grampus.api.backend import Backend
from grampus.domain.param_keys import settable_params
from grampus.domain.scalars.suggestions import did_you_mean
from grampus.domain.schedules.schedule_names import schedules_of
from grampus.domain.workflow import StartWorkflow, Wait, Workflow
from grampus.ledger.runs.former_names import present_name
from grampus.ledger.runs.queries.queries import RunQueries

#: Maximum number of problems in a note.
MAX_LINES = 5


async def describe_started(backend: Backend, workflow: Workflow) -> str:
    """Returns one line for each problem, or ""."""
    known: dict[str, Workflow | None] = {}
    lines = list[str]()
    for task in workflow.tasks:
        action = task.action
        if len(lines) == MAX_LINES:
            break
        if isinstance(action, StartWorkflow):
            name = action.name
        elif isinstance(action, Wait) and action.after is not None:
            name = await backend.reads.query(_awaited_workflow, action.after)
        else:
            continue
        if name not in known:
            view = await backend.reads.query(RunQueries.workflow, name)
            known[name] = None if view is None else view.definition
        if problem := _describe(action, known[name], bool(task.dynamic)):
            lines.append(f"{task.name} will fail: {problem}")
    return "\n".join(lines)


def _awaited_workflow(queries: RunQueries, target: str) -> str:
    return present_name(queries.database, target.partition("/")[0])


def _describe(start: StartWorkflow | Wait, started: Workflow | None, is_dynamic: bool) -> str:
    if isinstance(start, Wait):
        name, _, task = (start.after or "").partition("/")
        if started is None:
            return f"there is no workflow {name} yet"
        names = [each.name for each in started.tasks]
        # The accepted dates of a placeholder count for every task.
        found = not task or task in names or (start.period and not schedules_of(started))
        return "" if found else f"{name} has no task `{task}`{did_you_mean(task, names)}"
    if started is None:
        return f"there is no workflow {start.name} yet"
    if is_dynamic:
        return ""  # Only the run knows the arguments.
    params = {param.name: param for param in settable_params(started.params)}
    for name in start.params:
        if name not in params:
            return f"{start.name} has no param `{name}`{did_you_mean(name, params)}"
    missing = [p.name for p in started.params if p.required and p.name not in start.params]
    return f"{start.name} needs {', '.join(missing)}" if missing else ""
