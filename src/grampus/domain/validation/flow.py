"""Checks how the tasks of a workflow depend on each other.

It refuses tasks that would never run, or would run with a missing value, so that users learn of
them before the first run."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence

from grampus.domain.flow.exclusion import Exclusive, find_exclusive
from grampus.domain.flow.refusals import Impossible, broken_need, find_impossible
from grampus.domain.flow.rules import MAX_AWAITED, FlowRules, TooManyAwaited, has_rules
from grampus.domain.graph import (
    find_cycles,
    otherwise_named,
    references_of,
    templated_fields,
    unsure_upstream,
)
from grampus.domain.scalars.suggestions import did_you_mean, few_suggestions, list_names
from grampus.domain.templates.references import TemplateError
from grampus.domain.templates.template import is_expression, references_in, with_braces
from grampus.domain.workflow import (
    Approve,
    Notebook,
    Python,
    Score,
    Shell,
    Sql,
    Task,
    Wait,
    Workflow,
)
from grampus.errors import Problem

_WHEN = "one {{ expression }} that gives true or false, without text around it"


def check_flow(workflow: Workflow) -> Iterator[Problem]:
    """Yields the problems of the graph of a canonical workflow. Problems of single tasks are
    reported by `check_references`."""
    tasks = {task.name: task for task in workflow.tasks}
    loops = find_cycles(tasks.values())
    yield from (cycle_problem(loop) for loop in loops if len(loop) > 1)
    is_plain = not any(has_rules(task) or task.when for task in workflow.tasks)
    if is_plain or loops or len(tasks) < len(workflow.tasks):
        return
    for task in workflow.tasks:
        if any(name not in tasks for name in _upstream(task)) or any(_check_ways(task)):
            return
    for task in workflow.tasks:
        yield from _check_missing_outputs(task, tasks)
        yield from _check_defaults(task, tasks)
    try:
        rules = FlowRules(workflow.tasks, MAX_AWAITED)
    except TooManyAwaited:
        text = (
            f"each cleanup waits for all that follows its task, which is more than {MAX_AWAITED}"
            " tasks together: let fewer tasks clean up, or start other workflows"
        )
        yield Problem(text, field="tasks")
        return
    if workflow.tasks[0].airflow is not None:
        return  # Trigger rules decide instead.
    for found in find_impossible(rules):
        yield _impossible(rules, found)
    for exclusive in find_exclusive(rules):
        yield _exclusive(rules, exclusive)


def cycle_problem(loop: Sequence[str]) -> Problem:
    """Returns the problem of tasks that form a cycle. `loop` has their names in running order."""
    shown = [*loop, loop[0]] if len(loop) <= 12 else [*loop[:11], "…", loop[0]]
    text = f"these tasks wait for each other: {' → '.join(shown)}"
    return Problem(text, field=f"tasks.{loop[0]}.after")


def _upstream(task: Task) -> tuple[str, ...]:
    return (*task.after, *sorted(otherwise_named(task)))


def check_references(
    task: Task, tasks: Mapping[str, Task], params: Collection[str]
) -> Iterator[Problem]:
    """Yields a problem for each task or param that `task` names but cannot use. `tasks` are the
    tasks of the workflow by name, `params` the names of its params."""
    field = f"tasks.{task.name}"
    with few_suggestions(0):  # `check_task` reports the errors of templates.
        found = references_of(task)
    if len(set(task.after)) < len(task.after):
        yield Problem("a task is named twice", field=f"{field}.after")
    yield from _check_when(task)
    yield from _check_ways(task)
    named = otherwise_named(task).union(task.after)
    for name in sorted(set(found.states) - unsure_upstream(task, tasks)):
        if name in tasks:
            text = (
                f"uses the state of `{name}`, which can only be SUCCEEDED here: wait for it with"
                f" `after: {{ended: {name}}}`"
            )
            yield Problem(text, field=_field_of(task, name, "states"))
    unknown = [name for name in found.states if name not in tasks]
    for name in dict.fromkeys([*_upstream(task), *found.outputs, *unknown]):
        declared, place = name in named, f"{field}.after"
        if name in found.outputs and (name == task.name or not declared or name not in tasks):
            place = _field_of(task, name, "outputs")
        elif name in unknown:
            place = _field_of(task, name, "states")
        elif name == task.cleanup:
            place = f"{field}.cleanup"
        if name == task.name:
            mention = "uses its own output" if name in found.outputs else "comes after itself"
            yield Problem(f"the task {mention}", field=place)
        elif name not in tasks:
            yield Problem(f"unknown task `{name}`{did_you_mean(name, tasks)}", field=place)
        elif not declared:
            yield Problem(f"uses the output of `{name}`, which is not in `after`", field=place)
    if found.folders:
        yield from _check_folders(task, tasks)
    for name in found.params:
        if name not in params:
            text, place = f"unknown param `{name}`{did_you_mean(name, params)}", "params"
            if not params:
                text += ": the workflow has no params"
            allowed = list_names(params) or None
            yield Problem(text, field=_field_of(task, name, place), allowed=allowed)


def _check_folders(task: Task, tasks: Mapping[str, Task]) -> Iterator[Problem]:
    """Yields the problems of `tasks.NAME.files`. Only a process on a worker has the folder."""
    has_process = isinstance(task.action, Shell | Python | Notebook | Score | Sql)
    for part in templated_fields(task):
        try:
            names = references_in(part.value).folders
        except TemplateError:
            continue
        for name in names:
            field = f"tasks.{task.name}.{part.field}"
            if not has_process or part.field in ("when", "map"):
                text = f"the files of `{name}` are on a worker, and can't be used here"
                yield Problem(f"{text}: use its output, or read them in a task", field=field)
            elif name in tasks and not (tasks[name].files or tasks[name].mlflow):
                text = f"`{name}` keeps no files: give it the option `files`"
                yield Problem(text, field=field, allowed="files: [model.pt]")


def _field_of(task: Task, name: str, root: str) -> str:
    """Returns the field of `task` whose template refers to `name`."""
    for part in templated_fields(task):
        try:
            found = references_in(part.value)
        except TemplateError:
            continue
        if name in getattr(found, root):
            return f"tasks.{task.name}.{part.field}"
    return f"tasks.{task.name}"


def _check_when(task: Task) -> Iterator[Problem]:
    """Yields a problem unless `when` is one expression."""
    text = task.when
    if text is None:
        return
    try:
        if is_expression(text):
            return
    except TemplateError:
        return  # `check_task` reports the invalid template
    meant = with_braces(text)
    message = "is not a condition" if meant is None else f'is not a condition: write "{meant}"'
    yield Problem(message, field=f"tasks.{task.name}.when", found=repr(text)[:80], allowed=_WHEN)


def _check_ways(task: Task) -> Iterator[Problem]:
    """Yields a problem for each upstream task that is named in two fields."""
    ways: dict[str, str] = {}
    named = [
        *((name, "after") for name in task.after),
        *((name, "either") for group in task.either for name in group),
        *((name, "failed") for group in task.failed for name in group),
        *((name, "ended") for group in task.ended for name in group),
        *(((task.cleanup, "cleanup"),) if task.cleanup is not None else ()),
    ]
    for name, way in named:
        first = ways.setdefault(name, way)
        if first != way:
            ways[name] = way
            text = f"names `{name}` in two ways, by `{first}` and by `{way}`: leave one of them out"
            yield Problem(text, field=f"tasks.{task.name}.after")


def _check_missing_outputs(task: Task, tasks: Mapping[str, Task]) -> Iterator[Problem]:
    """Yields a problem for each use of an output that may be missing, because this task also runs
    when the other one has failed."""
    surely = {group[0] for group in task.failed if len(group) == 1}
    unsure = unsure_upstream(task, tasks).intersection(task.after)
    if task.cleanup is None:
        unsure = {name for name in unsure if not _skips(tasks[name])}
    unsure |= surely
    if not unsure:
        return
    for part in templated_fields(task):
        try:
            needed = unsure.intersection(references_in(part.value).needed)
        except TemplateError:
            continue
        for name in sorted(needed):
            if name in surely:
                reason = "has none when it has failed"
            elif tasks[name].optional:
                reason = "is optional and may have none"
            else:
                reason = "has none if it fails, and this task cleans up then too"
            text = (
                f"uses the output of `{name}`, which {reason}: provide a fallback with either(...)"
                " or | default(...)"
            )
            yield Problem(text, field=f"tasks.{task.name}.{part.field}")


def _skips(task: Task) -> bool:
    """Returns True if the output of the task can only be missing when the task was skipped. Then
    tasks that depend on it are skipped, too."""
    return isinstance(task.action, Wait | Approve) if task.optional else task.when is not None


def _check_defaults(task: Task, tasks: Mapping[str, Task]) -> Iterator[Problem]:
    """Yields a problem for each `default` that is never used, because this task is skipped together
    with the task that it names."""
    if task.cleanup is not None:
        return
    for name in references_of(task).replaced:
        if name in task.after and _skips(tasks[name]):
            text = (
                f"has a default for the output of {name}, but is skipped together with it: write"
                f" `after: {{ended: {name}}}`, in Python after=ended({name})"
            )
            yield Problem(text, field=_field_of(task, name, "replaced"))


def _impossible(rules: FlowRules, found: Impossible) -> Problem:
    task, handler = (rules.tasks[index].name for index in (found.task, found.handler))
    cause = [rules.tasks[index].name for index in found.cause]
    failure = f"runs only if {_either(cause)} fails"
    direct = rules.needs[found.task].issuperset(found.cause)
    groups = [edge.group for edge in rules.edges[found.task] if edge.kind == "either"]
    need = rules.tasks[broken_need(rules, found.task, found.cause)].name
    first = rules.tasks[found.cause[0]]
    if first.optional and isinstance(first.action, Approve):
        text = (
            f"{handler} {failure}, but a no skips an optional approval: give the task that handles"
            f" it `after: {{ended: {first.name}}}` and"
            f" `when: \"{{{{ tasks.{first.name}.state == 'SKIPPED' }}}}\"`"
        )
    elif found.task == found.handler:
        text = f"can never run: it {failure}, and it needs {need}, which does not succeed then"
    elif direct:
        text = f"{handler} {failure}, and then {task} cannot run: "
        if not any(group.issuperset({*found.cause, found.handler}) for group in groups):
            text += f"write `after: {{either: [{', '.join([*cause, handler])}]}}`, and "
        text += f"make {' and '.join(cause)} optional"
    else:
        text = (
            f"{handler} {failure}, and then {task} cannot run, because it needs {need}: write"
            f" `after: {{ended: [{need}, {handler}]}}`"
        )
    return Problem(text, field=f"tasks.{task}.after")


def _exclusive(rules: FlowRules, found: Exclusive) -> Problem:
    task, first, second = (rules.tasks[index].name for index in found)
    if first == second:
        text, field = "can never be true", "when"
    elif task in (first, second):
        other = first if second == task else second
        text, field = f"is never true when {other} has run, which {task} needs", "when"
    else:
        pair, field = f"{first}, {second}", "after"
        text = (
            f"{first} and {second} never both run, and {task} needs both: take the one that has"
            f" run, with either({pair}), or in YAML `after: {{either: [{pair}]}}`"
        )
    return Problem(text, field=f"tasks.{task}.{field}")


def _either(names: Sequence[str]) -> str:
    return " or ".join(filter(None, (", ".join(names[:-1]), names[-1])))
