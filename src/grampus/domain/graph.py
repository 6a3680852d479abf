"""The structure of a workflow: its templates, their references, and the order of the tasks."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any, Literal, TypeVar

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from grampus.domain.datasets.options import partition_templates, uses_of, with_normal_folders
from grampus.domain.definition.requirements import canonical_lines
from grampus.domain.templates.marks import is_template
from grampus.domain.templates.references import References, ReferenceSets, TemplateError
from grampus.domain.templates.template import references_in
from grampus.domain.workflow import (
    RESULT_CALL,
    Approve,
    Http,
    Notebook,
    Python,
    Score,
    Shell,
    Sleep,
    Sql,
    StartWorkflow,
    Task,
    Wait,
    Workflow,
)

S = TypeVar("S", bound=Struct)


class Templated(Struct, frozen=True):
    """A field of a task in which templates are resolved."""

    #: Path of the field below the task, such as `http.url`.
    field: str
    #: Text, or a JSON value that may contain templates.
    value: Any
    #: Values that are inserted into `shell` and `sql` must not become code.
    kind: Literal["shell", "sql", "text", "value"]


def templated_fields(task: Task) -> Iterator[Templated]:
    """Yields every field of `task` that may contain templates."""
    match task.action:
        case Shell(command=command):
            yield Templated("shell", command, "shell")
        case Python(args=args):
            for name, value in args.items():
                yield Templated(f"python.args.{name}", value, "value")
        case Http() as http:
            yield Templated("http.url", http.url, "text")
            for name, text in http.headers.items():
                yield Templated(f"http.headers.{name}", text, "text")
            yield Templated("http.body", http.body, "text")
            yield Templated("http.json", http.json, "value")
            yield Templated("http.expect_body", http.expect_body, "text")
            yield Templated("http.reject_body", http.reject_body, "text")
        case Sql() as sql:
            yield Templated("sql.url", sql.url, "text")
            yield Templated("sql.statement", sql.statement, "sql")
            for name, value in sql.params.items():
                yield Templated(f"sql.params.{name}", value, "value")
        case Notebook(params=params):
            for name, value in params.items():
                yield Templated(f"notebook.params.{name}", value, "value")
        case Score() as score:
            for path in score.source:
                yield Templated("score.in", path, "text")
            yield Templated("score.out", score.target, "text")
            for name, value in score.params.items():
                yield Templated(f"score.params.{name}", value, "value")
        case StartWorkflow(params=params):
            for name, value in params.items():
                yield Templated(f"workflow.params.{name}", value, "value")
        case Wait() as wait:
            yield Templated("wait.file", wait.file, "text")
            yield Templated("wait.until", wait.until, "text")
        case Approve(text=text):
            yield Templated("approve.text", text, "text")
        case Sleep():
            pass
    if task.when is not None:
        yield Templated("when", task.when, "value")
    if task.map is not None:
        yield Templated("map", task.map, "value")
    for use in uses_of(task) if task.reads or task.writes else ():
        for selector in use.partitions:
            yield Templated(f"{use.option}.{use.dataset}", selector, "value")
    for name, text in task.env.items():
        yield Templated(f"env.{name}", text, "text")
    yield Templated("cwd", task.cwd, "text")


def likely_templates(task: Task) -> Iterator[Templated]:
    """Like `templated_fields`, but skips a plain `env`, which can have thousands of values."""
    if task.env and not is_template(" ".join(task.env.values())):
        task = replace(task, env={})
    return templated_fields(task)


def references_of(task: Task) -> References:
    """Returns the params and tasks to which the templates of `task` refer. Invalid templates are
    ignored."""
    none = references_in(None)
    parts = []
    for part in likely_templates(task):
        try:
            if (used := references_in(part.value)) is not none:
                parts.append(used)
        except TemplateError:
            continue
    if len(parts) <= 1:
        return parts[0] if parts else none
    found = ReferenceSets()
    for used in parts:
        found.add(used)
    return found.result()


def read_by_tasks(workflow: Workflow) -> tuple[frozenset[str], frozenset[str]]:
    """Returns the tasks whose results other tasks use, and those whose files they use."""
    results, files = set[str](), set[str]()
    for task in workflow.tasks:
        used = references_of(task)
        only_files = set(used.folders).difference(used.needed, used.replaced)
        results.update(name for name in used.outputs if name not in only_files)
        files.update(used.folders)
        if task.dynamic == "called":
            results.add(task.name)
    return frozenset(results), frozenset(files)


def read_by_servers(workflow: Workflow) -> frozenset[str]:
    """Returns the tasks whose outputs servers may have to read: for conditions, lists, questions
    and the params of other workflows, also in a workflow that has started this one."""
    names = {workflow.returns or ""}
    for task in workflow.tasks:
        params = task.action.params if isinstance(task.action, StartWorkflow) else None
        text = task.action.text if isinstance(task.action, Approve) else None
        with suppress(TemplateError):
            names.update(references_in([task.when, task.map, params, text]).outputs)
            names.update(references_in(partition_templates(task)).outputs)
        if task.dynamic and isinstance(task.action, Python) and task.action.call == RESULT_CALL:
            names.add(task.name)
    return frozenset(names)


#: Time limit of a cleanup task that declares none, in ms.
CLEANUP_TIMEOUT_MS = 600_000


def canonical(workflow: Workflow) -> Workflow:
    """Returns the canonical form of a workflow: the upstream tasks of each task are complete and in
    declaration order, so that equal workflows have equal bytes.

    Unknown names stay, at the end, and are reported by `check_workflow`.
    """
    place = {task.name: index for index, task in enumerate(workflow.tasks)}
    tasks = []
    for task in workflow.tasks:
        task = with_edges(with_normal_folders(task), place)
        if task.cleanup is not None and task.timeout is None and task.poll is None:
            # Without a time limit, a cancellation could wait for the cleanup task forever.
            task = msgspec.structs.replace(task, timeout=CLEANUP_TIMEOUT_MS)
        task = msgspec.structs.replace(task, requires=_sorted(task.requires))
        tasks.append(_use_default_objects(task))
    params = tuple(_use_default_objects(param) for param in workflow.params)
    tags, owners = (tuple(sorted(set(each))) for each in (workflow.tags, workflow.owners))
    return _use_default_objects(
        msgspec.structs.replace(
            workflow, tasks=tuple(tasks), params=params, tags=tags, owners=owners
        )
    )


def with_edges(task: Task, place: Mapping[str, int]) -> Task:
    """Returns `task` with all its upstream tasks, including those that only a template mentions.
    `place` has the position of each task."""

    def in_order(names: Iterable[str]) -> tuple[str, ...]:
        return tuple(sorted(dict.fromkeys(names), key=lambda name: place.get(name, len(place))))

    found = references_of(task)
    named = otherwise_named(task)
    either = [*task.either, *(group for group in found.either if not named.issuperset(group))]
    named |= {name for group in either for name in group}
    return msgspec.structs.replace(
        task,
        after=in_order([*task.after, *(name for name in found.tasks if name not in named)]),
        either=tuple(dict.fromkeys(map(in_order, either))),
        failed=tuple(dict.fromkeys(map(in_order, task.failed))),
        # The end of two groups and the end of both together are the same condition.
        ended=(in_order(name for group in task.ended for name in group),) if task.ended else (),
    )


def otherwise_named(task: Task) -> frozenset[str]:
    """Returns the upstream tasks that `task` names in another field than `after`. A template that
    mentions their outputs adds no plain edge."""
    groups = (*task.either, *task.failed, *task.ended, (task.cleanup,) if task.cleanup else ())
    return frozenset().union(*groups)


def upstream_of(task: Task, place: Mapping[str, int]) -> tuple[str, ...]:
    """Returns all upstream tasks that `task` names, in declaration order. `place` has the position
    of each task."""
    others = otherwise_named(task)
    return tuple(sorted({*task.after, *others}, key=place.__getitem__)) if others else task.after


def unsure_upstream(task: Task, tasks: Mapping[str, Task]) -> set[str]:
    """Returns the upstream tasks that may have ended without success when `task` starts. `tasks`
    are the tasks of the workflow by name."""
    # In a cleanup task, `after` only defines the order.
    plain = (
        task.after
        if task.cleanup
        else (up for up in task.after if up in tasks and tasks[up].optional)
    )
    return {*otherwise_named(task), *plain}


def _sorted(requires: tuple[str, ...]) -> tuple[str, ...]:
    """Returns requirements in canonical form. Invalid ones do not change; `check_workflow` reports
    them."""
    try:
        return canonical_lines(requires) if requires else requires
    except ValueError:
        return requires


def _use_default_objects(value: S) -> S:
    """Replaces each field that equals its default by the default object itself.

    The encoder omits a field only if it *is* the default; one that only equals it would be written.
    """
    fields, defaults = value.__struct_fields__, value.__struct_defaults__
    known = (msgspec.NODEFAULT,) * (len(fields) - len(defaults)) + defaults
    changed: dict[str, Any] = {}
    for name, item, default in zip(fields, msgspec.structs.astuple(value), known, strict=True):
        if item is default:
            continue
        if type(item) is type(default) and item == default:
            changed[name] = default
        elif isinstance(item, Struct):
            changed[name] = _use_default_objects(item)
    return msgspec.structs.replace(value, **changed) if changed else value


def topological_order(tasks: Iterable[Task]) -> list[Task]:
    """Returns the tasks in running order, without tasks on a cycle and tasks downstream of a
    cycle."""
    tasks = list(tasks)
    known = {task.name for task in tasks}
    followers: dict[str, list[int]] = {}
    missing = []
    for index, task in enumerate(tasks):
        upstream = {name for name in (*task.after, *otherwise_named(task)) if name in known}
        missing.append(len(upstream))
        for name in upstream:
            followers.setdefault(name, []).append(index)
    ready = [index for index, count in enumerate(missing) if not count]
    done: list[Task] = []
    while ready:
        following = []
        for index in ready:
            done.append(tasks[index])
            for follower in followers.get(tasks[index].name, ()):
                missing[follower] -= 1
                if not missing[follower]:
                    following.append(follower)
        ready = sorted(following)
    return done


def find_cycles(tasks: Iterable[Task], limit: int = 20) -> list[list[str]]:
    """Returns cycles that have no task in common, each as names in running order; at most `limit`.

    If there are fewer than `limit`, every cycle has a task in common with one of them.
    """
    rest = {task.name: task for task in tasks}
    found: list[list[str]] = []
    while len(found) < limit:
        done = {task.name for task in topological_order(rest.values())}
        rest = {name: task for name, task in rest.items() if name not in done}
        if not rest:
            break
        seen: dict[str, None] = {}
        name = next(iter(rest))
        while name not in seen:
            seen[name] = None
            upstream = (*rest[name].after, *sorted(otherwise_named(rest[name])))
            name = next(up for up in upstream if up in rest)
        path = list(seen)
        loop = path[path.index(name) :][::-1]
        place = {name: index for index, name in enumerate(rest)}
        first = min(range(len(loop)), key=[place[name] for name in loop].__getitem__)
        found.append(loop[first:] + loop[:first])
        for name in loop:
            del rest[name]
    return found


def rules_of(task: Task) -> tuple[str, ...]:
    """Returns the fields of a task that contain conditions other than the success of upstream
    tasks. For a task of a DAG, that is its trigger rule."""
    if task.airflow is not None:
        return () if task.airflow.rule == "all_success" else (task.airflow.rule,)
    if task.dynamic:
        return ("dynamic" if task.dynamic == "driver" else "called",)
    fields = ("when", "either", "failed", "ended", "cleanup", "optional")
    return tuple(name for name in fields if getattr(task, name))
